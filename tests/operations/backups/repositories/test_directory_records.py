"""The owner's record in the directory of `pgregent wal-archive`."""

from pathlib import Path

from pgregent.operations.backups.decisions.ownership import OwnerRecord
from pgregent.operations.backups.repositories.owner_records import read_archives, write_owner
from tests.operations.backups.restore.files import member_in


async def test_a_directory_has_a_place_for_a_record_once_it_has_wal(tmp_path: Path) -> None:
    directory = tmp_path / "archive"
    command = f"pgregent wal-archive push --archive {directory} %p"
    config = member_in(tmp_path, parameters={"archive_command": command})
    [missing] = await read_archives(config, "22")
    directory.mkdir()
    [without_data] = await read_archives(config, "")
    assert missing.system_ids == without_data.system_ids == ()

    [empty] = await read_archives(config, "22")
    assert (empty.system_ids, empty.first_timeline, empty.place) == (("22",), 0, "")
    (directory / "22").mkdir()
    [used] = await read_archives(config, "22")
    assert (empty.may_be_unmounted, used.may_be_unmounted, used.first_timeline) == (True, False, 1)

    record = OwnerRecord(scope="demo", system_id="22", identity="mine", members=("n1",))
    assert await write_owner(config, used, record)
    [owned] = await read_archives(config, "22")
    assert (used.record, owned.record, owned.is_in_place) == (None, record, True)
    Path(owned.place).write_text("{")
    assert await read_archives(config, "22") == [used]
