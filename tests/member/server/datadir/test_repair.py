"""A real member is repaired in place: by pg_basebackup, or by a command that has `keep_data`."""

import asyncio
import os
import signal
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import PgState
from pgregent.member.server.local_server import LocalServer
from tests.member.server.archive.restore_command_helpers import add, recycle_wal
from tests.member.server.datadir.diverging import files_of, follows, fork
from tests.member.server.datadir.repair_helpers import move_wal, pair, updating_script
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import NOBODY, Members, run, upstream
from tests.rigs.refusals import refused


def beside(server: LocalServer) -> set[str]:
    """The kinds of directories that have the data directory's name."""
    found = server.config.data_dir.parent.glob("data.*")
    return {path.suffix.rstrip("0123456789ABCDEFT") for path in found} - {".pgregent"}


@pytest.mark.postgresql(14, 18)
async def test_a_repair_keeps_the_operators_files_and_the_disk_of_the_wal(members: Members) -> None:
    n1, n2 = await pair(members)
    await n2.stop(False)
    disk = move_wal(members, n2)
    (disk / "notes").write_text("mine")
    data = n2.config.data_dir
    (data / "scripts").mkdir()
    (data / "scripts" / "nightly").write_text("mine")
    (data / "global" / "pg_control").write_bytes(b"damaged")
    waiting = max(disk.glob("0*")).name
    (disk / "archive_status" / f"{waiting}.ready").touch()
    await n2.begin_repair(upstream(n1), may_be_only_copy=True)
    assert not data.exists() and (await n2.observe()).state is PgState.ABSENT
    await n2.clone(upstream(n1))
    await follows(members, n2, n1)
    assert beside(n2) == {".before-repair-"}
    [kept] = data.parent.glob("data.before-repair-*")
    assert (kept / "scripts" / "nightly").read_text() == "mine"
    assert (kept / "pg_wal" / waiting).exists() and not (kept / "base").exists()
    assert (data / "pg_wal").resolve().name.startswith(disk.name)
    assert [path.name for path in disk.iterdir()] == ["notes"]


async def test_diverged_wal_is_saved_first(members: Members) -> None:
    n1, n2 = await pair(members)
    await fork(n1, n2)
    await n1.stop(True)
    before = files_of(n1.config.data_dir)
    with refused("only_copy"):
        await n1.begin_repair(upstream(n2), may_be_only_copy=True)
    assert files_of(n1.config.data_dir) == before and not beside(n1)

    await n1.begin_repair(upstream(n2))
    await n1.clone(upstream(n2))
    await follows(members, n1, n2)
    [saved] = n1.config.data_dir.parent.glob("data.lost-wal-*/0*")
    start = int(saved.parent.name.rpartition("-")[2], 16)
    command = [members.bin_dir / "pg_waldump", f"--start=0/{start:X}", saved]
    dumped = await asyncio.to_thread(subprocess.run, command, capture_output=True, check=False)
    assert b"COMMIT" in dumped.stdout


async def test_data_whose_own_commits_cannot_be_saved_is_not_overwritten(members: Members) -> None:
    n1, n2 = await pair(members)
    n3 = await add(members, "n3", "")
    await members.start_standby(n3, n1)
    await n3.seal(1, NOBODY)
    await fork(n1, n2)
    await n3.promote(2, NOBODY)
    await recycle_wal(n1)
    stranger = await add(members, "stranger", "")
    await stranger.initdb()
    for server in (n1, n3):
        await server.stop(False)
    for server in (n1, n3, stranger):
        with refused("only_copy"):
            await server.begin_repair(upstream(n2))
    (n1.config.data_dir / "global" / "pg_control").unlink()
    with refused("only_copy"):
        await n1.begin_repair(upstream(n2))
    assert not any(map(beside, (n1, n3, stranger)))


async def test_a_primary_that_has_lost_wal_does_not_overwrite_its_standby(members: Members) -> None:
    n1, n2 = await pair(members)
    await n1.stop(False)
    snapshot = members.root / "snapshot"
    pg.copy_tree(n1.config.data_dir, snapshot)
    await n1.start("", "", None, False, members.deadline)
    await n1.admit()
    await run(n1, "INSERT INTO public.t SELECT generate_series(1, 5000)")
    await n2.stop(False)
    await follows(members, n2, n1)
    for server in (n2, n1):
        await server.stop(False)
    n1.config.data_dir.rename(members.root / "later")
    snapshot.rename(n1.config.data_dir)
    await n1.start("", "", None, False, members.deadline)
    await n1.admit()
    with refused("only_copy"):
        await n2.begin_repair(upstream(n1))


