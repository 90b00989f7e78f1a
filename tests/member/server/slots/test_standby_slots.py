"""Tests a real standby's copies of the primary's slots, which advance along with the originals."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from functools import partial

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.types.problem_kinds import SLOT_LOST, SLOT_MISSING, SLOT_UNPROTECTED
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.saved import slot_files
from pgregent.member.server.settings import LogicalSlotConfig
from pgregent.member.server.slots import logical_install, manager
from pgregent.postgres.connections import sql
from pgregent.postgres.datadir import slot_state
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries import status as status_queries
from tests.member.server.monitor.sick_servers_helpers import lock
from tests.member.server.slots.standby_slots_helpers import problems, query
from tests.member.server.storage.clone_helpers import NOBODY, configure, follow, member, session
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import replace_hooks
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.postgresql.trio import RealTrio, label
from tests.rigs.waiting import LIMIT_S

CDC = {"cdc": LogicalSlotConfig(database="postgres", plugin="pgoutput")}


def sync_slots(server: LocalServer, slots: Mapping[str, LogicalSlotConfig]) -> None:
    server.config = config_with(server.config, logical_slots=slots)


async def confirmed(trio: RealTrio, name: str) -> dict[str, int]:
    """Up to where the consumers of the member's logical slots have confirmed."""
    conn = await session(trio, name)
    try:
        slots = await slot_queries.logical_slots(conn)
        return {slot.name: slot.confirmed_lsn for slot in slots.values()}
    finally:
        await sql.close(conn)


async def consume(trio: RealTrio, name: str) -> None:
    """Have the consumer of `cdc` confirm everything."""
    conn = await session(trio, name)
    try:
        end = (await status_queries.observe(conn)).flush_lsn
        await slot_queries.advance(conn, "cdc", end)
    finally:
        await sql.close(conn)


async def test_a_clone_starts_with_the_logical_slots(trio: RealTrio) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    for server in (n1, n2):
        sync_slots(server, CDC)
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
    assert (await status_queries.observe(conn)).flush_lsn >= (
        end // SEGMENT_SIZE + 2
    ) * SEGMENT_SIZE
    await sql.close(conn)
    sync_slots(n2, {})
    await n2.stop(False)
    await n2.start(label("n2"), "", None, False, trio.deadline)  # The slot still needs wal_level.
    assert (await confirmed(trio, "n2")).keys() == {"cdc"}
    await n2.keep_slots(("n1",))
    assert (await confirmed(trio, "n2")).keys() == {"cdc"}


async def test_parsing_a_slot_state_file(trio: RealTrio) -> None:
    n1 = member(trio, "n1")
    sync_slots(n1, CDC)
    await trio.make_primary("n1")
    assert slot_state.logical_slot_names(n1.config.data_dir) == set()
    await n1.keep_slots(("n2",))
    assert slot_state.logical_slot_names(n1.config.data_dir) == {"cdc"}
    conn = await session(trio, "n1")
    try:
        for _ in range(3):  # Decoding stores a snapshot at what a checkpoint writes into WAL.
            await promotion_queries.checkpoint(conn, timeout=LIMIT_S)
            await trio.write("n1")
            await consume(trio, "n1")
        since = (await slot_queries.logical_slots(conn))["cdc"].restart_lsn
        start = slot_state.restart_lsn(await slot_queries.read_state(conn, "cdc"))
        assert start == since
        assert await slot_queries.read_snapshot(conn, start)
        assert await slot_queries.read_snapshot(conn, start + 1) is None
    finally:
        await sql.close(conn)


async def test_a_slot_that_is_new_takes_one_restart(trio: RealTrio) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    asked: list[str] = []
    replace_hooks(n2, request_restart=asked.append)
    for server in (n1, n2):
        server.config = replace(server.config, parameters={"wal_level": "logical"})
    await trio.make_primary("n1")
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    for server in (n1, n2):
        sync_slots(server, CDC)
    await n1.keep_slots(("n2",))
    for _ in range(2):
        await n2.keep_slots(("n1",))
    seen = await n2.observe()
    assert seen.lacks_slots and [p.kind for p in seen.problems] == [SLOT_MISSING]
    assert len(asked) == 1 and "cdc" in asked[0]
    await n2.stop(False)
    await follow(trio, "n2", "n1")
    assert (await confirmed(trio, "n2")).keys() == {"cdc"}


