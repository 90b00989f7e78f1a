"""Tests real standbys that do not accept connections. A transaction with more than 64
subtransactions was open at their last checkpoint, and only WAL from a primary shows that it has
ended."""

import contextlib
import os
import signal
from collections.abc import AsyncGenerator
from pathlib import Path

from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Position
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import server_alone
from tests.rigs.postgresql.trio import Trio, label, real_standbys, real_trio

NOBODY = placeholder_names()


@contextlib.asynccontextmanager
async def many_subtransactions(server: LocalServer) -> AsyncGenerator[None]:
    """In an open transaction, at a checkpoint."""
    conn = await sql.connect(server.config.local, pg.ADMIN, timeout=5)
    await conn.execute("CREATE TABLE public.many (i int)")
    await conn.execute("BEGIN")
    for number in range(70):
        await conn.execute(f"SAVEPOINT s{number}")
        await conn.execute("INSERT INTO public.many VALUES (1)")
    await server.checkpoint()
    yield
    await sql.close(conn)


async def _start_without_upstream(server: LocalServer, trio: Trio) -> Position:
    """Start the member as a standby without an upstream, and return its end of WAL."""
    await server.start(label(server.config.name), NOBODY, None, True, trio.deadline)
    seen = await server.observe()
    assert seen.state is PgState.STARTING and seen.position is not None
    return seen.position


async def _end_of_wal(server: LocalServer) -> Position:
    """Return the end of WAL of a running primary."""
    position = (await server.observe()).position
    assert position is not None
    return position


async def test_a_former_primary_reports_its_end_of_wal_and_restarts_as_primary(
    bin_dir: Path,
) -> None:
    async with real_trio(bin_dir) as trio:
        await trio.make_primary("n1")
        n1 = trio.servers["n1"]
        assert isinstance(n1, LocalServer)
        async with many_subtransactions(n1):
            write = await trio.write("n1")
            before = await _end_of_wal(n1)
            await n1.stop(immediate=True)
        assert await _start_without_upstream(n1, trio) >= before
        await n1.stop(immediate=False)
        await n1.start("", "", None, False, trio.deadline)
        assert write.acked and write.number in await trio.held("n1")


async def _freeze(server: LocalServer, *kinds: str) -> None:
    """Keep these processes from writing a checkpoint, or a list of the running transactions."""
    conn = await sql.connect(server.config.local, pg.ADMIN, timeout=5)
    query = "SELECT pid FROM pg_stat_activity WHERE backend_type = ANY(%s)"
    for row in await (await conn.execute(query, (list(kinds),))).fetchall():
        os.kill(row["pid"], signal.SIGSTOP)
    await sql.close(conn)


async def test_a_primary_that_dies_before_its_first_checkpoint_reports_all_its_wal(
    bin_dir: Path,
) -> None:
    """PostgreSQL's control file names the end of its promotion until then."""
    async with real_trio(bin_dir) as trio:
        n1, n2, _ = await real_standbys(trio)
        async with many_subtransactions(n1):
            await trio.eventually("n2 has it all", lambda: _has(n2, n1))
            await n2.checkpoint()
            await n1.stop(immediate=True)
        await n2.seal(1, NOBODY)
        await _freeze(n2, "checkpointer", "background writer")
        await n2.promote(2, NOBODY)
        promoted = await _end_of_wal(n2)
        await n2.apply_names("", False)
        await trio.write("n2")
        before = await _end_of_wal(n2)
        assert before > promoted
        await n2.stop(immediate=True)
        assert await _start_without_upstream(n2, trio) >= before


async def _has(standby: LocalServer, primary: LocalServer) -> bool:
    return (await standby.observe()).replay_lsn >= (await _end_of_wal(primary)).lsn


async def test_a_standby_that_missed_a_failover_follows_after_an_agent_restart(
    bin_dir: Path,
) -> None:
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        async with many_subtransactions(n1):
            await trio.eventually("n3 has it all", lambda: _has(n3, n1))
            await n3.checkpoint()
            await n3.stop(immediate=True)
            await n1.stop(immediate=True)
        await n2.seal(1, NOBODY)
        await n2.promote(2, NOBODY)
        await n2.keep_slots(("n3",))
        end = await _start_without_upstream(n3, trio)
        await n3.close()
        agent = server_alone(n3.config)
        try:

            async def knows_end_of_wal() -> bool:
                return (await agent.observe()).position == end

            async def streams() -> bool:
                return (await agent.observe()).streaming

            await trio.eventually("the new agent knows the end of WAL", knows_end_of_wal)
            await agent.follow(label("n3"), NOBODY, trio.upstream("n2"))
            await trio.eventually("it streams from n2", streams)
        finally:
            await agent.close()
