"""Tests that an agent sees the commits of a real server that does not answer it."""

import os
import signal

from pgregent.core.types.observation import PgState
from pgregent.postgres.connections import sql
from tests.member.server.monitor.liveness_helpers import primary
from tests.rigs.postgresql.members import Members
from tests.rigs.waiting import LIMIT_S, eventually


async def test_commits_behind_a_frozen_postmaster_are_progress(members: Members) -> None:
    server = await primary(members)
    postmaster = server.processes()[1]
    assert postmaster is not None

    async def sees_a_commit() -> bool:
        await sql.fetch(conn, "SELECT pg_logical_emit_message(true, 'a', '')", timeout=LIMIT_S)
        seen = await server.observe()
        return seen.state is PgState.UNKNOWN and seen.wrote_wal_at > seen.answered_at

    async with sql.session(server.config.local, server.config.superuser, timeout=LIMIT_S) as conn:
        os.kill(postmaster, signal.SIGSTOP)
        try:
            await eventually("the agent sees progress", sees_a_commit)
        finally:
            os.kill(postmaster, signal.SIGCONT)
