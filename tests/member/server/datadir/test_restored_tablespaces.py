"""After a repair's command, a tablespace is linked to its restored files, or the repair fails."""

from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.member.server.datadir.repair.restored_tablespaces import link_all
from pgregent.postgres.queries.status import Tablespace
from tests.rigs.durability import all_synced

BIG = Tablespace(oid=7, name="big", location="/theirs")


def restored(root: Path, *, linked: bool, files_in: tuple[str, ...]) -> Path:
    """A data directory whose link leads to `own`, and whose map names another directory."""
    data = root / "data"
    (data / "pg_tblspc").mkdir(parents=True)
    (data / "PG_VERSION").write_text("15\n")
    (data / "tablespace_map").write_text(f"7 {root}/back\\\\slash\n")
    (root / "own/PG_14_1").mkdir(parents=True)
    if linked:
        (data / "pg_tblspc/7").symlink_to(root / "own")
    for name in files_in:
        (root / name / "PG_15_1").mkdir(parents=True)
    return data


@pytest.mark.parametrize(
    ("linked", "place"), [(True, "own"), (True, "back\\slash"), (False, "back\\slash")]
)
def test_the_link_leads_to_the_only_place_with_files(
    tmp_path: Path, linked: bool, place: str
) -> None:
    data = restored(tmp_path, linked=linked, files_in=(place,))
    link_all(data, [BIG])
    assert (data / "pg_tblspc/7").resolve() == tmp_path / place
    assert not (data / "tablespace_map").exists()


@pytest.mark.parametrize("files_in", [(), ("own", "back\\slash")])
def test_a_tablespace_in_no_place_or_in_two_is_refused(
    tmp_path: Path, files_in: tuple[str, ...]
) -> None:
    with pytest.raises(Refused, match="7"):
        link_all(restored(tmp_path, linked=True, files_in=files_in), [])


def test_a_tablespace_of_the_primary_that_the_backup_lacks_is_refused(tmp_path: Path) -> None:
    data = restored(tmp_path, linked=True, files_in=("own",))
    with pytest.raises(Refused, match="later"):
        link_all(data, [BIG, Tablespace(oid=8, name="later", location="/later")])


def test_a_changed_link_survives_a_loss_of_power(tmp_path: Path) -> None:
    data = restored(tmp_path, linked=False, files_in=("back\\slash",))
    with all_synced(data):
        link_all(data, [BIG])
