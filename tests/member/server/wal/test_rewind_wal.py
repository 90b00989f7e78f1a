"""Tests what happens to the WAL of a real standby that is asked to rewind but does not need to.

The standby had part of a record after the fork, so it counted as diverged. How far it got on the
next timeline before it was stopped is a race; these tests cover the outcomes.
"""

import asyncio
import os
import pwd
import signal
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf import agent_files
from pgregent.postgres.datadir.pg_rewind import run_pg_rewind
from pgregent.postgres.programs.installation import postgres_version
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal.control_file import ControlData, controldata
from pgregent.postgres.wal.segment_files import NewSegment
from tests.rigs.postgresql import pg as fixture
from tests.rigs.postgresql.alone import server_alone
from tests.rigs.postgresql.pg import Pg, Servers, eventually, streams
from tests.rigs.postgresql.promotion import promote_and_freeze_checkpointer
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.postgresql.trio import end
from tests.rigs.refusals import refused
from tests.rigs.waiting import LIMIT_S

pytestmark = [pytest.mark.postgresql(14, 18), pytest.mark.every_version]

MESSAGE = 0x20000
"""Bytes: a walsender sends no more at once, and a walreceiver may be stopped after each."""


@dataclass(frozen=True, slots=True)
class Pair:
    """A primary of timeline 2 that has made no checkpoint there yet, and a standby of timeline 1
    which has everything up to the fork and nothing beyond."""

    servers: Servers
    primary: Pg
    standby: Pg
    checkpointer: int
    """The primary's; frozen."""

    def config(self) -> ServerConfig:
        owner = self.servers.owner
        config = ServerConfig(
            name=self.standby.name,
            data_dir=self.standby.data_dir,
            bin_dir=self.servers.bin_dir,
            log_file=self.standby.log,
            listen_host="127.0.0.1",
            port=self.standby.port,
            superuser=fixture.ADMIN,
            replication=fixture.ADMIN,
            owner=owner,
            user=None if owner is None else pwd.getpwuid(owner.uid).pw_name,
        )
        config.state_dir.mkdir(mode=0o711)
        return config

    async def rewind(self) -> None:
        """As the agent does it."""
        os.kill(self.checkpointer, signal.SIGCONT)
        server = server_alone(self.config())
        try:
            source = Upstream(name="b", host="127.0.0.1", port=self.primary.port)
            await server.prepare_rewind(source)
            await server.rewind(source)
        finally:
            await end(server)

    async def rewind_alone(self) -> bool:
        """Rewind without checking the source's timeline first."""
        os.kill(self.checkpointer, signal.SIGCONT)
        async with self.primary.session() as conn:
            await promotion_queries.checkpoint(conn, timeout=LIMIT_S)
        source = self.standby.upstream(self.primary)
        data, owner = self.standby.data_dir, self.servers.owner
        return await run_pg_rewind(self.servers.bin_dir, data, source, owner)

    async def follow(self) -> None:
        """Replay WAL of timeline 2, and stop without a restart point there."""
        await self.servers.start_standby(self.standby, self.primary)
        self.standby.stop()
        control = self.control()
        assert control.state == "shut down in recovery"
        assert (control.timeline, control.min_recovery_end_timeline) == (1, 2)

    def receive_a_part(self) -> str:
        """Leave what a walreceiver leaves that is stopped early in its first segment of
        timeline 2; the rest of a new segment is zeros."""
        new, late = self.primary.data_dir / "pg_wal", self.standby.data_dir / "pg_wal"
        control = self.control()
        number, redo = divmod(control.redo_lsn, SEGMENT_SIZE)
        end = (redo // MESSAGE + 2) * MESSAGE
        recovered = control.min_recovery_end_lsn % SEGMENT_SIZE
        assert redo < end < recovered, "recovery begins before the hole and ends after it"
        name = f"00000002{0:08X}{number:08X}"
        received = (new / name).read_bytes()[:end].ljust(SEGMENT_SIZE, b"\0")
        history = (new / "00000002.history").read_bytes()
        for file, content in ((name, received), ("00000002.history", history)):
            (late / file).write_bytes(content)
            if (owner := self.servers.owner) is not None:
                os.chown(late / file, owner.uid, owner.gid)
        return name

    async def streams_again(self) -> None:
        """Whether a start is all that the standby needs."""
        await self.servers.start_standby(self.standby, self.primary)
        await self.primary.execute("INSERT INTO t VALUES ('later')")
        await eventually("it streams on", lambda: streams(self.standby, self.primary))
        assert await self.standby.execute("SELECT who FROM t") == [("new",), ("later",)]

    def control(self) -> ControlData:
        return controldata(self.servers.bin_dir, self.standby.data_dir)


async def forked(servers: Servers) -> Pair:
    old = await servers.primary("a")
    await old.execute("CREATE TABLE t (who text)")
    new, late = await servers.standby("b", old), await servers.standby("c", old)
    await old.execute("SELECT pg_logical_emit_message(false, 'test', repeat('x', 1048576))")
    for pg in (new, late):
        await eventually("it has all", lambda pg=pg: streams(pg, old))
    old.stop(signal.SIGKILL)
    for pg in (new, late):
        pg.set_role(agent_files.Role())
        async with pg.session() as conn:
            await conn.execute("SELECT pg_reload_conf()")
            await eventually("sealed", lambda conn=conn: status_queries.is_walreceiver_gone(conn))
    assert (await new.status()).replay_lsn == (await late.status()).replay_lsn
    late.stop()
    async with new.session() as conn:
        checkpointer = await promote_and_freeze_checkpointer(conn)
    await new.execute("INSERT INTO t VALUES ('new')")
    return Pair(servers, new, late, checkpointer)


async def test_a_standby_on_the_timeline_of_its_source_gets_no_records_of_its_own(
    servers: Servers, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """It would look for its next record where its source wrote something else, for ever."""
    pair = await forked(servers)
    await pair.follow()
    before = pair.control()
    monkeypatch.setattr("pgregent.member.server.datadir.rewind.WARN_EVERY", 0.05)
    rewinding = asyncio.create_task(replace(pair, checkpointer=os.getpid()).rewind())
    try:
        await eventually(
            "it warns of the frozen checkpointer", lambda: caplog.text.count("checkpoint on b") > 1
        )
    finally:
        os.kill(pair.checkpointer, signal.SIGCONT)
        await rewinding
    assert pair.control() == before
    await pair.streams_again()


async def test_a_standby_with_records_of_its_own_on_the_timeline_of_its_source_is_not_used(
    servers: Servers,
) -> None:
    pair = await forked(servers)
    await pair.follow()
    with refused("not_rewound", "timeline 2"):
        await pair.rewind_alone()


async def test_a_standby_without_a_restartpoint_on_its_timeline_is_rewound_to_the_next(
    servers: Servers,
) -> None:
    """Before 16, pg_rewind cannot examine such data until its recovery has been ended."""
    pair = await forked(servers)
    await pair.primary.execute("SELECT pg_switch_wal()")
    await pair.primary.execute("CREATE TABLE later ()")
    await pair.follow()
    successor = await servers.standby("d", pair.primary, wal_keep_size="1GB")
    pair.primary.stop(signal.SIGKILL)
    async with successor.session() as conn:
        assert await promotion_queries.promote(conn, timeout=LIMIT_S) == 3
    pair = replace(pair, primary=successor, checkpointer=os.getpid())
    await pair.rewind()
    await pair.streams_again()


async def test_wal_of_a_timeline_that_was_not_replayed_does_not_hide_its_ancestors(
    servers: Servers,
) -> None:
    """Recovery prefers the newest timeline's segment, and finds a hole where it has to begin."""
    pair = await forked(servers)
    name = pair.receive_a_part()
    await pair.rewind()
    assert (pair.standby.data_dir / "pg_wal" / f"{name}.partial").exists()
    await pair.streams_again()


async def test_recovery_after_a_rewind_has_the_wal_that_its_source_has_removed(
    servers: Servers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The last common checkpoint began some segments before its end."""
    settings = {"wal_keep_size": 0, "archive_mode": "on", "archive_command": "false"}
    first = await servers.primary("z")
    old = await servers.standby("a", first, **settings)
    first.stop()
    async with old.session() as conn:
        assert await promotion_queries.promote(conn, timeout=LIMIT_S) == 2
    await old.execute("CREATE TABLE t (who text)")
    new = await servers.standby("b", old, wal_keep_size=0)
    await old.execute("CREATE TABLE many AS SELECT n FROM generate_series(1, 10000) n")
    async with asyncio.TaskGroup() as tasks:
        if postgres_version(servers.bin_dir).major >= 15:
            tasks.create_task(old.execute("SELECT pg_backup_start('a slow checkpoint')"))
        else:
            tasks.create_task(old.execute("SELECT pg_start_backup('slow', exclusive => false)"))
        writes = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'CheckpointWriteDelay'"
        await eventually("the checkpoint has begun", lambda: old.execute(writes))
        for _ in range(3):
            await old.execute("INSERT INTO t VALUES ('before')")
            await old.execute("SELECT pg_switch_wal()")
    await eventually("it has all", lambda: streams(new, old))
    waiting = segments_of(old, "*.ready")
    assert len(waiting) >= 4 and "00000002.history" in waiting
    new.set_role(agent_files.Role())
    async with new.session() as conn:
        await conn.execute("SELECT pg_reload_conf()")
        await eventually("sealed", lambda: status_queries.is_walreceiver_gone(conn))
        await old.execute("INSERT INTO t VALUES ('lost')")
        old.stop(signal.SIGKILL)
        assert await promotion_queries.promote(conn, timeout=LIMIT_S) == 3
    await new.execute("CHECKPOINT")
    await new.execute("SELECT pg_create_physical_replication_slot('a', true)")
    for _ in range(2):
        await new.execute("INSERT INTO t VALUES ('after')")
        await new.execute("SELECT pg_switch_wal()")
        await new.execute("CHECKPOINT")
    there = {name for name in waiting if (new.data_dir / "pg_wal" / name).exists()}
    assert there == {"00000002.history"}, "the others are nowhere else"
    pair, before = Pair(servers, new, old, os.getpid()), controldata(servers.bin_dir, new.data_dir)
    pinned = removed_but_open(monkeypatch)
    await pair.rewind()
    assert len(pinned) > 1 and pinned[-1] == 1, "removed segments no longer occupy the disk"
    after = controldata(servers.bin_dir, new.data_dir)
    assert after.checkpoint_lsn == before.checkpoint_lsn, "the source needed no other checkpoint"
    assert waiting <= segments_of(old, "*.ready"), "the archive still waits for them"
    await servers.start_standby(old, new)
    rows = await old.execute("SELECT who FROM t")
    assert rows == [("before",)] * 3 + [("after",)] * 2


def removed_but_open(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """A list that gets the number of such WAL files whenever a segment is installed."""
    install, pinned = NewSegment.install, list[int]()

    def count_and_install(segment: NewSegment, *arguments: Any) -> None:
        files = (os.path.realpath(link) for link in Path("/proc/self/fd").iterdir())
        pinned.append(sum("/pg_wal/" in file and file.endswith("(deleted)") for file in files))
        install(segment, *arguments)

    monkeypatch.setattr(NewSegment, "install", count_and_install)
    return pinned


def segments_of(pg: Pg, pattern: str) -> set[str]:
    """The segments with such a file in archive_status."""
    return {path.stem for path in (pg.data_dir / "pg_wal" / "archive_status").glob(pattern)}
