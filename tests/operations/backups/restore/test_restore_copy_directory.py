"""A local copy is made only in a directory of its own, and only a copy is removed."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.atomic_files import Owner
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.restore import local_copy
from pgregent.operations.backups.restore.messages import RestorePlan
from pgregent.operations.backups.restore.request import RestoreRequest
from tests.operations.backups.restore.files import link, member_in, read, write
from tests.rigs.refusals import refused

WITHOUT_SOURCE = RestorePlan(request=RestoreRequest(), source="")
"""Its restore fails after the directory has been accepted, with a message that names --stanza."""


@pytest.fixture
def config(place: Path) -> ServerConfig:
    """The paths of `tmp_path` are too long for a socket."""
    return member_in(place, data_dir=place / "member/data")


@pytest.mark.parametrize(
    "name",
    [
        *("member/data", "member/data/copy", "wal/copy", "space/copy", "alias/copy"),
        *("other/base/copy", "archive/15-1/copy", "backup/copy", "full"),
        *("a,b", 'a"b', "a$b", "a\nb"),
    ],
)
async def test_a_directory_that_is_in_use_or_cannot_hold_a_socket_is_refused(
    config: ServerConfig, place: Path, name: str
) -> None:
    link(config.data_dir / "pg_wal", place / "wal")
    link(place / "member/data.before-restore-1/pg_tblspc/1", place / "space")
    link(place / "alias", config.data_dir)
    names = ("other/PG_VERSION", "archive/archive.info", "backup/backup.info", "full/dump")
    before = read(write(place, dict.fromkeys(names, "")))
    with refused("bad_copy_directory"):
        await local_copy.check(config, RestoreRequest(), place / name, print)
    with refused("bad_copy_directory"):
        await local_copy.make(config, WITHOUT_SOURCE, place / name, print)
    assert read(place) == before


async def test_a_directory_in_which_the_member_will_put_its_data_is_refused(
    config: ServerConfig, place: Path
) -> None:
    config = replace(config, data_dir=place / "new/data")
    link(place / "new/data/pg_wal", place / "wal")
    with refused("bad_copy_directory", "overlaps"):
        await local_copy.check(config, RestoreRequest(), place / "new", print)


async def test_a_directory_of_another_user_is_refused(config: ServerConfig, place: Path) -> None:
    (place / "copy").mkdir()
    config = replace(config, owner=Owner(uid=os.geteuid() + 1, gid=0))
    with refused("bad_copy_directory"):
        await local_copy.check(config, RestoreRequest(), place / "copy", print)


async def test_the_path_of_the_socket_has_at_most_107_bytes(
    config: ServerConfig, place: Path
) -> None:
    longest = str(place / "c").ljust(107 - len("/.s.PGSQL.5432"), "c")
    with refused("", "--stanza"):
        await local_copy.check(config, RestoreRequest(), Path(longest), print)
    with refused("bad_copy_directory"):
        await local_copy.check(config, RestoreRequest(), Path(f"{longest}c"), print)


async def test_a_method_and_a_missing_parent_are_refused(config: ServerConfig, place: Path) -> None:
    with refused("", "--copy", "--method"):
        await local_copy.make(config, RestoreRequest(method="mine"), place / "copy", print)
    with refused("", "--copy", place / "none"):
        await local_copy.check(config, RestoreRequest(), place / "none/copy", print)


@pytest.mark.parametrize("existed", [False, True])
async def test_a_failed_copy_leaves_the_directory_as_it_was(
    config: ServerConfig, place: Path, existed: bool
) -> None:
    directory = place / "copy"
    if existed:
        directory.mkdir()
    with refused("", "--stanza"):
        await local_copy.make(config, WITHOUT_SOURCE, directory, print)
    assert (directory.exists(), list(directory.glob("*"))) == (existed, [])


async def test_only_the_files_of_a_copy_are_removed(config: ServerConfig, place: Path) -> None:
    own = ("pgregent.copy/x", "data/x", "unfinished.pgregent/x", "postgresql.log", ".s.PGSQL.5432")
    directory = write(place / "copy", dict.fromkeys((*own, "dump"), ""))
    link(directory / "tablespace-1", write(place / "elsewhere", {"rows": ""}))
    await local_copy.remove(config, directory)
    assert (os.listdir(directory), os.listdir(place / "elsewhere")) == (["dump"], ["rows"])


async def test_a_directory_that_is_no_copy_is_not_removed(
    config: ServerConfig, place: Path
) -> None:
    directory = write(place / "copy", {"data/rows": "precious"})
    with refused("", directory):
        await local_copy.remove(config, directory)
    assert read(directory) == {"data/rows": "precious"}


async def test_an_empty_or_missing_copy_can_be_removed(config: ServerConfig, place: Path) -> None:
    (place / "copy").mkdir()
    for _ in range(2):
        await local_copy.remove(config, place / "copy")
        assert not (place / "copy").exists()
