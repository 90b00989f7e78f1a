"""Tests that a busy checkpointer does not block the commits of a real primary that has no
synchronous standbys."""

import asyncio
import os
import signal
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import LiteralString

import pytest

from pgregent.member.server.local_server import LocalServer
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import NOBODY, run, shown, upstream
from tests.rigs.postgresql.trio import any_of, label, real_standbys, real_trio

pytestmark = pytest.mark.postgresql(15, 18)

COMMIT_WAITS = "SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
NAMES_ARE_EMPTY = "SELECT WHERE current_setting('synchronous_standby_names') = ''"
NOBODY_STREAMS = "SELECT WHERE NOT EXISTS (SELECT FROM pg_stat_replication)"


async def observe_until(server: LocalServer, query: LiteralString) -> None:
    async def has_rows() -> bool:
        await server.observe()
        return bool(await shown(server, query))

    await pg.eventually(query, has_rows)


@asynccontextmanager
async def alone_in_a_checkpoint(
    primary: LocalServer, *standbys: LocalServer
) -> AsyncGenerator[None]:
    """Stop the standbys, and clear the names during a checkpoint that lasts for the block."""
    await primary.apply_names(NOBODY, checkpoint=True)
    for standby in standbys:
        await standby.stop(immediate=True)
    await observe_until(primary, NOBODY_STREAMS)
    query = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"
    ((checkpointer,),) = await shown(primary, query)
    assert isinstance(checkpointer, int)
    os.kill(checkpointer, signal.SIGSTOP)
    checkpoint = asyncio.create_task(run(primary, "CHECKPOINT"))
    try:
        await observe_until(primary, "SELECT FROM pg_stat_activity WHERE query = 'CHECKPOINT'")
        await primary.apply_names("", checkpoint=False)
        yield
    finally:
        os.kill(checkpointer, signal.SIGCONT)
        await checkpoint


async def commit(server: LocalServer) -> None:
    """Commit WAL that takes several messages to send, and check that there is no warning."""
    warnings: list[str | None] = []
    async with server.config.local_session() as conn:
        conn.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
        await conn.execute("SET synchronous_commit = remote_apply")
        await conn.execute("SELECT pg_logical_emit_message(true, 'test', repeat('x', 500000))")
    assert not warnings


async def commit_alone(server: LocalServer) -> None:
    task = asyncio.create_task(commit(server))

    async def has_ended() -> bool:
        was_done = task.done()
        observed = await server.observe()
        assert not observed.standby_names
        assert not observed.walsenders
        return was_done

    await pg.eventually("the commit has ended", has_ended)
    await task


async def test_commits_succeed_during_the_checkpoint(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        async with alone_in_a_checkpoint(n1, n2, n3):
            await commit_alone(n1)
            await commit_alone(n1)
            await n1.barrier("")
            assert await shown(n1, "SELECT FROM pg_stat_replication WHERE flush_lsn <= sent_lsn")
        await observe_until(n1, NAMES_ARE_EMPTY)
        await observe_until(n1, NOBODY_STREAMS)
        await commit_alone(n1)


@pytest.mark.parametrize("is_strict", [False, True])
async def test_commits_wait_again_under_new_names(bin_dir: Path, is_strict: bool) -> None:
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        names = NOBODY if is_strict else any_of("n2")
        async with alone_in_a_checkpoint(n1, n2, n3):
            await commit_alone(n1)
            await n1.apply_names(names, checkpoint=False)
            waiting = asyncio.create_task(commit(n1))
            await observe_until(n1, NOBODY_STREAMS)
            await observe_until(n1, COMMIT_WAITS)
        await observe_until(n1, f"{COMMIT_WAITS} AND now() - query_start > '2 s'")
        assert (await n1.observe()).standby_names == names
        await n1.apply_names(any_of("n2"), checkpoint=True)
        assert not waiting.done()
        await n2.start(label("n2"), NOBODY, upstream(n1), standby=True, deadline=None)
        await waiting


async def test_after_a_refused_login_commits_wait_only_for_the_checkpoint(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        await run(n1, f'ALTER ROLE "{n1.config.replication.user}" NOLOGIN')

        async def is_reported() -> bool:
            return any(one.kind == "work_failing" for one in (await n1.observe()).problems)

        async with alone_in_a_checkpoint(n1, n2, n3):
            waiting = asyncio.create_task(commit(n1))
            await pg.eventually("the failure is reported", is_reported)
            assert await shown(n1, NAMES_ARE_EMPTY)
            assert not waiting.done()
        await waiting
