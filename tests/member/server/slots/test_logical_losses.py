"""Tests on real servers that a lost logical slot waits for the operator, and that agents destroy
none."""

import asyncio
import logging

import pytest

from pgregent.core.errors import Unavailable
from pgregent.core.types.problem_kinds import SLOT_LOST, WORK_FAILING
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.saved import slot_files
from pgregent.member.server.slots import logical
from tests.member.server.slots import logical_rig as rig
from tests.member.server.slots.logical_rig import problems, run, slots
from tests.member.server.storage.clone_helpers import NOBODY, follow, member
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.trio import RealTrio, label

pytestmark = pytest.mark.postgresql(18)

_COMMENT = "SELECT shobj_description('pg_database_owner'::regrole, 'pg_authid')"


async def with_listed_slot(trio: RealTrio) -> LocalServer:
    n1 = await rig.primary(trio)
    for name in trio.servers:
        rig.list_slots(member(trio, name), "cdc")
    await n1.keep_slots(("n2",))
    assert "cdc" in await slots(n1)
    return n1


async def lose_slot(n1: LocalServer) -> None:
    """Drop the slot, and clear the reports, after which only lasting problems remain."""
    await rig.drop(n1, "cdc")
    await n1.keep_slots(("n2",))
    rig.clear_incidents(n1)


async def waits_for_operator(server: LocalServer) -> bool:
    await server.keep_slots(("n2",))
    return await slots(server) == {} and SLOT_LOST in await problems(server)


async def test_a_lost_slot_is_reported_until_the_operator_creates_it(trio: RealTrio) -> None:
    n1 = await with_listed_slot(trio)
    await lose_slot(n1)
    rig.restart_agent(n1)
    assert await waits_for_operator(n1) and await problems(n1) == [SLOT_LOST]
    await rig.create(n1, "cdc")
    await n1.keep_slots(("n2",))
    assert await problems(n1) == []
    await lose_slot(n1)  # This is a new incident.


async def test_a_lost_slot_that_is_listed_anew_is_created(trio: RealTrio) -> None:
    n1 = await with_listed_slot(trio)
    await lose_slot(n1)
    rig.list_slots(n1)
    await n1.keep_slots(("n2",))
    assert await problems(n1) == [] and await run(n1, _COMMENT) == [(None,)]
    rig.list_slots(n1, "cdc")
    await n1.keep_slots(("n2",))
    assert "cdc" in await slots(n1) and await problems(n1) == []


@pytest.mark.postgresql(14, 19)
async def test_a_member_that_never_knew_a_lost_slot_does_not_create_it(trio: RealTrio) -> None:
    n1 = await with_listed_slot(trio)
    await lose_slot(n1)
    n2 = await rig.add_standby(trio, "n2")
    await n2.keep_slots(("n1",))
    assert not (await n2.observe()).lacks_slots  # Nothing prevents a switchover.
    await rig.fail_over(n1, n2)
    rig.clear_incidents(n2)
    assert await waits_for_operator(n2)


async def test_a_loss_outlasts_the_comment_that_an_upgrade_omits(trio: RealTrio) -> None:
    n1 = await with_listed_slot(trio)
    await lose_slot(n1)
    await run(n1, "COMMENT ON ROLE pg_database_owner IS 'It''s 100% mine.'")
    assert await waits_for_operator(n1)
    (n1.config.state_dir / slot_files.TRACKED_FILE).unlink()  # As on a new host.
    assert await waits_for_operator(n1)
    rig.list_slots(n1)
    await n1.keep_slots(("n2",))
    assert await run(n1, _COMMENT) == [("It's 100% mine.",)]


async def test_a_slot_that_could_not_be_created_yet_is_not_lost(trio: RealTrio) -> None:
    n1, n2 = await rig.primary(trio), member(trio, "n2")
    for server in (n1, n2):
        rig.list_slots(server, "cdc", database="shop")
    await n1.keep_slots(("n2",))
    await rig.add_standby(trio, "n2")
    await rig.fail_over(n1, n2)
    await run(n2, "CREATE DATABASE shop")
    await n2.keep_slots(())
    assert "cdc" in await slots(n2) and await problems(n2) == []


async def test_a_slot_whose_creation_was_cancelled_is_not_lost(trio: RealTrio) -> None:
    n1 = await rig.primary(trio)
    rig.list_slots(n1, "cdc")
    async with n1.config.local_session() as writer:
        await writer.execute("BEGIN; INSERT INTO public.t VALUES (1)")
        creating = asyncio.create_task(rig.create(n1, "cdc"))
        await pg.eventually("the creation waits", lambda: slots(n1))
        await n1.keep_slots(())
        await run(n1, "SELECT pg_cancel_backend(active_pid) FROM pg_replication_slots")
        await asyncio.gather(creating, return_exceptions=True)
    await n1.keep_slots(())
    assert "cdc" in await slots(n1) and await problems(n1) == []


async def test_a_new_primary_without_standbys_can_record_its_slots(trio: RealTrio) -> None:
    n1 = await rig.primary(trio)
    await n1.apply_names(NOBODY, False)
    rig.list_slots(n1, "cdc")
    await n1.keep_slots(())
    assert "cdc" in (await run(n1, _COMMENT))[0][0]


