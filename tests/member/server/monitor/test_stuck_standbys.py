"""Tests what an agent can still learn from, and do with, a real standby to which it cannot log
in."""

import asyncio
import os
import signal

import pytest

from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.register import Position
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.monitor import stuck_standby
from pgregent.postgres.connections import sql
from pgregent.postgres.system.postmaster import children_titled
from pgregent.postgres.wal.layout import PAGE
from pgregent.postgres.wal.written_end import written_end
from tests.member.server.monitor.liveness_helpers import primary
from tests.member.server.monitor.sick_servers_helpers import lock
from tests.member.server.wal.damaged_wal_helpers import damage_record, segment_with
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import replace_hooks
from tests.rigs.postgresql.members import NOBODY, Members, run, shown, upstream
from tests.rigs.postgresql.segments import SEGMENT_SIZE


@pytest.fixture(autouse=True)
def sample_often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stuck_standby, "SAMPLE_EVERY", 0.0)
    monkeypatch.setattr(stuck_standby, "IDLE_SAMPLES", 2)


async def standby_of(members: Members, server: LocalServer, name: str) -> LocalServer:
    await server.keep_slots(("n2", "n3"))
    standby = await members.add(name)
    await members.start_standby(standby, server)
    return standby


async def replays_all(standby: LocalServer, server: LocalServer) -> None:
    end = (await server.observe()).replay_lsn

    async def is_there() -> bool:
        return (await standby.observe()).replay_lsn >= end

    await pg.eventually("it has replayed all WAL", is_there)


async def when_stuck(server: LocalServer) -> Postgres:
    found: list[Postgres] = []

    async def is_stuck() -> bool:
        found.append(await server.observe())
        return found[-1].stuck is not None

    await pg.eventually("it is stuck", is_stuck)
    return found[-1]


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
async def test_a_locked_standby_votes_and_is_promoted_without_a_session(members: Members) -> None:
    server = await primary(members)
    standby, behind = [await standby_of(members, server, name) for name in ("n2", "n3")]
    await behind.seal(1, NOBODY)
    await run(server, "CREATE TABLE public.rows AS SELECT 1 AS i")
    async with server.config.local_session() as writer, standby.config.local_session() as reader:
        holder = await lock(server, "pg_authid")
        # After this restartpoint, no start accepts a login before it has replayed the lock.
        await writer.execute("CHECKPOINT")
        await replays_all(standby, server)
        await reader.execute("CHECKPOINT")
    await server.stop(immediate=True)
    await sql.close(holder)
    await standby.stop(immediate=True)

    await standby.start("n2", NOBODY, upstream(server), True, members.deadline)
    stuck = (await when_stuck(standby)).stuck
    assert stuck is not None and not stuck.streams
    with pytest.raises(Unavailable):
        await standby.seal(1, NOBODY)
    with pytest.raises(Refused):
        await standby.read_wal(stuck.received.lsn // SEGMENT_SIZE, 0, PAGE)

    await standby.stop(immediate=True)
    await standby.start("", NOBODY, None, True, members.deadline)
    seen = await standby.observe()
    assert seen.state is PgState.STANDBY and seen.login_error and seen.system_id
    end = (await standby.seal(1, NOBODY)).position
    assert end == stuck.received

    replace_hooks(behind, fetch_wal=lambda url, *part: standby.read_wal(*part))
    assert (await behind.complete_wal(1, NOBODY, upstream(standby), end.lsn)).position == end

    promoted = await standby.promote(3, NOBODY, ("n3",))
    assert (promoted.timeline, promoted.start) == (3, end.lsn)
    assert await shown(standby, "SELECT i FROM public.rows") == [(1,)]
    assert (await standby.observe()).standby_names == NOBODY


async def test_a_lock_that_blocks_only_the_seal_makes_a_standby_stuck(members: Members) -> None:
    server = await primary(members)
    standby = await standby_of(members, server, "n2")
    for _ in range(8):  # From then on, the status query needs no catalog.
        await standby.observe()
    holder = await lock(server, "pg_proc")
    async with holder:
        end = await sql.value(holder, "SELECT (pg_current_wal_flush_lsn() - '0/0')::int8")

        async def has_lock() -> bool:
            return (await standby.observe()).replay_lsn >= end

        await pg.eventually("it has replayed the lock", has_lock)
        await server.stop(immediate=True)
        await sql.close(holder)
    with pytest.raises(Unavailable):
        await standby.seal(1, NOBODY)
    stuck = (await when_stuck(standby)).stuck
    assert stuck is not None

    await standby.stop(immediate=True)
    await standby.start("", NOBODY, None, True, members.deadline)

    async def can_vote() -> bool:
        seen = await standby.observe()
        return seen.state is PgState.STANDBY and standby._observer.locked_wal_end is not None

    await pg.eventually("it has found its end of WAL", can_vote)
    assert (await standby.seal(1, NOBODY)).position >= stuck.received
    assert (await standby.promote(2, NOBODY)).timeline == 2


async def test_slow_replay_is_not_stuck(members: Members, monkeypatch: pytest.MonkeyPatch) -> None:
    """First the startup process runs only between the samples, then it is always found at work."""
    server = await primary(members)
    standby = await standby_of(members, server, "n2")
    await standby.seal(1, NOBODY)
    (startup,) = children_titled(standby.processes()[1] or 0, b"postgres: n2: startup")
    for _ in range(6):
        os.kill(startup, signal.SIGCONT)
        os.kill(startup, signal.SIGSTOP)
        await pg.eventually("it is stopped", lambda: stuck_standby.liveness.is_stopped(startup))
        assert (await standby.observe()).stuck is None
    await when_stuck(standby)
    os.kill(startup, signal.SIGCONT)

    states = iter("RDRSRDRD")
    monkeypatch.setattr(stuck_standby.liveness, "scheduling", lambda pid: (next(states), 0))
    standby._observer.is_locked_out = True
    for _ in range(8):
        assert (await standby._stuck.with_finding(Postgres())).stuck is None


async def test_the_written_end_lies_behind_damage_and_before_a_torn_record(
    members: Members,
) -> None:
    server = await primary(members, autovacuum="off")
    messages = [
        t"SELECT (pg_logical_emit_message(false, 'x', repeat('x', {size})) - '0/0')::int8"
        for size in (10, 10, 10, 5 * PAGE)
    ]
    async with server.config.local_session() as conn:
        ends = [await sql.value(conn, message) for message in messages]
    await server.stop(immediate=False)
    data, whole = server.config.data_dir, (await server.read_wal_end(1)).position
    damage_record(server, ends[0])
    assert await asyncio.to_thread(written_end, data) == whole
    with segment_with(server, ends[3]).open("r+b") as segment:
        segment.seek((ends[3] - PAGE) // PAGE * PAGE % SEGMENT_SIZE)
        segment.write(bytes(8 * PAGE))
    torn = await asyncio.to_thread(written_end, data)
    assert Position(1, ends[2]) <= torn < Position(1, ends[3] - 4 * PAGE)