async def test_physical_slot_copies_advance(trio: RealTrio) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    for server in (n1, n2):
        server.config = config_with(server.config, physical_slots=frozenset({"barman"}))
    await trio.make_primary("n1")
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    await n2.keep_slots(("n1",))
    there, here = await session(trio, "n1"), await session(trio, "n2")
    try:
        await slot_queries.skip_wal(there, 0)
        end = (await status_queries.observe(there)).flush_lsn
        await slot_queries.advance(there, "barman", end)

        async def moved() -> bool:
            await n2.keep_slots(("n1",))
            return (await slot_queries.physical_slots_by_name(here))["barman"].restart_lsn == end

        await pg.eventually("n2's copy has moved", moved)
        n2.config = config_with(n2.config, physical_slots=frozenset[str]())
        await n2.keep_slots(("n1",))
        assert "barman" not in await slot_queries.physical_slots_by_name(here)
    finally:
        await sql.close(there)
        await sql.close(here)


async def test_an_ignored_logical_slot_keeps_wal_level_alone(trio: RealTrio) -> None:
    """hot_standby_feedback stays the user's: a slot that nobody uses would hold back vacuum."""
    n1 = member(trio, "n1")
    n1.config = replace(n1.config, parameters={"wal_level": "logical"})
    await trio.make_primary("n1")
    conn = await session(trio, "n1")
    await slot_queries.create_logical_slot(conn, "mine", "pgoutput")
    await sql.close(conn)
    n1.config = config_with(n1.config, parameters={}, ignore_entries=({"plugin": "pgoutput"},))
    await n1.keep_slots(("n2",))
    assert (await n1.observe()).logical_slots == ()
    await n1.stop(False)
    await n1.start(label("n1"), "", None, False, trio.deadline)
    conn = await session(trio, "n1")
    query = "SELECT current_setting('wal_level') AS w, current_setting('hot_standby_feedback') AS f"
    row = await (await conn.execute(query)).fetchone()
    await sql.close(conn)
    level = "logical" if n1.config.major < Since.DECODING_ON_DEMAND else "replica"
    assert row == {"w": level, "f": "off"}
    await n1.keep_slots(("n2",))
    assert (await confirmed(trio, "n1")).keys() == {"mine"}


async def with_a_consumers_slot(trio: RealTrio) -> tuple[LocalServer, LocalServer]:
    """n1 has the slot `cdc`, which the configuration does not list, and n2 is a clone."""
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    for server in (n1, n2):
        server.config = replace(server.config, parameters={"wal_level": "logical"})
    await trio.make_primary("n1")
    await query(trio, "n1", "CREATE TABLE public.t (i int); CREATE PUBLICATION p FOR ALL TABLES")
    await query(trio, "n1", "SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')")
    assert (await n1.observe()).logical_slots == ("cdc",)
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    return n1, n2


def publisher(trio: RealTrio, name: str) -> Upstream:
    return replace(trio.upstream(name), has_logical_slots=True)


async def unread_inserts(trio: RealTrio, name: str) -> object:
    changes = "pg_logical_slot_peek_binary_changes('cdc', NULL, NULL, 'proto_version', '1',"
    changes += " 'publication_names', 'p') WHERE get_byte(data, 0) = ascii('I')"
    return (await query(trio, name, f"SELECT count(*) FROM {changes}"))[0][0]