async def test_a_slot_that_is_no_longer_listed_keeps_its_changes(trio: RealTrio) -> None:
    n1 = await with_listed_slot(trio)
    n2 = await rig.add_standby(trio, "n2")
    await run(n1, "INSERT INTO public.t VALUES (1), (2)")
    await rig.replayed(n2, n1)
    for server, other in ((n1, "n2"), (n2, "n1")):
        slot_files.add_created(server.config, ["cdc"])  # Release 0.6 did that.
        rig.list_slots(server)
        await server.keep_slots((other,))
        assert slot_files.read_created(server.config) == set()
    await rig.fail_over(n1, n2)
    assert await rig.read_inserts(n2, "cdc") == 2 and await problems(n2) == []


async def test_a_failover_without_an_unlisted_slot_is_reported(trio: RealTrio) -> None:
    n1 = await rig.primary(trio)
    await n1.keep_slots(("n2",))
    n2 = await rig.add_standby(trio, "n2")
    await rig.create(n1, "cdc")
    await n2.keep_slots(("n1",))
    await rig.fail_over(n1, n2)
    assert await slots(n2) == {} and await problems(n2) == [SLOT_LOST]


async def test_a_failed_preparation_for_the_consumers_is_reported(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1 = await with_listed_slot(trio)
    n2 = await rig.add_standby(trio, "n2")

    async def fail(*_: object) -> int:
        raise Unavailable("postgres", "the query timed out")

    monkeypatch.setattr(logical.slot_queries, "skip_wal", fail)
    await rig.fail_over(n1, n2)
    assert await problems(n2) == [SLOT_LOST]


async def test_a_standby_does_not_take_the_primarys_part(trio: RealTrio) -> None:
    n1 = await with_listed_slot(trio)
    n2 = member(trio, "n2")
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    await rig.drop(n2, "cdc")
    await n2.slots.logical.maintain(n2.config)  # As while it is sealed.
    assert SLOT_LOST not in await problems(n2) and (await n2.observe()).lacks_slots
    assert "cdc" in await slots(n1)


async def test_the_next_primary_needs_no_ignored_or_table_sync_slot(trio: RealTrio) -> None:
    n1 = await rig.primary(trio)
    n1.config = config_with(n1.config, ignore_entries=({"name": "mine"},))
    await rig.create(n1, "mine", "pg_1_sync_2_3")
    assert (await n1.observe()).logical_slots == ("mine",)
    await n1.keep_slots(())
    assert (await n1.observe()).logical_slots == ()
    for name in ("mine", "pg_1_sync_2_3"):
        await rig.drop(n1, name)
    await n1.keep_slots(())
    n1.config = config_with(n1.config, ignore_entries=())
    await rig.create(n1, "mine")
    assert (await n1.observe()).logical_slots == ("mine",)


async def test_a_primary_commits_nothing_while_its_slots_stay_the_same(trio: RealTrio) -> None:
    n1 = await with_listed_slot(trio)
    version = "SELECT xmin::text FROM pg_shdescription WHERE description LIKE '%cdc'"
    (before,) = await run(n1, version)
    await n1.keep_slots(("n2",))
    assert await run(n1, version) == [before]


async def test_a_slot_that_waits_for_a_transaction_does_not_hold_up_the_members_slots(
    trio: RealTrio,
) -> None:
    n1 = await rig.primary(trio)
    rig.list_slots(n1, "cdc")
    async with n1.config.local_session() as writer:
        await writer.execute("BEGIN; INSERT INTO public.t VALUES (1)")
        creating = asyncio.create_task(n1.keep_slots(()))
        await pg.eventually("the creation waits", lambda: slots(n1))
        await n1.keep_slots(("n2",))
        assert n1.slots.kept.of_members == ("n2",) and not creating.done()
    await creating
    assert (await slots(n1))["cdc"].confirmed_lsn


async def test_a_listed_slot_waits_quietly_for_the_restart_that_wal_level_needs(
    trio: RealTrio, caplog: pytest.LogCaptureFixture
) -> None:
    n1 = await rig.primary(trio, wal_level="replica")
    rig.list_slots(n1, "cdc")
    caplog.clear()
    with caplog.at_level(logging.WARNING):
        await n1.keep_slots(())
    assert not caplog.records and await slots(n1) == {} and await problems(n1) == []
    await n1.stop(False)
    await n1.start(label("n1"), "", None, False, None)
    await n1.keep_slots(())
    assert "cdc" in await slots(n1)


async def test_the_note_of_a_promotion_that_did_not_happen_costs_no_slot(trio: RealTrio) -> None:
    n1 = await with_listed_slot(trio)
    slot_files.save_promotion(
        n1.config, slot_files.Promotion(timeline=2, sent=0, unusable=("cdc",))
    )
    await n1.apply_names("", False)
    assert "cdc" in await slots(n1) and await problems(n1) == []
    assert slot_files.read_promotion(n1.config) is None


async def test_a_listed_slot_that_cannot_be_created_is_reported(trio: RealTrio) -> None:
    n1 = await rig.primary(trio)
    rig.list_slots(n1, "cdc", database="shop")
    await n1.keep_slots(("n2",))
    assert await problems(n1) == [WORK_FAILING]
    await run(n1, "CREATE DATABASE shop")
    await n1.keep_slots(("n2",))
    assert await problems(n1) == [] and "cdc" in await slots(n1)
