"""Tests on real servers that logical consumers wait for the standbys, from PostgreSQL 17 on."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace

import pytest

from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.problem_kinds import CONSUMER_GONE, SLOT_LOST, SLOT_UNPROTECTED
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.saved import slot_files
from pgregent.member.server.slots import logical_consumers, logical_rules
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import slots as slot_queries
from tests.member.server.slots import logical_rig as rig
from tests.member.server.slots.logical_rig import problems, run
from tests.member.server.storage.clone_helpers import configure, member
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.trio import RealTrio, label

pytestmark = pytest.mark.postgresql(18)

_START = b"START_REPLICATION SLOT cdc LOGICAL 0/0 (proto_version '1', publication_names 'p')"


async def with_slot(trio: RealTrio, **parameters: str) -> LocalServer:
    n1 = await rig.primary(trio, wal_sender_timeout="0", **parameters)
    await rig.create(n1, "cdc")
    return n1


async def is_active(server: LocalServer) -> bool:
    return (await rig.slots(server))["cdc"].active


async def has_flag(server: LocalServer) -> bool:
    return (await rig.slots(server))["cdc"].failover


@asynccontextmanager
async def streaming(server: LocalServer, *, clears_flag: bool = False) -> AsyncGenerator[None]:
    """Stream from `cdc` without ever confirming anything or reconnecting."""
    role = server.config.superuser.for_replication("database")
    async with sql.session(server.config.local, role, timeout=5.0) as conn:
        if clears_flag:
            await conn.execute("ALTER_REPLICATION_SLOT cdc (FAILOVER false)")
        conn.pgconn.send_query(_START)
        await pg.eventually("the consumer streams", lambda: is_active(server))
        yield

    async def is_idle() -> bool:
        return not await is_active(server)

    await pg.eventually("the slot is free", is_idle)


async def subscribe(trio: RealTrio, options: str) -> LocalServer:
    """Make n3 a separate server, which subscribes to n1 through a slot that it names `cdc`."""
    n1, n3 = member(trio, "n1"), member(trio, "n3")
    configure(n3, {"wal_retrieve_retry_interval": "10ms"})
    await trio.make_primary("n3")
    role = n1.config.superuser
    password = role.password.replace("\\", "\\\\").replace("'", "\\'")
    source = f"host=127.0.0.1 port={n1.config.port} dbname=postgres user={role.user}"
    await run(
        n3,
        "CREATE TABLE public.t (i int)",
        f"CREATE SUBSCRIPTION cdc CONNECTION $source${source} password='{password}'$source$"
        f" PUBLICATION p WITH ({options})",
    )
    await pg.eventually("the subscriber streams", lambda: is_active(n1))
    return n3


async def has_rows(subscriber: LocalServer, count: int) -> None:
    async def has() -> bool:
        return await run(subscriber, "SELECT count(*) FROM public.t") == [(count,)]

    await pg.eventually(f"the subscriber has {count} rows", has)


@pytest.mark.postgresql(17, 19)
async def test_an_ordinary_subscriber_gets_no_commit_before_the_standby(trio: RealTrio) -> None:
    n1 = await rig.primary(trio)
    await n1.keep_slots(("n2",))
    n2 = await rig.add_standby(trio, "n2")
    await n1.apply_names("", False, standbys=("n2",))
    await run(n1, "INSERT INTO public.t SELECT generate_series(1, 50000)")
    n3 = await subscribe(trio, "copy_data = true")
    await n1.keep_slots(("n2",))  # The subscriber reconnects at once, and may still copy the table.
    assert await has_flag(n1) and await problems(n1) == []
    await has_rows(n3, 50000)

    await n2.stop(False)
    await run(n1, "INSERT INTO public.t VALUES (0)")
    waiting = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'WaitForStandbyConfirmation'"
    await pg.eventually("the walsender waits", lambda: run(n1, waiting))
    await has_rows(n3, 50000)
    await rig.start_standby(trio, "n2")
    await has_rows(n3, 50001)
    await n1.keep_slots(("n2",))
    assert slot_files.read_disconnections(n1.config) == {}


async def test_a_subscriber_that_does_not_return_is_reported_until_it_does(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1 = await rig.primary(trio)
    n3 = await subscribe(trio, "copy_data = false, disable_on_error = true")
    await run(n1, "INSERT INTO public.t VALUES (1)")
    await has_rows(n3, 1)
    for _ in range(2):
        await n1.keep_slots(())
        assert await problems(n1) == []
    monkeypatch.setattr(logical_rules, "RETURN_TIMEOUT", 0.0)
    rig.restart_agent(n1)
    await n1.keep_slots(())
    assert await problems(n1) == [CONSUMER_GONE]

    disabled = "SELECT 1 FROM pg_subscription WHERE NOT subenabled"
    await pg.eventually("the subscription is disabled", lambda: run(n3, disabled))
    await run(n3, "ALTER SUBSCRIPTION cdc ENABLE")
    await pg.eventually("the subscriber streams", lambda: is_active(n1))
    await n1.keep_slots(())
    assert await problems(n1) == [] and await is_active(n1)


async def test_a_consumer_that_keeps_clearing_the_flag_is_left_alone(trio: RealTrio) -> None:
    n1 = await with_slot(trio)
    for _ in range(logical_rules.MAX_DISCONNECTIONS):
        async with streaming(n1, clears_flag=True):
            await n1.keep_slots(())
            assert await has_flag(n1) and not await is_active(n1)
        rig.restart_agent(n1)
    async with streaming(n1, clears_flag=True):
        await n1.keep_slots(())
        assert await is_active(n1) and await problems(n1) == [SLOT_UNPROTECTED]
        assert "disconnections" in await rig.report(n1)
    await n1.keep_slots(())
    assert await has_flag(n1) and await problems(n1) == []

    async with streaming(n1):  # It has been corrected, so a later reset gets a disconnection.
        await n1.keep_slots(())
    async with streaming(n1, clears_flag=True):
        await n1.keep_slots(())
        assert await has_flag(n1)


async def test_the_flag_is_set_although_the_consumer_has_the_last_walsender(trio: RealTrio) -> None:
    n1 = await with_slot(trio, max_wal_senders="1")
    async with streaming(n1):
        await n1.keep_slots(())
        assert await has_flag(n1) and await problems(n1) == []


async def test_a_consumer_that_calls_functions_is_not_interrupted(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1 = await with_slot(trio)
    await run(n1, "INSERT INTO public.t VALUES (1)")
    walsenders = "SELECT 1 FROM pg_stat_replication"

    async def impatiently(conn: sql.Connection, name: str) -> None:
        await sql.fetch(conn, "ALTER_REPLICATION_SLOT cdc (FAILOVER true)", timeout=0.1)

    async def has_no_walsender() -> bool:
        return not await run(n1, walsenders)

    async with n1.config.local_session() as holder:
        await holder.execute("BEGIN; LOCK pg_publication")  # The consumer's call waits for this.
        reading = asyncio.create_task(rig.read_inserts(n1, "cdc"))
        await pg.eventually("the call has the slot", lambda: is_active(n1))
        with monkeypatch.context() as patch:
            patch.setattr(slot_queries, "set_failover", impatiently)
            await n1.keep_slots(())
        assert await problems(n1) == [SLOT_UNPROTECTED]
        await pg.eventually("the agent's walsender is gone", has_no_walsender)
        setting = asyncio.create_task(n1.keep_slots(()))
        await pg.eventually("the agent waits", lambda: run(n1, walsenders))
    await setting
    assert await reading == 1 and await has_flag(n1) and await problems(n1) == []
    assert slot_files.read_disconnections(n1.config) == {}


@pytest.mark.parametrize(
    "change", [{"use_slots": False}, {"ignore_entries": ({"name": "cdc"},)}], ids=str
)
async def test_no_consumer_is_disconnected_in_vain(
    trio: RealTrio, change: dict[str, object]
) -> None:
    n1 = await with_slot(trio)
    n1.config = config_with(n1.config, **change)
    async with streaming(n1):
        await n1.keep_slots(())
        assert await is_active(n1)
        assert await problems(n1) == ([] if n1.config.slots.use_slots else [SLOT_UNPROTECTED])


async def test_consumers_wait_although_only_their_slot_asks_for_logical_wal(trio: RealTrio) -> None:
    n1 = await with_slot(trio)
    await n1.keep_slots(("n2",))
    await n1.stop(False)
    n1.config = replace(n1.config, parameters={})
    await n1.start(label("n1"), "", None, False, None, standbys=("n2",))
    assert await run(n1, "SHOW synchronized_standby_slots") == [("n2",)]


@pytest.mark.parametrize("was_set", [False, True])
async def test_a_failover_reports_a_consumer_only_if_it_did_not_wait(
    trio: RealTrio, was_set: bool
) -> None:
    n1 = await rig.primary(trio)
    await n1.keep_slots(("n2",))
    await rig.create(n1, "cdc")
    n2 = await rig.add_standby(trio, "n2")
    assert await has_flag(n2) and not await has_flag(n1)
    if was_set:
        await n1.keep_slots(("n2",))
        await n2.keep_slots(("n1",))
    await rig.fail_over(n1, n2, sent=1000)
    assert await problems(n2) == ([] if was_set else [SLOT_LOST])


async def test_a_new_consumer_waits_like_the_earlier_ones(trio: RealTrio) -> None:
    n1 = await with_slot(trio)
    await n1.keep_slots(())
    await rig.create(n1, "later")
    await n1.keep_slots(())
    assert (await rig.slots(n1))["later"].failover


async def test_even_the_quickest_consumer_is_disconnected_only_once(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1 = await with_slot(trio)
    disconnect = slot_queries.disconnect_consumer
    command = "SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query ^@ 'ALTER_REPL'"

    async def is_free() -> bool:
        return not await run(n1, command) and not await is_active(n1)

    async with AsyncExitStack() as sessions:

        async def disconnect_and_return(conn: sql.Connection, name: str) -> int:
            monkeypatch.setattr(slot_queries, "disconnect_consumer", disconnect)
            lsn = await disconnect(conn, name)
            await pg.eventually("the slot is free", is_free)
            await sessions.enter_async_context(streaming(n1))
            return lsn

        monkeypatch.setattr(slot_queries, "disconnect_consumer", disconnect_and_return)
        await sessions.enter_async_context(streaming(n1))
        await n1.keep_slots(())
        assert await has_flag(n1) and await is_active(n1)


async def test_a_disconnection_counts_although_its_query_fails(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1 = await with_slot(trio)
    attempts: list[str] = []

    async def fail(conn: sql.Connection, name: str) -> int:
        attempts.append(name)
        raise Unavailable("postgres", "the query timed out")

    monkeypatch.setattr(slot_queries, "disconnect_consumer", fail)
    async with streaming(n1):
        for _ in range(logical_rules.MAX_DISCONNECTIONS + 1):
            await n1.keep_slots(())
            assert await problems(n1) == [SLOT_UNPROTECTED]
    assert len(attempts) == logical_rules.MAX_DISCONNECTIONS


async def test_the_next_primary_needs_the_slot_of_a_table_that_is_catching_up(
    trio: RealTrio,
) -> None:
    name = "pg_1_sync_2_3"
    n1 = await rig.primary(trio, wal_sender_timeout="0")
    await rig.create(n1, name)

    async def needed() -> tuple[str, ...]:
        await n1.keep_slots(())
        return (await n1.observe()).logical_slots

    assert await needed() == ()
    role = n1.config.superuser.for_replication("database")
    async with sql.session(n1.config.local, role, timeout=5.0) as conn:
        conn.pgconn.send_query(_START.replace(b"cdc", name.encode()))
        assert await pg.eventually("the slot is needed", needed) == (name,)


async def test_a_consumer_waits_although_no_slot_is_left_for_a_new_member(trio: RealTrio) -> None:
    n1 = await with_slot(trio, max_replication_slots="2")
    with pytest.raises(Refused):
        await n1.keep_slots(("n2", "n3"))
    assert await has_flag(n1)


async def test_a_consumer_that_returns_during_a_check_gets_no_extra_disconnection(
    trio: RealTrio,
) -> None:
    n1 = await with_slot(trio, max_wal_senders="1")
    last = slot_files.Disconnection(at=0.0, count=logical_rules.MAX_DISCONNECTIONS)
    slot_files.write_disconnections(n1.config, {"cdc": last})
    idle = await rig.slots(n1)
    async with streaming(n1), n1.config.local_session() as conn:
        unprotected, _ = await logical_consumers.make_wait(conn, n1.config, idle, n1._files)
        assert unprotected == {"cdc"} and await is_active(n1)