@pytest.mark.postgresql(14, 17)
@pytest.mark.every_version
@pytest.mark.slow
async def test_a_paused_consumers_slot_survives_two_switchovers(trio: RealTrio) -> None:
    n1, n2 = await with_a_consumers_slot(trio)
    old = n1.config.major < 17
    assert await problems(n1) == ({SLOT_UNPROTECTED} if old else set())
    await n2.start(label("n2"), NOBODY, publisher(trio, "n1"), True, None)
    for term, (a, first), (b, second) in ((2, ("n1", n1), ("n2", n2)), (3, ("n2", n2), ("n1", n1))):
        await query(trio, a, "INSERT INTO public.t SELECT generate_series(1, 50)")

        async def ready(standby: LocalServer = second, primary: str = a) -> bool:
            await standby.keep_slots((primary,))
            seen = await standby.observe()
            return seen.streaming and seen.logical_slots == ("cdc",) and not seen.lacks_slots

        await pg.eventually("the standby has a copy", ready)
        await first.stop(False)
        await second.seal(term, NOBODY)
        await second.promote(term, "", (a,))
        await second.apply_names("", False, standbys=(a,))
        await first.start(label(a), NOBODY, publisher(trio, b), True, None)
    assert await unread_inserts(trio, "n1") == 100
    assert SLOT_LOST not in await problems(n1)
    if not old:
        waits = "SELECT failover, current_setting('synchronized_standby_slots')"
        assert await query(trio, "n1", f"{waits} FROM pg_replication_slots WHERE plugin > ''") == [
            (True, "n2")
        ]
        await n1.reconfigure(config_with(n1.config, use_slots=False))
        in_file = "SELECT name FROM pg_file_settings WHERE name = 'synchronized_standby_slots'"
        assert await query(trio, "n1", in_file) == []

    await query(trio, "n1", "SELECT pg_drop_replication_slot('cdc')")
    for server, other in ((n1, "n2"), (n2, "n1")):
        await server.keep_slots((other,))
        assert await problems(server) == set()
    assert await confirmed(trio, "n2") == {}


async def test_a_lost_slot_is_not_recreated_silently(trio: RealTrio) -> None:
    n1, n2 = await with_a_consumers_slot(trio)
    await follow(trio, "n2", "n1")
    sync_slots(n2, CDC)
    await n2.keep_slots(("n1",))
    await n1.stop(False)
    await n2.seal(1, NOBODY)
    await n2.promote(2, "")
    assert await query(trio, "n2", "SHOW transaction_read_only") == [("off",)]  # The agent's own.
    in_file = "SELECT setting FROM pg_file_settings WHERE name = 'default_transaction_read_only'"
    assert await query(trio, "n2", in_file) == [("on",)]
    assert await confirmed(trio, "n2") == {}
    lost = [p.text for p in (await n2.observe()).problems if p.kind == SLOT_LOST]
    assert lost and all("cdc" in text for text in lost)
    await n2.apply_names("", False)
    assert await query(trio, "n2", in_file) == []


@pytest.mark.postgresql(18)
@pytest.mark.slow
async def test_an_accepted_loss_is_reported_for_a_slot_that_waits_for_standbys(
    trio: RealTrio,
) -> None:
    n1, n2 = await with_a_consumers_slot(trio)
    await n2.start(label("n2"), NOBODY, publisher(trio, "n1"), True, None)
    await n1.stop(False)
    await n2.seal(1, NOBODY)
    await n2.promote(2, "", accepts_loss=True)
    assert await query(trio, "n2", "SELECT failover FROM pg_replication_slots") == [(True,)]
    assert await problems(n2) == {SLOT_LOST}


@pytest.mark.postgresql(18)
@pytest.mark.slow
async def test_a_cascading_standbys_copy_advances(trio: RealTrio) -> None:
    _, n2 = await with_a_consumers_slot(trio)
    n3, primary = member(trio, "n3"), publisher(trio, "n1")
    configure(n3, {"wal_level": "logical"})
    await n2.start(label("n2"), NOBODY, primary, True, None)
    await n2.keep_slots(("n1", "n3"), downstreams=("n3",))
    await n3.clone(trio.upstream("n1"))
    await n3.slots.logical_copies.install(n3.config, primary)
    await follow(trio, "n3", "n2")
    await trio.write("n1")
    await consume(trio, "n1")
    before = (await confirmed(trio, "n3"))["cdc"]

    async def advanced() -> bool:
        await n3.keep_slots(("n1", "n2"), primary=primary)
        return (await confirmed(trio, "n3"))["cdc"] > before

    await pg.eventually("the copy advances", advanced)


