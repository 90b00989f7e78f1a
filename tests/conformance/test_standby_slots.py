"""The operator's slots on a standby: copies of the primary's, which move along with them."""

from collections.abc import AsyncGenerator, Mapping
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.adapters.postgres import slot_files, slot_queries, sql
from pgregent.adapters.postgres.layout import DecodingSlot
from pgregent.adapters.postgres.server import LocalServer
from pgregent.adapters.postgres.wal import SEGMENT_SIZE
from tests.conformance import pg
from tests.conformance.test_copies import NOBODY, follow, member, session
from tests.conformance.trio import RealTrio, label, real_trio

CDC = {"cdc": DecodingSlot("postgres", "pgoutput")}


@pytest.fixture
async def trio(bin_dir: Path) -> AsyncGenerator[RealTrio]:
    async with real_trio(bin_dir) as made:
        assert isinstance(made, RealTrio)
        yield made


def keep(server: LocalServer, slots: Mapping[str, DecodingSlot]) -> None:
    server.config = replace(server.config, decoding_slots=slots)


async def confirmed(trio: RealTrio, name: str) -> dict[str, int]:
    """Up to where the consumers of the member's logical slots have confirmed."""
    conn = await session(trio, name)
    try:
        slots = await slot_queries.decoding_slots(conn)
        return {slot.name: slot.confirmed_lsn for slot in slots.values()}
    finally:
        await sql.close(conn)


async def consume(trio: RealTrio, name: str) -> None:
    """Have the consumer of `cdc` confirm everything."""
    conn = await session(trio, name)
    try:
        end = (await sql.observe(conn)).flush_lsn
        await slot_queries.advance(conn, "cdc", end)
    finally:
        await sql.close(conn)


async def test_a_clone_starts_with_the_logical_slots(trio: RealTrio) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    for server in (n1, n2):
        keep(server, CDC)
    await trio.make_primary("n1")
    await n1.keep_slots(("n2",))
    conn = await session(trio, "n1")
    await slot_queries.skip_wal(conn, 0)  # The clone begins behind what the slot needs.
    await sql.close(conn)
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    assert await confirmed(trio, "n2") == await confirmed(trio, "n1") != {}
    await trio.write("n1")
    await consume(trio, "n1")
    await n2.keep_slots(("n1",))
    there, here = await confirmed(trio, "n1"), await confirmed(trio, "n2")
    assert 0 <= there["cdc"] - here["cdc"] < 1000

    await n1.stop(False)
    end = (await n2.seal(1, NOBODY)).position.lsn
    await n2.promote(2, "")
    conn = await session(trio, "n2")
    assert (await sql.observe(conn)).flush_lsn >= (end // SEGMENT_SIZE + 2) * SEGMENT_SIZE
    await sql.close(conn)
    keep(n2, {})
    await n2.stop(False)
    await n2.start(label("n2"), "", None, False, trio.deadline)  # The slot still needs wal_level.
    assert (await confirmed(trio, "n2")).keys() == {"cdc"}
    await n2.keep_slots(("n1",))
    assert await confirmed(trio, "n2") == {}


async def test_what_is_read_of_a_slots_file(trio: RealTrio) -> None:
    n1 = member(trio, "n1")
    keep(n1, CDC)
    await trio.make_primary("n1")
    assert slot_files.logical(n1.config.data_dir) == set()
    await n1.keep_slots(("n2",))
    assert slot_files.logical(n1.config.data_dir) == {"cdc"}
    conn = await session(trio, "n1")
    try:
        for _ in range(3):  # Decoding stores a snapshot at what a checkpoint writes into WAL.
            await sql.checkpoint(conn, timeout=30)
            await trio.write("n1")
            await consume(trio, "n1")
        since = await slot_queries.hold(conn, "cdc")
        start = slot_files.restart_lsn(await slot_queries.read_state(conn, "cdc"))
        assert start == since
        assert await slot_queries.read_snapshot(conn, start)
        assert await slot_queries.read_snapshot(conn, start + 1) is None
    finally:
        await sql.close(conn)


async def test_a_slot_that_is_new_takes_one_restart(trio: RealTrio) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    asked: list[str] = []
    n2.wants_restart = asked.append
    for server in (n1, n2):
        server.config = replace(server.config, parameters={"wal_level": "logical"})
    await trio.make_primary("n1")
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    for server in (n1, n2):
        keep(server, CDC)
    await n1.keep_slots(("n2",))
    for _ in range(2):
        await n2.keep_slots(("n1",))
    assert asked == ["its PostgreSQL needs a restart for copies of the logical slots cdc"]
    await n2.stop(False)
    await follow(trio, "n2", "n1")
    assert (await confirmed(trio, "n2")).keys() == {"cdc"}


async def test_physical_slots_move_along(trio: RealTrio) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    for server in (n1, n2):
        server.config = replace(server.config, physical_slots=frozenset({"barman"}))
    await trio.make_primary("n1")
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    await n2.keep_slots(("n1",))
    there, here = await session(trio, "n1"), await session(trio, "n2")
    try:
        await slot_queries.skip_wal(there, 0)
        end = (await sql.observe(there)).flush_lsn
        await slot_queries.advance(there, "barman", end)

        async def moved() -> bool:
            await n2.keep_slots(("n1",))
            (barman,) = await slot_queries.slots(here)
            return barman.name == "barman" and barman.restart_lsn == end

        await pg.eventually("n2's copy has moved", moved)
        n2.config = replace(n2.config, physical_slots=frozenset[str]())
        await n2.keep_slots(("n1",))
        assert await slot_queries.slots(here) == ()
    finally:
        await sql.close(there)
        await sql.close(here)


async def test_a_users_own_logical_slot_keeps_wal_level_alone(trio: RealTrio) -> None:
    """hot_standby_feedback stays the user's: a slot that nobody uses would hold back vacuum."""
    n1 = member(trio, "n1")
    n1.config = replace(n1.config, parameters={"wal_level": "logical"})
    await trio.make_primary("n1")
    conn = await session(trio, "n1")
    await slot_queries.create_decoding_slot(conn, "mine", "pgoutput")
    await sql.close(conn)
    n1.config = replace(n1.config, parameters={})
    await n1.stop(False)
    await n1.start(label("n1"), "", None, False, trio.deadline)
    conn = await session(trio, "n1")
    query = "SELECT current_setting('wal_level') AS w, current_setting('hot_standby_feedback') AS f"
    row = await (await conn.execute(query)).fetchone()
    await sql.close(conn)
    assert row == {"w": "logical", "f": "off"}
    await n1.keep_slots(("n2",))
    assert (await confirmed(trio, "n1")).keys() == {"mine"}
