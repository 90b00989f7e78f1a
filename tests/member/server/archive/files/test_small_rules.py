"""The state files, the spool and the look-ups that decide whether a file counts as archived."""

import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.atomic_files import Owner
from pgregent.common.utilities.timeline_history import STUB, history_name
from pgregent.core.errors import Refused
from pgregent.member.server.archive import backlog, lookup, restore_command, spool
from pgregent.member.server.archive.admission import Admission, load_admission, save_admission
from pgregent.postgres.datadir import archive_status
from tests.member.server.archive.files.wal_files import OPAQUE, WalFiles
from tests.operations.backups.restore.files import member_in, read, write
from tests.rigs.postgresql.segments import fake_data_dir


def test_a_damaged_admission_admits_nothing(tmp_path: Path) -> None:
    assert load_admission(tmp_path) is None
    save_admission(tmp_path, Admission(key="k", original_is_gone=True))
    assert load_admission(tmp_path) == Admission(key="k", original_is_gone=True)
    (file,) = tmp_path.iterdir()
    file.write_text("{")
    found = load_admission(tmp_path)
    assert found is not None and not found.key and not found.original_is_gone


def test_history_files_are_archived_first_and_removed_files_never(tmp_path: Path) -> None:
    files = WalFiles(tmp_path)
    removed, *names = files.segments(1, 2, 3, ready=True)
    history = files.promote(2, {1: 4})
    (files.wal / removed).unlink()
    assert files.ready() == [history, *names] and archive_status.is_done(files.config, removed)


def test_the_spool_forgets_what_it_has_pushed(tmp_path: Path) -> None:
    data_dir = tmp_path / "data"
    spool.clear(data_dir, None)
    folder = write(spool.directory(data_dir), {"archive/main/out/1.ok": "", "other": ""})
    spool.clear(data_dir, None)
    assert read(folder) == {"other": ""}


@pytest.mark.parametrize(
    ("command", "is_overridden"),
    [
        ("pgbackrest archive-push %p", True),
        ("pgbackrest --spool-path=/s archive-push %p", False),
        ("my-script %p", False),
    ],
)
def test_the_agent_pushes_synchronously_where_it_can(command: str, is_overridden: bool) -> None:
    assert bool(spool.synchronous_environment(command)) == is_overridden


@pytest.mark.parametrize(
    ("command", "directory"),
    [("pgregent wal-archive push --archive '/a b%%' %p", "/a b%"), ("cp %p /a/%f", "")],
)
def test_the_directory_of_the_built_in_archive(command: str, directory: str) -> None:
    assert lookup.archive_directory(command) == directory


def test_no_restore_command_is_derived_from_a_script_that_names_the_file() -> None:
    assert not lookup.derive_restore_command("wal-g wal-push %p && echo %f >> /pushed")


async def test_only_an_identical_copy_spares_the_command(tmp_path: Path) -> None:
    files = WalFiles(tmp_path)
    same, short = files.segments(1, 2)
    shutil.copy(files.wal / same, files.archive)
    (files.archive / short).write_bytes((files.wal / short).read_bytes()[:-1])
    before = set(files.wal.iterdir())
    files.refuse("down")
    await backlog.archive_file(files.config, files.status.command, same, 60)
    with pytest.raises(Refused):
        await backlog.archive_file(files.config, files.status.command, short, 60)
    assert set(files.wal.iterdir()) == before


async def test_a_file_that_an_earlier_look_up_has_left_is_not_believed(tmp_path: Path) -> None:
    files = WalFiles(tmp_path, OPAQUE)
    (files.wal / "probe.00000002.history").write_text("old")
    assert await lookup.fetch_history(files.config, "true", "00000002.history") is None


def test_empty_files_are_no_proof(tmp_path: Path) -> None:
    write(tmp_path, {"a": "", "b": ""})
    assert not lookup.is_same_wal(tmp_path / "a", tmp_path / "b")


@pytest.mark.parametrize(
    ("command", "is_absent"),
    [("exit 1", True), ("exit 74", True), ("exit 2", False), ("", False)],
)
async def test_a_missing_file_is_told_from_a_failure(
    tmp_path: Path, command: str, is_absent: bool
) -> None:
    config = member_in(tmp_path, restore_command=command)
    config.data_dir.mkdir()
    fake_data_dir(config.data_dir)
    with pytest.raises(Refused) as error:
        await restore_command.fetch(config, config.data_dir, "0" * 24)
    assert isinstance(error.value, restore_command.NotArchived) == is_absent


async def test_a_segment_that_an_earlier_fetch_has_left_is_not_believed(tmp_path: Path) -> None:
    config = member_in(tmp_path, restore_command="true")
    fake_data_dir(write(config.data_dir, {"pg_wal/RECOVERYXLOG": "old"}))
    assert not (await restore_command.fetch(config, config.data_dir, "0" * 24)).exists()


def test_a_restored_backup_gets_a_history_file_for_each_timeline(tmp_path: Path) -> None:
    files, history = WalFiles(tmp_path), b"1\t0/500190\tfailover\n"
    lineage = restore_command.Lineage(system_id=1, timeline=3, history=history, segment_size=1)
    restore_command.write_history(files.config, files.config.data_dir, lineage)
    assert [(files.wal / history_name(n)).read_bytes() for n in (2, 3)] == [STUB, history]


def test_an_agent_that_runs_as_root_creates_the_spool_for_postgresql(tmp_path: Path) -> None:
    data_dir = member_in(tmp_path).data_dir
    spool.clear(data_dir, None)
    assert not spool.directory(data_dir).exists()
    spool.clear(data_dir, Owner(uid=os.getuid(), gid=os.getgid()))
    assert spool.directory(data_dir).is_dir()


async def test_a_copy_in_the_archive_of_restore_command_does_not_spare_the_command(
    tmp_path: Path,
) -> None:
    """A standby cluster reads another archive than it writes."""
    files = WalFiles(tmp_path, OPAQUE)
    (name,) = files.segments(1)
    theirs = shutil.copy(files.wal / name, tmp_path)
    config = replace(files.config, restore_command=f"cp {theirs} %p")
    await backlog.archive_file(config, files.status.command, name, 60)
    assert files.archived() == {name}


async def test_a_large_segment_gets_more_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lookup, "LOOKUP_TIMEOUT_S", 0.0)
    files = WalFiles(tmp_path)
    (name,) = files.segments(1)
    shutil.copy(files.wal / name, files.archive)
    config = replace(files.config, restore_command=f"sleep 0.05; cp {files.archive}/%f %p")
    fake_data_dir(config.data_dir, 1 << 30)
    assert await lookup.has_identical_file(config, "", name)
    assert (await restore_command.fetch(config, config.data_dir, name, timeout=0.0)).exists()