@pytest.mark.slow
async def test_the_next_agent_finishes_a_promotion_for_the_consumers(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1, n2 = await with_a_consumers_slot(trio)
    await n2.start(label("n2"), NOBODY, publisher(trio, "n1"), True, None)
    await n1.stop(False)
    sent = (await n2.seal(1, NOBODY)).position.lsn + 2 * SEGMENT_SIZE

    def agent_dies(*_: object) -> None:
        raise InterruptedError

    with monkeypatch.context() as patch, pytest.raises(InterruptedError):
        patch.setattr("pgregent.member.server.actions.primary.correct_fork", agent_dies)
        await n2.promote(2, "", sent=sent)
    for _ in range(3):  # The consumer reads on meanwhile, which moves its slot past the fork.
        await n2.checkpoint()
        await trio.write("n2")
        await consume(trio, "n2")
    await n2.apply_names("", False)
    seen = await n2.observe()
    assert seen.position is not None and seen.position.lsn > sent
    assert seen.logical_slots == ("cdc",)
    assert not (n2.config.state_dir / slot_files.PROMOTION_FILE).exists()


@pytest.mark.slow
async def test_a_copy_that_begins_after_the_standbys_wal_is_reported_lost(trio: RealTrio) -> None:
    n1, n2 = await with_a_consumers_slot(trio)
    await follow(trio, "n2", "n1")
    await n2.stop(False)
    for _ in range(3):
        await n1.checkpoint()
        await trio.write("n1")
        await consume(trio, "n1")
    await n2.slots.logical_copies.install(n2.config, publisher(trio, "n1"))
    await n2.start(label("n2"), NOBODY, None, True, None)
    await n1.stop(False)
    await n2.seal(1, NOBODY)
    await n2.promote(2, "")
    assert await confirmed(trio, "n2") == {}
    assert SLOT_LOST in await problems(n2)


@pytest.mark.slow
async def test_such_a_copy_is_dropped_after_an_interrupted_promotion_by_signal(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1, n2 = await with_a_consumers_slot(trio)
    await follow(trio, "n2", "n1")
    async with n1.config.local_session() as writer, n2.config.local_session() as reader:
        holder = await lock(n1, "pg_authid")
        await writer.execute("CHECKPOINT")
        end = await sql.value(writer, "SELECT pg_current_wal_flush_lsn() - '0/0'")

        async def has_lock() -> bool:
            return await sql.value(reader, "SELECT pg_last_wal_replay_lsn() - '0/0'") >= end

        await pg.eventually("it has replayed the lock", has_lock)
        await reader.execute("CHECKPOINT")
    await n2.stop(True)
    await sql.close(holder)
    for _ in range(3):
        await n1.checkpoint()
        await trio.write("n1")
        await consume(trio, "n1")
    await n2.slots.logical_copies.install(n2.config, publisher(trio, "n1"))
    await n2.start(label("n2"), NOBODY, None, True, None)
    await n1.stop(False)
    assert (await n2.observe()).login_error
    await n2.seal(1, NOBODY)

    def end_agent(*_: object) -> None:
        raise RuntimeError

    with monkeypatch.context() as patch, pytest.raises(RuntimeError):
        patch.setattr("pgregent.member.server.actions.primary.correct_fork", end_agent)
        await n2.promote(2, "")
    await n2.apply_names("", checkpoint=False)
    assert await confirmed(trio, "n2") == {}
    assert SLOT_LOST in await problems(n2)


@pytest.mark.slow
async def test_a_standby_reports_that_it_cannot_log_in_at_the_primary(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(manager, "REPORTED_AFTER", 0.2)
    _, n2 = await with_a_consumers_slot(trio)
    await n2.start(label("n2"), NOBODY, publisher(trio, "n1"), True, None)

    async def reports(kinds: set[str], primary: Upstream) -> bool:
        await n2.keep_slots(("n1",), primary=primary)
        return await problems(n2) == kinds

    closed = replace(publisher(trio, "n1"), port=free_port())
    await pg.eventually("it reports", partial(reports, {SLOT_MISSING}, closed))
    await pg.eventually("the report ends", partial(reports, set(), publisher(trio, "n1")))


@pytest.mark.slow
async def test_the_primary_holds_a_slot_for_a_cascading_standby_only_briefly(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logical_install, "HOLD_TIMEOUT", 3600.0)
    _, n2 = await with_a_consumers_slot(trio)
    configure(n2, {"wal_level": "logical", "wal_receiver_status_interval": "1s"})
    await query(trio, "n1", "SELECT pg_create_physical_replication_slot('other', true)")
    # As for a cascading standby, the feedback does not reach a slot of the member's name.
    await n2.start(label("n2"), NOBODY, replace(publisher(trio, "n1"), slot="other"), True, None)
    temporary = "SELECT 1 FROM pg_replication_slots WHERE temporary AND plugin IS NOT NULL"
    assert await query(trio, "n1", temporary)

    async def released() -> bool:
        return not await query(trio, "n1", temporary)

    await pg.eventually("the slot is released", released)


@pytest.mark.postgresql(18)
@pytest.mark.slow
async def test_a_copy_that_postgresql_has_synchronized_is_taken_over(trio: RealTrio) -> None:
    """Earlier releases left the copies to sync_replication_slots."""
    n1, n2 = await with_a_consumers_slot(trio)
    everybody = ("host all all all scram-sha-256", "host replication all all scram-sha-256")
    await n1.reconfigure(config_with(n1.config, pg_hba=everybody))
    await n1.admit()
    native = {"hot_standby_feedback": "on", "sync_replication_slots": "on"}
    n2.config = replace(n2.config, parameters={**n2.config.parameters, **native})
    await follow(trio, "n2", "n1")

    async def synchronized() -> bool:
        await query(trio, "n1", "SELECT pg_current_xact_id(), pg_log_standby_snapshot()")
        await consume(trio, "n1")
        return "cdc" in await confirmed(trio, "n2")

    await pg.eventually("PostgreSQL keeps a copy", synchronized)
    asked: list[str] = []
    replace_hooks(n2, request_restart=asked.append)
    sync_slots(n2, CDC)
    await n2.keep_slots(("n1",))
    assert asked
    await n2.stop(False)
    await follow(trio, "n2", "n1")
    await trio.write("n1")
    await consume(trio, "n1")

    async def advanced() -> bool:
        await n2.keep_slots(("n1",))
        return await confirmed(trio, "n2") == await confirmed(trio, "n1")

    await pg.eventually("the agent advances the copy", advanced)
    assert len(asked) == 1


@pytest.mark.slow
async def test_a_physical_slot_that_is_read_at_a_standby_moves_at_the_primary(
    trio: RealTrio,
) -> None:
    n1, n2, n3 = (member(trio, name) for name in ("n1", "n2", "n3"))
    for server in (n1, n2):
        server.config = config_with(server.config, physical_slots=frozenset({"site"}))
    n3.config = replace(n3.config, parameters={"hot_standby_feedback": "on"})
    await trio.make_primary("n1")
    await n1.keep_slots(("n2",))
    for server in (n2, n3):
        await server.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    await n2.keep_slots(("n1",))
    await n3.start("n3", NOBODY, replace(trio.upstream("n1"), slot="site"), True, None)
    slot = "FROM pg_replication_slots WHERE slot_name = 'site'"

    async def has_xmin() -> bool:
        return await query(trio, "n1", f"SELECT xmin IS NOT NULL {slot}") == [(True,)]

    await pg.eventually("the feedback has arrived", has_xmin)
    await n3.follow("n3", NOBODY, replace(trio.upstream("n2"), slot="site"))
    await query(trio, "n1", "SELECT pg_switch_wal()")
    await trio.write("n1")
    ((end,),) = await query(trio, "n1", "SELECT pg_current_wal_flush_lsn()")

    async def moved() -> bool:
        await n2.keep_slots(("n1",))
        state = await query(
            trio, "n1", f"SELECT restart_lsn >= '{end}' AS moved, xmin IS NULL {slot}"
        )
        return state == [(True, True)]

    await pg.eventually("the primary's slot holds neither WAL nor rows", moved)


@pytest.mark.postgresql(18)
async def test_an_invalidated_copy_of_a_physical_slot_is_recreated(trio: RealTrio) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    for server in (n1, n2):
        server.config = config_with(server.config, physical_slots=frozenset({"barman"}))
    n2.config = replace(n2.config, parameters={"idle_replication_slot_timeout": "1s"})
    await trio.make_primary("n1")
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    await n2.keep_slots(("n1",))
    await query(trio, "n2", "SELECT pg_create_physical_replication_slot('mine', true)")
    lost = "SELECT slot_name FROM pg_replication_slots WHERE wal_status = 'lost'"
    lost += " AND slot_name IN ('barman', 'mine') ORDER BY 1"

    async def invalidated() -> bool:
        for name in ("n1", "n2"):
            await query(trio, name, "CHECKPOINT")
        return await query(trio, "n2", lost) == [("barman",), ("mine",)]

    await pg.eventually("PostgreSQL invalidates the copy", invalidated)
    await n2.keep_slots(("n1",))
    assert await query(trio, "n2", lost) == [("mine",)], "a user has to learn of the loss"
    assert await query(trio, "n2", "SELECT 1 FROM pg_replication_slots WHERE slot_name = 'barman'")


@pytest.mark.slow
async def test_an_invalidated_slot_is_not_replaced_silently(trio: RealTrio) -> None:
    n1, n2 = await with_a_consumers_slot(trio)
    for server in (n1, n2):
        sync_slots(server, CDC)
    await follow(trio, "n2", "n1")
    await query(trio, "n1", "ALTER SYSTEM SET max_slot_wal_keep_size = 32")
    await query(trio, "n1", "ALTER SYSTEM SET wal_keep_size = 0")
    await query(trio, "n1", "SELECT pg_reload_conf()")

    async def invalidated() -> bool:
        await query(trio, "n1", "SELECT pg_logical_emit_message(false, 'x', 'x'), pg_switch_wal()")
        await query(trio, "n1", "CHECKPOINT")
        await n1.keep_slots(("n2",))
        return SLOT_LOST in await problems(n1)

    await pg.eventually("PostgreSQL invalidates the slot", invalidated)
    await n2.keep_slots(("n1",))
    await n1.stop(False)
    await n2.seal(1, NOBODY)
    await n2.promote(2, "")
    assert SLOT_LOST in await problems(n2)


@pytest.mark.postgresql(18)
@pytest.mark.slow
async def test_a_users_slot_on_a_standby_is_not_taken_for_a_copy(trio: RealTrio) -> None:
    _, n2 = await with_a_consumers_slot(trio)
    await n2.start(label("n2"), NOBODY, publisher(trio, "n1"), True, None)
    create = "SELECT pg_create_logical_replication_slot('mine', 'pgoutput')"
    creating = asyncio.create_task(query(trio, "n2", create))

    async def created() -> bool:
        await query(trio, "n1", "SELECT pg_log_standby_snapshot()")
        await trio.write("n1")
        return creating.done()

    await pg.eventually("the standby has created a slot", created)
    before = (await confirmed(trio, "n2"))["mine"]
    await query(trio, "n1", create)
    await trio.write("n1")
    for _ in range(2):
        await n2.keep_slots(("n1",))
    assert (await confirmed(trio, "n2"))["mine"] == before
    assert (await n2.observe()).logical_slots == ("cdc",)
    assert await problems(n2) == {SLOT_MISSING}


@pytest.mark.slow
async def test_a_nostream_standby_holds_no_slot_but_knows_what_it_lacks(trio: RealTrio) -> None:
    _, n2 = await with_a_consumers_slot(trio)
    n2.config = replace(n2.config, nostream=True)
    await n2.start(label("n2"), NOBODY, publisher(trio, "n1"), True, None)
    await n2.keep_slots(("n1",), primary=publisher(trio, "n1"))
    seen = await n2.observe()
    assert (seen.logical_slots, seen.lacks_slots, seen.problems) == ((), True, ())

    async def released() -> bool:
        return (
            await query(
                trio,
                "n1",
                "SELECT 1 FROM pg_replication_slots WHERE temporary AND plugin IS NOT NULL",
            )
            == []
        )

    await pg.eventually("the clone's slot is gone", released)
