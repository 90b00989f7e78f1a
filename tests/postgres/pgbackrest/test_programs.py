"""How the programs that read a repository are run, and whom their failures are blamed on."""

import json
import shutil
from collections.abc import Mapping
from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.operations.backups.repositories.repository import DamagedBackup, reading
from pgregent.postgres.pgbackrest.listing import read_names, read_sizes
from pgregent.postgres.pgbackrest.programs import run, scratch_dir
from pgregent.postgres.programs.tools import CommandFailed
from tests.operations.backups.restore.files import member_in, write
from tests.postgres.pgbackrest.programs_helpers import BACKUP
from tests.rigs.refusals import refused


@pytest.mark.parametrize(
    ("text", "code", "is_blamed"),
    [
        ("checksum mismatch", 1, True),
        ("checksum mismatch", 125, True),
        ("cannot execute", 126, False),
        ("killed", -9, False),
        ("No space left on device", 1, False),
    ],
)
def test_a_backup_is_not_blamed_for_a_fault_of_the_host(
    text: str, code: int, is_blamed: bool
) -> None:
    with pytest.raises(Refused, match=text[-12:]) as caught, reading(BACKUP):
        raise CommandFailed(text, code)
    assert isinstance(caught.value, DamagedBackup) is is_blamed
    assert (caught.value.code == "damaged_backup") is is_blamed


async def test_a_program_gets_the_agents_variables_and_further_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("BUCKET", "backups")
    argv = ["sh", "-c", "echo $BUCKET $MORE"]
    said = await run(member_in(tmp_path), argv, "failed", env={"MORE": "spool"})
    assert list(said) == ["backups spool"]


async def test_a_failure_does_not_quote_a_line_of_the_configuration(tmp_path: Path) -> None:
    argv = ["sh", "-c", "echo 'ERROR: [029]: missing = at line 3: passphrase'; exit 29"]
    with pytest.raises(CommandFailed, match=r"at line 3$"):
        await run(member_in(tmp_path), argv, "failed")


async def test_temporary_files_are_in_the_state_directory_and_are_removed(tmp_path: Path) -> None:
    config = member_in(tmp_path)
    with refused("", "absent"):
        async with scratch_dir(config) as scratch:
            assert write(scratch, {"output": ""}).parent == config.state_dir
            (scratch / "absent").read_text()
    assert not any(config.state_dir.iterdir())
    shutil.rmtree(config.state_dir)
    async with scratch_dir(config) as scratch:
        assert scratch.is_dir()
        scratch.rmdir()


async def test_an_archive_is_read_from_a_directory_or_from_a_listing(tmp_path: Path) -> None:
    segment = "000000010000000000000003"
    names = (segment, "00000002.history", "000000010000000000000004.partial")
    listing = "".join(f"15-1/{name}-{'a' * 40}.gz\n" for name in names)
    write(tmp_path, {"listing": listing, **{f"archive/{name}": "" for name in names}})
    for path in ("listing", "archive"):
        found = await read_names(tmp_path / path)
        assert all(name in found for name in names) and names[2][:24] not in found
    with refused("", "No such file"):
        await read_names(tmp_path / "absent")


MANIFEST = {"backup.manifest": {"type": "file", "size": 90}}
DATA = {"pg_data": {"type": "path"}, "pg_data/1": {"type": "file", "size": 5}}


async def sizes_in(folder: Path, *lines: str) -> dict[str, int | None]:
    found: dict[str, int | None] = {}
    write(folder, {"listing": "".join(lines)})
    await read_sizes(folder / "listing", found.__setitem__, print)
    return found


def listing_of(entries: Mapping[str, object]) -> str:
    return json.dumps(entries, separators=(",", ":")) + "\n"


async def test_only_the_data_counts_for_the_size_of_a_backup(tmp_path: Path) -> None:
    whole = ("backup A\n", "WARN: of the configuration\n", listing_of(DATA | MANIFEST))
    found = await sizes_in(tmp_path, *whole, "backup B\n", listing_of(DATA))
    assert found == {"A": 5, "B": None}


async def test_a_listing_that_is_cut_off_has_no_result(tmp_path: Path) -> None:
    whole = listing_of(MANIFEST | DATA)
    assert await sizes_in(tmp_path, "backup A\n", whole[:-2]) == {}
    assert await sizes_in(tmp_path, "backup A\n", whole[:-2], "backup B\n", whole) == {}


@pytest.mark.parametrize("ending", ["", "},", '},"x'])
async def test_a_long_listing_of_a_stanza_is_read_in_pieces(tmp_path: Path, ending: str) -> None:
    files = {f"bundle/{number}{ending}": {"type": "file", "size": 3} for number in range(5000)}
    backups = {"A": MANIFEST | files, "B": files, "C": files | DATA | MANIFEST}
    entries = {f"{label}/{name}": one[name] for label, one in backups.items() for name in one}
    assert await sizes_in(tmp_path, listing_of(entries)) == {"A": 15000, "C": 15005}
