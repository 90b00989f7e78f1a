"""Tests what a real primary's shutdown waits for, and what happens to its slots and unarchived WAL
when it becomes a standby."""

import asyncio
import os
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from pgregent.common.utilities.asyncio_tasks import now
from pgregent.common.utilities.capture import tool_environment
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Unavailable
from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import ARCHIVE_GAP
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.process import archiver
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.wal.control_file import controldata, is_shut_down
from tests.member.server.archive.archiving_helpers import observe_until
from tests.member.server.storage.clone_helpers import (
    NOBODY,
    configure,
    directory,
    follow,
    member,
    session,
)
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.trio import RealTrio
from tests.rigs.waiting import LIMIT_S


def unarchived(data_dir: Path) -> set[str]:
    return {p.stem for p in (data_dir / "pg_wal" / "archive_status").glob("*.ready")}


async def test_an_archive_command_that_hangs_is_killed_and_reported(trio: RealTrio) -> None:
    n1 = member(trio, "n1")
    configure(n1, {"archive_mode": "on", "archive_command": "sleep 3600; false %f"})
    n1.config = config_with(n1.config, stop_timeout=5)
    await trio.make_primary("n1")
    conn = await session(trio, "n1")
    await conn.execute("SELECT pg_switch_wal()")
    archiving = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'archiver'"
    row = await (await conn.execute(archiving)).fetchone()
    assert row is not None
    await pg.eventually("the command runs", lambda: bool(pg.descendants(row["pid"])))
    await sql.close(conn)
    programs = pg.descendants(row["pid"])
    async with asyncio.timeout(LIMIT_S):
        await n1.stop(False)
    assert not any(map(runs, programs))
    [gap] = [one for one in (await n1.observe()).problems if one.kind == ARCHIVE_GAP]
    assert min(unarchived(n1.config.data_dir)) in gap.text
    assert controldata(n1.config.bin_dir, n1.config.data_dir).state == "shut down"
    assert len(unarchived(n1.config.data_dir)) >= 1


def slow_copy(archive: Path) -> str:
    """Return a command that shows its start, and that leaves a truncated file if it is killed."""
    return f"test -e {archive}/works && touch {archive}/%f && sleep 3 && cp %p {archive}/%f"


def is_whole(archive: Path) -> bool:
    sizes = [path.stat().st_size for path in archive.glob("?" * 24)]
    return bool(sizes) and all(sizes)


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
@pytest.mark.parametrize("name", ["n1", "n2"])
async def test_a_stop_lets_the_archiver_of_a_primary_or_standby_finish_its_file(
    trio: RealTrio, name: str
) -> None:
    n1, n2, archive = member(trio, "n1"), member(trio, "n2"), directory(trio, "archive")
    stopping = member(trio, name)
    (archive / "works").touch()
    configure(stopping, {"archive_mode": "always", "archive_command": slow_copy(archive)})
    await trio.make_primary("n1")
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    conn = await session(trio, "n1")
    await conn.execute("CREATE TABLE filler (); SELECT pg_switch_wal()")
    await sql.close(conn)
    await pg.eventually(
        "the command runs", lambda: any(not p.stat().st_size for p in archive.glob("?" * 24))
    )
    await stopping.stop(False)
    assert is_whole(archive)


async def test_a_handover_does_not_wait_for_the_archiver_which_finishes_its_file(
    trio: RealTrio,
) -> None:
    n1, archive = member(trio, "n1"), directory(trio, "archive")
    command = f"until test -e {archive}/go; do sleep 0.01; done; cp %p {archive}/%f"
    configure(n1, {"archive_mode": "on", "archive_command": command})
    n1.config = config_with(n1.config, stop_timeout=3600)
    await trio.make_primary("n1")
    async with asyncio.timeout(LIMIT_S):
        await n1.stop(False, hands_over=True)
    seen = await n1.observe()
    assert seen.checkpoint_lsn and seen.is_exiting
    [last] = unarchived(n1.config.data_dir)
    (archive / "go").touch()
    await n1.start("", NOBODY, None, True, None)
    assert (archive / last).exists() and not (await n1.observe()).is_exiting


