"""Tests that a real standby's vote covers all WAL that it has acknowledged, even just after it has
switched to a new primary.

A walreceiver starts a timeline in a new file, at the start of the segment that contains the fork,
and recovery prefers that file. Here the new primary's host dies before that file reaches the fork.
"""

import asyncio
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from pathlib import Path

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.core.errors import Unavailable
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.core.types.register import Position
from pgregent.member.server.local_server import LocalServer
from tests.member.server.wal.wal_holes_helpers import cable
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.postgresql.trio import Trio, any_of, label, real_standbys, real_trio
from tests.rigs.waiting import LIMIT_S

NOBODY = placeholder_names()
MESSAGES = 750
"""Of 8,000 bytes each: the fork is several megabytes behind the start of its segment."""


@dataclass(frozen=True)
class Halfway:
    """n1 was killed, n2 became primary of timeline 2 and is gone, and n3 has received part of the
    segment with the fork. `end` is n3's end of WAL when n2 was elected."""

    trio: Trio
    n3: LocalServer
    end: Position
    acked: set[int]

    async def vote_has_all(self) -> None:
        vote = (await self.n3.seal(2, NOBODY)).position
        assert vote.lsn >= self.end.lsn, "its log is shorter than what it acknowledged"


@pytest.fixture
async def halfway(bin_dir: Path) -> AsyncGenerator[Halfway]:
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        await n1.apply_names(any_of("n2", "n3").replace("ANY 1", "ANY 2"), True)
        await _fill_segment(trio)
        acked = await trio.acknowledged("n1")
        assert await trio.held("n3") == acked
        await n1.stop(True)
        votes = [(await server.seal(1, NOBODY)).position for server in (n2, n3)]
        assert votes[0] == votes[1]
        assert (await n2.promote(2, NOBODY)).timeline == 2
        await n2.keep_slots(("n3",))
        # What n3 has of timeline 1's segment comes once more first, and then timeline 2's.
        lets_through = votes[1].lsn % SEGMENT_SIZE + (1 << 20)
        async with cable(trio.upstream("n2").port, lets_through) as (port, network):
            await n3.follow(label("n3"), NOBODY, Upstream(name="n2", host="127.0.0.1", port=port))
            async with asyncio.timeout(LIMIT_S):
                await network.used_up.wait()
            name = f"00000002{0:08X}{votes[1].lsn // SEGMENT_SIZE:08X}"

            async def has_begun() -> bool:
                return (n3.config.data_dir / "pg_wal" / name).exists()

            await trio.eventually("n3 has begun timeline 2's first segment", has_begun)
            await n2.stop(True)
        yield Halfway(trio, n3, votes[1], acked)


async def _fill_segment(trio: Trio) -> None:
    there = trio.upstream("n1")
    conn = await pg.sql.connect(pg.sql.Server(there.host, there.port), pg.ADMIN, timeout=5)
    try:
        await conn.execute("SELECT pg_switch_wal()")
        await conn.execute(
            "SELECT count(pg_logical_emit_message(false, 'x', repeat('x', 8000)))"
            f" FROM generate_series(1, {MESSAGES})"
        )
    finally:
        await pg.sql.close(conn)


async def test_after_a_power_cut(halfway: Halfway) -> None:
    n3 = halfway.n3
    await n3.stop(True)
    await n3.start(label("n3"), NOBODY, None, True, halfway.trio.deadline)
    await halfway.vote_has_all()
    assert await halfway.trio.held("n3") >= halfway.acked


async def test_promoted_without_a_restart(halfway: Halfway) -> None:
    await halfway.vote_has_all()
    try:
        assert (await halfway.n3.promote(3, NOBODY)).timeline == 3
    except Unavailable as error:
        pytest.fail(f"PostgreSQL ended its promotion: {error}")
    assert await halfway.trio.held("n3") >= halfway.acked


async def test_after_a_clean_shutdown(halfway: Halfway) -> None:
    n3 = halfway.n3
    await n3.stop(False)
    async with asyncio.timeout(LIMIT_S):
        await n3.start(label("n3"), NOBODY, None, True, halfway.trio.deadline)
    await halfway.vote_has_all()
    assert await halfway.trio.held("n3") >= halfway.acked


async def test_a_partly_received_first_segment_is_not_ahead_of_its_parent(
    halfway: Halfway,
) -> None:
    """n1 is back with as much, and has to be able to win where n3 may not be primary."""
    n1 = halfway.trio.servers["n1"]
    await n1.start(label("n1"), NOBODY, None, True, halfway.trio.deadline)
    votes = [(await server.seal(2, NOBODY)).position for server in (n1, halfway.n3)]
    assert votes[0] >= votes[1]