async def test_nothing_is_given_up_for_a_clone_that_could_not_begin(members: Members) -> None:
    n1, n2 = await pair(members)
    await n2.stop(False)
    before = files_of(n2.config.data_dir)
    await run(n1, "ALTER ROLE replicator NOLOGIN")
    with pytest.raises(Unavailable):
        await n2.begin_repair(upstream(n1))
    await run(n1, "ALTER ROLE replicator LOGIN")
    with pytest.raises(Refused):
        await n2.begin_repair(replace(upstream(n1), host=""))
    wal = n2.config.data_dir / "pg_wal"
    wal.symlink_to(inside := wal.rename(wal.with_name("inside")))
    with refused("inside_data_dir"):
        await n2.begin_repair(upstream(n1))
    wal.unlink()
    inside.rename(wal)
    location = n1.config.data_dir.parent / "log"
    await run(n1, f"CREATE TABLESPACE shared LOCATION '{location}'")
    with refused("shared_tablespace"):
        await n2.begin_repair(upstream(n1))
    assert files_of(n2.config.data_dir) == before and not beside(n2)


async def test_a_command_with_keep_data_updates_the_old_files(members: Members) -> None:
    n1, n2 = await pair(members, **updating_script(members))
    await n2.stop(False)
    disk = move_wal(members, n2)
    data = n2.config.data_dir
    (data / "notes").write_text("mine")
    (data / "pg_replslot" / "stale").mkdir()
    (disk / "00000007.history").write_text("1\t0/3000000\tnot this cluster's\n")
    inode = (data / "base/1/1259").stat().st_ino
    waiting = max(disk.glob("0*[0-9A-F]")).name
    (disk / "archive_status" / f"{waiting}.ready").touch()
    await recycle_wal(n1)
    await n2.begin_repair(upstream(n1))
    await n2.clone(upstream(n1))
    await follows(members, n2, n1)
    assert (data / "base/1/1259").stat().st_ino == inode and (data / "notes").exists()
    assert (data / "pg_wal").resolve() == disk and beside(n2) == {".before-repair-"}
    assert list(data.parent.glob(f"data.before-repair-*/pg_wal/{waiting}"))
    assert not (disk / "00000007.history").exists() and not (data / "pg_replslot/stale").exists()


@pytest.mark.parametrize("line", ["exit 1", "exit 0"])
async def test_the_next_method_follows_a_command_that_restores_nothing(
    members: Members, line: str
) -> None:
    n1, n2 = await pair(members, **updating_script(members, line))
    await n2.stop(False)
    (n2.config.data_dir / "backup_label.old").rename(n2.config.data_dir / "backup_label")
    (n2.config.data_dir / "base" / "stale").touch()
    await n2.begin_repair(upstream(n1))
    await n2.clone(upstream(n1))
    assert not (n2.config.data_dir / "base" / "stale").exists()
    await follows(members, n2, n1)


async def test_an_interrupted_repair_waits_for_the_programs_of_the_last_attempt(
    members: Members,
) -> None:
    n1, n2 = await pair(members)
    orphan = members.root / "archive" / "orphan"
    leaves_child = f"test -e {orphan} || {{ setsid sleep 600 & echo $! > {orphan}; exit 1; }}"
    only = updating_script(members, leaves_child) | {"create_replica_methods": ["update"]}
    method = (await add(members, "model", "", **only)).config.cloning.replica_methods
    n2.config = config_with(n2.config, replica_methods=method)
    await n2.stop(False)
    await n2.begin_repair(upstream(n1))
    with pytest.raises(Refused):
        await n2.clone(upstream(n1))
    child = int(orphan.read_text())
    try:
        with refused("busy"):
            await n2.clone(upstream(n1))
        with pytest.raises(Refused):
            await n2.restore_backup("1", 1)
    finally:
        os.kill(child, signal.SIGKILL)
    assert (await n2.observe()).state is PgState.ABSENT
    await pg.eventually("the child has ended", lambda: not Path(f"/proc/{child}/fd/0").exists())
    (n2.config.state_dir / "repair.json").unlink()
    await n2.clone(upstream(n1))
    await follows(members, n2, n1)
    assert beside(n2) == {".before-repair-"}