async def test_without_slots_a_handover_waits_for_the_archiver(trio: RealTrio) -> None:
    """A checkpoint of the successor could otherwise remove the last segment while it waits."""
    n1 = member(trio, "n1")
    configure(n1, {"archive_mode": "on", "archive_command": "sleep 3600"})
    n1.config = config_with(n1.config, use_slots=False, stop_timeout=5)
    await trio.make_primary("n1")
    postmaster = int((n1.config.data_dir / "postmaster.pid").read_text().split()[0])
    async with asyncio.timeout(LIMIT_S):
        await n1.stop(False, hands_over=True)
    assert not archiver._archivers(postmaster)


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
@pytest.mark.parametrize("lease_ends", [False, True])
async def test_a_handover_waits_for_the_walsenders_but_not_for_the_postmasters_exit(
    trio: RealTrio, lease_ends: bool
) -> None:
    n1, exits = member(trio, "n1"), list[str]()
    configure(n1, {"logging_collector": "on"})
    n1.config = config_with(n1.config, stop_timeout=3600)
    await n1.open(lambda why, **_: exits.append(why))
    await trio.make_primary("n1")
    postmaster = n1.processes()[1]
    assert postmaster is not None
    login = n1.config.superuser.for_replication()
    async with sql.session(n1.config.local, login, timeout=5.0, dbname="replication") as silent:
        start = format_lsn(controldata(n1.config.bin_dir, n1.config.data_dir).redo_lsn)
        silent.pgconn.send_query(f"START_REPLICATION {start}".encode())

        async def streams() -> bool:
            return any(sender.streaming for sender in (await n1.observe()).walsenders)

        await pg.eventually("it streams", streams)
        stopping = asyncio.create_task(n1.stop(False, hands_over=True))
        await pg.eventually(
            "the shutdown checkpoint is written",
            lambda: is_shut_down(n1.config.data_dir),
        )
        # A connection that is about to be rejected has a process too, and must delay nothing.
        rejected = socket.create_connection((n1.config.local.host, n1.config.local.port))
        assert not (await asyncio.wait({stopping}, timeout=0.1))[0]
        if lease_ends:
            await n1.set_deadline(now(), 3600.0)
            await n1.suspend_at(now())
        else:
            os.kill(postmaster, signal.SIGSTOP)
        os.kill(silent.info.backend_pid, signal.SIGKILL if lease_ends else signal.SIGTERM)
        async with asyncio.timeout(LIMIT_S):
            await stopping
    rejected.close()
    assert (await n1.observe()).checkpoint_lsn
    starting = asyncio.create_task(n1.start("", NOBODY, None, True, None))
    if not lease_ends:
        assert not (await asyncio.wait({starting}, timeout=0.3))[0]
        os.kill(postmaster, signal.SIGCONT)
    async with asyncio.timeout(LIMIT_S):
        await starting
    assert (await n1.observe()).state is PgState.STANDBY and not exits


async def test_a_former_primary_keeps_no_slots_that_nobody_uses(trio: RealTrio) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    kept = {"physical_slots": frozenset({"barman"}), "ignored_slots": frozenset({"n3"})}
    n1.config = config_with(n1.config, **kept)  # pyright: ignore
    await trio.make_primary("n1")
    await n1.keep_slots(("n2", "n3", "n4"))
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    await n1.stop(False)
    await n2.seal(1, NOBODY)
    await n2.promote(2, "")
    await n2.keep_slots(("n1",))
    await follow(trio, "n1", "n2")
    await n1.keep_slots(("n2", "n3", "n4"))
    conn = await session(trio, "n1")
    try:
        names = {s.name for s in await slot_queries.physical_slots(conn)}
        assert names == {"barman", "n3", "pgregent_for_n2", "pgregent_for_n4"}
        await slot_queries.create_slot(conn, "receiver")
        await n1.keep_slots(())
        n1.config = config_with(n1.config, slot_ttl=0.0)
        await n1.keep_slots(())
        # A user's slot stays, because max_slot_wal_keep_size limits its WAL.
        names = {s.name for s in await slot_queries.physical_slots(conn)}
        assert names == {"barman", "n3", "receiver"}
    finally:
        await sql.close(conn)


def restart_manually(server: LocalServer) -> int:
    """As somebody who is used to `pg_ctl restart`; returns the new postmaster."""
    config = server.config
    argv = [config.bin_dir / "pg_ctl", "-D", config.data_dir, "-m", "fast", "-w", "-l", "/dev/null"]
    owner = config.owner
    subprocess.run(
        [*argv, "restart"],
        check=True,
        cwd="/",
        env=tool_environment(),
        user=None if owner is None else owner.uid,
        group=None if owner is None else owner.gid,
        extra_groups=None if owner is None else [],
        stdout=subprocess.DEVNULL,
        timeout=LIMIT_S,
    )
    return int((config.data_dir / "postmaster.pid").read_text().splitlines()[0])


def runs(pid: int) -> bool:
    return Path(f"/proc/{pid}/cwd").exists()


@pytest.mark.parametrize("then", ["start", "clone"])
async def test_manually_started_server_is_stopped_before_files_change(
    trio: RealTrio, then: str
) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    await trio.make_primary("n1")
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    postmaster = await asyncio.to_thread(restart_manually, n2)

    async def seen() -> bool:
        return (await n2.observe()).state is PgState.STOPPED

    await pg.eventually("the guard's own server has ended", seen)
    assert runs(postmaster), "nobody has asked for anything yet"
    if then == "start":
        with pytest.raises(Unavailable, match=f"started manually .process {postmaster}"):
            await n2.start("", NOBODY, None, True, trio.deadline)
        assert (await n2.observe()).clean, "a fast shutdown, and no kill"
    else:
        await n2.clone(trio.upstream("n1"))
    assert not runs(postmaster)
    await follow(trio, "n2", "n1")


async def test_what_a_primary_had_not_archived_is_archived_by_the_standby_that_it_becomes(
    trio: RealTrio,
) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    archive = directory(trio, "archive")
    configure(n1, {"archive_mode": "on", "archive_command": slow_copy(archive)})
    await trio.make_primary("n1")
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    conn = await session(trio, "n1")
    await conn.execute("SELECT pg_switch_wal()")
    await sql.close(conn)
    await n1.stop(False)
    left = unarchived(n1.config.data_dir)
    assert left
    await n2.seal(1, NOBODY)
    await n2.promote(2, "")
    await n2.keep_slots(("n1",))
    (archive / "works").touch()
    await follow(trio, "n1", "n2")
    await observe_until(n1, "the agent runs the command", lambda: any(archive.glob("?" * 24)))
    await n1.stop(False)
    assert is_whole(archive)
    await follow(trio, "n1", "n2")
    await observe_until(n1, "nothing is left", lambda: not unarchived(n1.config.data_dir))
    assert left <= {path.name for path in archive.iterdir()} and is_whole(archive)
