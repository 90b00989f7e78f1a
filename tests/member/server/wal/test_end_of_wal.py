"""Tests that a real standby does not report its end of WAL before recovery has read all of it."""

import asyncio

import pytest

from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.core.types.register import Position
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql
from pgregent.postgres.formats.conf_format import BASE_CONF
from pgregent.postgres.queries import status as status_queries
from tests.rigs.postgresql.trio import Trio, label
from tests.rigs.waiting import LIMIT_S

NOBODY = placeholder_names()
DELAY = "recovery_min_apply_delay = '1h'\n"


async def _streamed(trio: Trio) -> Position:
    """Return n2's end of WAL after its primary stopped. Replay waits before the first commit."""
    await trio.make_primary("n1")
    n1, n2 = trio.servers["n1"], trio.servers["n2"]
    assert isinstance(n2, LocalServer)
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    base = n2.config.data_dir / BASE_CONF
    base.write_text(base.read_text() + DELAY)
    await n2.start(label("n2"), NOBODY, trio.upstream("n1"), True, trio.deadline)

    async def streams() -> bool:
        return (await n2.observe()).streaming

    await trio.eventually("n2 streams", streams)
    for _ in range(5):
        await trio.write("n1")
    # It sends all that it has before it ends.
    await n1.stop(False)
    seen = await n2.observe()
    assert seen.position is not None and seen.replay_lsn < seen.position.lsn
    return seen.position


async def test_vote_includes_wal_replayed_between_two_polls(
    trio: Trio, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a restart the standby has received nothing, so its WAL ends where recovery runs out of
    records. Here that happens just before the adapter checks."""
    end = await _streamed(trio)
    n2 = trio.servers["n2"]
    assert isinstance(n2, LocalServer)
    await n2.stop(False)
    await n2.start(label("n2"), NOBODY, None, True, trio.deadline)
    seen = await n2.observe()
    assert seen.position is None and 0 < seen.replay_lsn < end.lsn
    waits = status_queries.is_waiting_for_wal

    async def goes_on_first(conn: sql.Connection) -> bool:
        base = n2.config.data_dir / BASE_CONF
        base.write_text(base.read_text().replace(DELAY, ""))
        await conn.execute("SELECT pg_reload_conf()")

        async def done() -> bool:
            return await waits(conn)

        return await trio.eventually("recovery has read all", done)

    monkeypatch.setattr(status_queries, "is_waiting_for_wal", goes_on_first)
    async with asyncio.timeout(LIMIT_S):
        sealed = await n2.seal(1, NOBODY)
    assert sealed.position == end, "the vote is behind the end of WAL"


async def test_a_promotion_does_not_wait_for_the_delay_of_a_standby(trio: Trio) -> None:
    end = await _streamed(trio)
    n2 = trio.servers["n2"]
    async with asyncio.timeout(LIMIT_S):
        assert (await n2.promote(2, NOBODY)).start >= end.lsn - 200
    assert len(await trio.held("n2")) == 5
