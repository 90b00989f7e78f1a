"""Time limits count from the last progress."""

import asyncio
import os
import signal
from dataclasses import replace

import pytest

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.postmaster import children_titled
from pgregent.adapters.postgres.process import progress
from tests.conformance.test_liveness import primary, run
from tests.conformance.test_settings import Members, members

__all__ = ["members"]


@pytest.fixture(autouse=True)
def often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(progress, "POLL_EVERY", 0.1)


async def test_a_slow_checkpoint_outlasts_the_limit(members: Members) -> None:
    """pg_backup_start() spreads its checkpoint: here over 27 s."""
    server = await primary(members, checkpoint_timeout="30s")
    await run(server, "CREATE TABLE public.much AS SELECT generate_series(1, 200000)")
    conn = await sql.connect(server.config.local, server.config.superuser, timeout=5)
    begin = "pg_backup_start" if (server.version() or 0) >= 150000 else "pg_start_backup"
    spread = sql.fetch(conn, f"SELECT {begin}('slow', false)", timeout=60)
    waiting = asyncio.create_task(
        progress.wait_while_progressing(spread, server.processes()[1], 2.5)
    )
    try:
        assert not (await asyncio.wait({waiting}, timeout=3.5))[0]
    finally:
        waiting.cancel()
        await asyncio.wait({waiting})


@pytest.mark.parametrize("limit", [{"stop_timeout": 1.0}, {"stop_timeout": 99, "stop_limit": 0.5}])
async def test_a_shutdown_is_killed_without_progress_or_at_the_operators_limit(
    members: Members, limit: dict[str, float]
) -> None:
    server = await primary(members)
    server.config = replace(server.config, **limit)
    (checkpointer,) = children_titled(server.processes()[1] or 0, b"postgres: n1: checkpointer")
    os.kill(checkpointer, signal.SIGSTOP)
    async with asyncio.timeout(30):
        await server.stop(immediate=False)
    assert not (await server.observe()).clean
