"""Tests on real servers when and how a standby gets its copies of logical slots."""

import asyncio
import math
from dataclasses import replace

import pytest

from pgregent.core.backoff import Backoff
from pgregent.core.errors import Unavailable
from pgregent.core.types.problem_kinds import SLOT_MISSING
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.saved import slot_files
from pgregent.member.server.slots import logical, logical_copies, logical_install
from pgregent.postgres.connections import sql
from pgregent.postgres.datadir import slot_state
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries import status as status_queries
from tests.member.server.slots import logical_rig as rig
from tests.member.server.slots.logical_rig import problems, run, slots
from tests.member.server.storage.clone_helpers import NOBODY, configure, member
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.postgresql.trio import RealTrio, label
from tests.rigs.waiting import LIMIT_S

_PINS = "SELECT catalog_xmin::text FROM pg_replication_slots WHERE slot_name ^@ 'pgregent_copy_'"
_SWITCH = "SELECT pg_logical_emit_message(false, 'x', 'x'), pg_switch_wal()"
_CHECKPOINT = "SELECT checkpoint_lsn FROM pg_control_checkpoint()"


async def pair(trio: RealTrio, **parameters: str) -> tuple[LocalServer, LocalServer]:
    n1 = await rig.primary(trio, **parameters)
    await n1.keep_slots(("n2",))
    return n1, await rig.add_standby(trio, "n2")


async def sync(standby: LocalServer, times: int = 1) -> None:
    for _ in range(times):
        await standby.keep_slots(("n1",))


async def move_on(server: LocalServer, name: str) -> None:
    """Let the slot's consumer read, so that its restart_lsn and catalog_xmin advance."""
    for _ in range(3):
        await run(server, "INSERT INTO public.t VALUES (0)", "CHECKPOINT")
        await rig.read_inserts(server, name)


@pytest.mark.postgresql(14, 19)
@pytest.mark.parametrize("free", [0, 1])
async def test_one_restart_copies_all_slots_however_few_are_free(trio: RealTrio, free: int) -> None:
    n1 = await rig.primary(trio)
    await n1.keep_slots(("n2", "n3"))
    n2, n3 = await rig.add_standby(trio, "n2"), await rig.add_standby(trio, "n3")
    for standby, other in ((n2, "n3"), (n3, "n2")):
        await standby.keep_slots(("n1", other))
    names = {f"cdc{number}" for number in range(8 - free)}
    await rig.create(n1, *names)
    await run(n1, "INSERT INTO public.t VALUES (1), (2)")
    asked = rig.restart_requests(n2)
    await sync(n2, 3)
    assert len(asked) == 1
    for name in ("n2", "n3"):
        await rig.start_standby(trio, name)
    for standby in (n2, n3):
        seen = await standby.observe()
        assert set(seen.logical_slots) == names and not seen.lacks_slots
    await n1.stop(False)
    await n2.seal(2, NOBODY)
    await n2.promote(2, "", ("n1", "n3"))  # It may have no free slot for these.
    await n2.keep_slots(("n1", "n3"))
    await rig.start_standby(trio, "n3", "n2")
    assert [await rig.read_inserts(n2, name) for name in names] == [2] * len(names)


@pytest.mark.parametrize("free", [0, 1])
async def test_a_clone_and_a_rewind_bring_all_slots(trio: RealTrio, free: int) -> None:
    n1 = await rig.primary(trio, max_replication_slots=str(4 + free))
    await n1.keep_slots(("n2",))
    await rig.create(n1, "a", "b", "c")
    n2 = await rig.add_standby(trio, "n2")
    assert (await slots(n2)).keys() == {"a", "b", "c"}
    await n2.seal(2, NOBODY)
    await run(n1, "INSERT INTO public.t VALUES (1)")
    await n1.stop(False)
    await n2.promote(2, "", ("n1",))
    await n2.apply_names("", True)
    await n1.rewind(trio.upstream("n2"))
    assert slot_state.logical_slot_names(n1.config.data_dir) == set()
    await rig.start_standby(trio, "n1", "n2")
    assert (await slots(n1)).keys() == {"a", "b", "c"}


async def test_a_standby_does_not_restart_for_a_copy_that_cannot_fit(trio: RealTrio) -> None:
    n1, n2 = await pair(trio)
    await n1.keep_slots(("n2", "n3"))
    await n2.keep_slots(("n1", "n3"))
    await run(n2, "SELECT pg_create_physical_replication_slot('pgregent_for_n4', true)")
    await run(n2, "SELECT pg_create_physical_replication_slot('pgregent_for_n5', true)")
    await rig.create(n1, "a", "b", "c")
    configure(n2, {"max_replication_slots": "4"})
    await rig.start_standby(trio, "n2")
    assert len(await slots(n2)) == 2  # As the primary, it would need two slots for the members.
    asked = rig.restart_requests(n2)
    await sync(n2, 2)
    assert not asked and "max_replication_slots" in await rig.report(n2)
    configure(n2, {"max_replication_slots": "5"})
    await sync(n2)
    assert asked and "max_replication_slots" not in await rig.report(n2)
    await rig.start_standby(trio, "n2")
    assert len(await slots(n2)) == 3


async def test_one_standby_at_a_time_restarts_and_not_for_a_fleeting_slot(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logical_copies, "RESTART_PAUSES", Backoff(first=3600.0, limit=3600.0))
    n1 = await rig.primary(trio)
    await n1.keep_slots(("n2", "n3"))
    n2, n3 = await rig.add_standby(trio, "n2"), await rig.add_standby(trio, "n3")
    second, third = rig.restart_requests(n2), rig.restart_requests(n3)
    await rig.create(n1, "cdc")
    for standby in (n2, n3):
        await sync(standby)
    assert not second and await problems(n2) == [SLOT_MISSING]
    for standby in (n2, n3):
        await sync(standby)
    assert second and not third
    await rig.start_standby(trio, "n2")
    await sync(n2)

    async def has_asked() -> bool:
        await sync(n3)
        return bool(third)

    await pg.eventually("it is n3's turn", has_asked)
    assert len(second) == 1 and await problems(n2) == []

    await rig.drop(n2, "cdc")  # The earlier restart has succeeded, so the next needs no pause.
    await n3.slots.logical_copies.close()

    async def has_asked_again() -> bool:
        await sync(n2)
        return len(second) == 2

    await pg.eventually("n2 asks again", has_asked_again)


async def test_a_restart_that_has_not_helped_is_repeated_after_a_pause(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logical_copies, "RESTART_PAUSES", Backoff(first=0.1, limit=0.1))
    n1, n2 = await pair(trio)
    asked = rig.restart_requests(n2)
    await rig.create(n1, "cdc")

    async def has_asked_twice() -> bool:
        await sync(n2)
        return len(asked) > 1

    await pg.eventually("it asks again", has_asked_twice)


async def test_one_pin_holds_the_oldest_catalog_rows_until_the_feedback_does(
    trio: RealTrio,
) -> None:
    n1, n2 = await pair(trio, wal_receiver_status_interval="100s")
    await rig.create(n1, "a", "b", "c")
    for name in ("a", "c"):
        await move_on(n1, name)
    oldest = await run(
        n1, "SELECT catalog_xmin::text FROM pg_replication_slots WHERE slot_name='b'"
    )
    await n2.stop(False)
    await n2.slots.logical_copies.install(n2.config, rig.publisher(trio, "n1"))
    await move_on(n1, "b")
    await n2.start(label("n2"), NOBODY, None, True, None)
    assert await run(n1, _PINS) == oldest
    await n2.follow(label("n2"), NOBODY, trio.upstream("n1"))

    async def is_released() -> bool:
        return not await run(n1, _PINS)

    await pg.eventually("the pin is released", is_released)
    of_standby = "SELECT catalog_xmin::text FROM pg_replication_slots WHERE slot_name = 'n2'"
    assert await run(n1, of_standby) == oldest
    async with n1.config.local_session() as conn:  # Feedback for other copies would not do.
        assert not await slot_queries.has_catalog_xmin(conn, "n2", str(int(oldest[0][0]) - 1))


async def test_a_stopping_agent_releases_the_pin(trio: RealTrio) -> None:
    n1, n2 = await pair(trio)
    await n2.stop(False)
    for name in ("a", "b"):
        await rig.create(n1, name)
        await n2.slots.logical_copies.install(n2.config, rig.publisher(trio, "n1"))
    assert await run(n1, _PINS)
    await n2.slots.logical_copies.close()

    async def is_released() -> bool:
        return not await run(n1, _PINS)

    await pg.eventually("the pins are released", is_released)


async def test_a_copy_has_the_transaction_that_was_running_at_its_start(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The slot also advances, and loses its snapshot, while the standby reads it."""
    n1, n2 = await pair(trio, max_replication_slots="2")
    await rig.create(n1, "cdc")
    await move_on(n1, "cdc")
    read_snapshot = slot_queries.read_snapshot
    async with n1.config.local_session() as first, n1.config.local_session() as second:

        async def advance_and_read(conn: sql.Connection, lsn: int) -> bytes | None:
            monkeypatch.setattr(slot_queries, "read_snapshot", read_snapshot)
            await first.execute("BEGIN; INSERT INTO public.t VALUES (1)")
            await move_on(n1, "cdc")
            await second.execute("BEGIN; INSERT INTO public.t VALUES (2)")
            await first.execute("COMMIT")
            await move_on(n1, "cdc")
            await run(n1, "CHECKPOINT")
            assert await read_snapshot(conn, lsn) is None
            return None

        monkeypatch.setattr(slot_queries, "read_snapshot", advance_and_read)
        await rig.start_standby(trio, "n2")
        assert (await slots(n2))["cdc"].restart_lsn == (await slots(n1))["cdc"].restart_lsn
        await second.execute("COMMIT")
    await rig.replayed(n2, n1)
    await sync(n2)
    await rig.fail_over(n1, n2)
    assert await rig.read_inserts(n2, "cdc") == 1


async def test_a_slot_that_needs_too_much_old_wal_waits_for_its_consumer(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1 = await rig.primary(trio)
    await rig.create(n1, "old")
    await run(n1, "INSERT INTO public.t VALUES (1)", _SWITCH, _SWITCH)
    await rig.create(n1, "new")
    await n1.keep_slots(("n2",))
    monkeypatch.setattr(logical_install, "MAX_FETCHED_BYTES", SEGMENT_SIZE)
    n2 = await rig.add_standby(trio, "n2")
    asked = rig.restart_requests(n2)
    await sync(n2)
    assert (await slots(n2)).keys() == {"new"} and not asked
    assert "catch up" in await rig.report(n2)
    monkeypatch.setattr(logical_install, "MAX_FETCHED_BYTES", 2 * SEGMENT_SIZE)
    await rig.start_standby(trio, "n2")
    await rig.fail_over(n1, n2)
    assert await rig.read_inserts(n2, "old") == 1


async def test_a_slot_whose_wal_is_gone_is_not_copied(trio: RealTrio) -> None:
    n1 = await rig.primary(trio)
    await rig.create(n1, "cdc")
    ((first,),) = await run(n1, "SELECT pg_walfile_name(restart_lsn) FROM pg_replication_slots")
    await run(n1, _SWITCH, _SWITCH)
    await n1.keep_slots(("n2",))
    await member(trio, "n2").clone(trio.upstream("n1"))
    (n1.config.data_dir / "pg_wal" / first).unlink()
    await rig.start_standby(trio, "n2")
    assert await slots(member(trio, "n2")) == {}


@pytest.mark.parametrize("fault", ["other plugin", "no WAL", "damaged WAL"])
async def test_an_unusable_copy_is_dropped_and_requested_again(trio: RealTrio, fault: str) -> None:
    n1 = await rig.primary(trio)
    await rig.create(n1, "cdc")
    ((first,),) = await run(n1, "SELECT pg_walfile_name(restart_lsn) FROM pg_replication_slots")
    await run(n1, _SWITCH)
    await n1.keep_slots(("n2",))
    n2 = await rig.add_standby(trio, "n2")
    asked = rig.restart_requests(n2)
    await sync(n2)
    assert "cdc" in await slots(n2) and not asked
    if fault == "other plugin":
        await rig.drop(n1, "cdc")
        await run(n1, "SELECT pg_create_logical_replication_slot('cdc', 'test_decoding')")
    elif fault == "no WAL":
        (n2.config.data_dir / "pg_wal" / first).unlink()
    else:
        (n2.config.data_dir / "pg_wal" / first).write_bytes(bytes(SEGMENT_SIZE))
        await rig.read_inserts(n1, "cdc")
    last = await run(n1, _CHECKPOINT)
    await sync(n2)
    assert await slots(n2) == {} and asked
    assert await run(n1, _CHECKPOINT) == last, "the primary is spared a checkpoint"


async def test_a_copy_advances_in_steps_as_far_as_the_standby_has_replayed(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logical_copies, "ADVANCE_STEP", 5000)
    n1, n2 = await pair(trio)
    await rig.create(n1, "cdc")
    await rig.start_standby(trio, "n2")
    await run(n1, "INSERT INTO public.t SELECT generate_series(1, 300)")
    await rig.read_inserts(n1, "cdc")
    await run(n1, "INSERT INTO public.t VALUES (1)")
    await rig.replayed(n2, n1)
    await sync(n2)
    await rig.fail_over(n1, n2)
    assert await rig.read_inserts(n2, "cdc") == 1


async def test_a_promoted_standby_keeps_its_slots_whatever_the_old_primary_does(
    trio: RealTrio,
) -> None:
    n1, n2 = await pair(trio)
    await rig.create(n1, "cdc")
    await rig.start_standby(trio, "n2")
    await n2.seal(2, NOBODY)
    await n2.promote(2, "")
    await rig.drop(n1, "cdc")
    with pytest.raises(Unavailable):
        await n2.slots.logical_copies.sync(n2.config, rig.publisher(trio, "n1"))
    assert (await n2.observe()).logical_slots == ("cdc",)


async def test_a_copy_counts_only_once_the_standby_has_its_wal(trio: RealTrio) -> None:
    n1, n2 = await pair(trio)
    await rig.create(n1, "cdc")
    await rig.start_standby(trio, "n2")
    saved = slot_state.usable_logical_slots(n2.config.data_dir)["cdc"]
    status = n2.slots.logical_copies.status
    assert status(n2.config, saved) == status(n2.config, 0) == (("cdc",), False, ())
    assert status(n2.config, saved - 1)[:2] == ((), True)


@pytest.mark.postgresql(18)
async def test_a_standby_leaves_alone_what_is_not_its_copy_or_is_in_use(trio: RealTrio) -> None:
    n1, n2 = await pair(trio)
    await rig.create(n1, "cdc", "mine")
    await rig.start_standby(trio, "n2")
    slot_files.save_tracked(n2.config, slot_files.Tracked(names=frozenset({"cdc"})))
    await rig.drop(n1, "mine")
    before = await slots(n2)
    await move_on(n1, "cdc")
    await rig.replayed(n2, n1)
    role = n2.config.superuser.for_replication("database")
    async with sql.session(n2.config.local, role, timeout=5.0) as conn:
        options = b"(proto_version '1', publication_names 'p')"
        conn.pgconn.send_query(b"START_REPLICATION SLOT cdc LOGICAL 0/0 " + options)
        in_use = "SELECT 1 FROM pg_replication_slots WHERE active"
        await pg.eventually("a consumer reads the copy", lambda: run(n2, in_use))
        assert not await n2.slots.logical_copies.sync(n2.config, rig.publisher(trio, "n1"))
        assert (await slots(n2)).keys() == {"cdc", "mine"}
        assert (await slots(n2))["cdc"].confirmed_lsn == before["cdc"].confirmed_lsn


async def test_a_new_standby_lacks_the_listed_slots_until_it_has_asked(trio: RealTrio) -> None:
    n1, n2 = await pair(trio)
    rig.list_slots(n2, "cdc")
    await n1.stop(False)
    await n2.stop(False)
    await n2.start(label("n2"), NOBODY, trio.upstream("n1"), True, None)
    assert (await n2.observe()).lacks_slots


async def test_a_standby_that_restarts_while_the_primary_is_down_can_take_over(
    trio: RealTrio,
) -> None:
    n1, n2 = await pair(trio)
    await rig.create(n1, "cdc")
    await run(n1, "INSERT INTO public.t VALUES (1)")
    await rig.start_standby(trio, "n2")
    await n1.stop(False)
    await n2.stop(False)
    await n2.start(label("n2"), NOBODY, rig.publisher(trio, "n1"), True, None)
    seen = await n2.observe()
    assert seen.logical_slots == ("cdc",) and not seen.lacks_slots
    await rig.fail_over(n1, n2)
    assert await rig.read_inserts(n2, "cdc") == 1


async def test_the_copies_of_members_slots_on_a_new_primary_take_no_room(trio: RealTrio) -> None:
    n1, n2 = await pair(trio)
    for name in ("pgregent_for_n2", "pgregent_for_n3"):
        await run(n1, f"SELECT pg_create_physical_replication_slot('{name}', true)")
    await rig.create(n1, "cdc")
    configure(n2, {"max_replication_slots": "2"})
    await rig.start_standby(trio, "n2")
    assert (await slots(n2)).keys() == {"cdc"}


async def test_the_pin_stays_while_the_feedback_passes_through_a_cascade(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1, n2 = await pair(trio, wal_receiver_status_interval="100s")
    await run(n1, "SELECT pg_create_physical_replication_slot('relay', true)")
    await rig.create(n1, "cdc")
    answers: list[bool] = []
    has_catalog_xmin = slot_queries.has_catalog_xmin

    async def look(conn: sql.Connection, name: str, xmin: str | None) -> bool:
        answers.append(await has_catalog_xmin(conn, name, xmin))
        return answers[-1]

    async def has_waited_or_given_up() -> bool:
        return len(answers) > 2 or not await run(n1, _PINS)

    monkeypatch.setattr(slot_queries, "has_catalog_xmin", look)
    await n2.stop(False)
    relayed = replace(rig.publisher(trio, "n1"), slot="relay")
    await n2.start(label("n2"), NOBODY, relayed, True, None)
    await pg.eventually("the agent looks for the feedback", has_waited_or_given_up)
    assert await run(n1, _PINS)


@pytest.mark.postgresql(19)
async def test_a_slot_is_copied_although_decoding_was_off_just_before_it(trio: RealTrio) -> None:
    """Each start of the standby replays the record that turns decoding off, until a checkpoint."""
    n1, n2 = await pair(trio, wal_level="replica", checkpoint_timeout="1h")
    await rig.create(n1, "earlier")
    await rig.drop(n1, "earlier")

    async def is_off() -> bool:
        return await run(n1, "SHOW effective_wal_level") == [("replica",)]

    await pg.eventually("decoding is off", is_off)
    await rig.create(n1, "cdc")
    await run(n1, "INSERT INTO public.t VALUES (1)")
    rig.list_slots(n2, "cdc")
    asked = rig.restart_requests(n2)
    await sync(n2)
    assert asked
    await rig.start_standby(trio, "n2")
    assert (await slots(n2))["cdc"].lost
    await sync(n2)
    await rig.replayed(n2, n1)
    await rig.start_standby(trio, "n2")
    last = await run(n1, _CHECKPOINT)
    await sync(n2)
    assert await run(n1, _CHECKPOINT) == last, "one checkpoint is enough"
    await rig.fail_over(n1, n2)
    assert await rig.read_inserts(n2, "cdc") == 1


async def with_a_copy_ahead(trio: RealTrio) -> tuple[LocalServer, LocalServer]:
    """n2 is stopped. It has the WAL of its copy `behind`, but not that of `ahead`."""
    n1, n2 = await pair(trio)
    await rig.create(n1, "behind")
    await rig.start_standby(trio, "n2")
    await n2.stop(False)
    await rig.create(n1, "ahead")
    await move_on(n1, "ahead")
    await run(n1, "CHECKPOINT")
    await n2.slots.logical_copies.install(n2.config, rig.publisher(trio, "n1"))
    return n1, n2


async def copies_for_promotion(standby: LocalServer) -> set[str]:
    async with standby.config.local_session() as conn:
        await logical.drop_copies_beyond_wal(conn, standby.config.slots)
    return set(await slots(standby))


async def test_a_promotion_drops_only_the_copy_whose_wal_has_not_arrived(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logical, "COPIES_REPLAY_TIMEOUT", math.inf)
    _, n2 = await with_a_copy_ahead(trio)
    await n2.start(label("n2"), NOBODY, None, True, None)
    seen = await n2.observe()
    assert seen.logical_slots == ("behind",) and seen.lacks_slots
    assert await copies_for_promotion(n2) == {"behind"}


@pytest.mark.parametrize("resumes", [True, False])
async def test_a_promotion_waits_a_while_for_the_replay_that_a_copy_needs(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch, resumes: bool
) -> None:
    monkeypatch.setattr(logical, "COPIES_REPLAY_TIMEOUT", 3600.0 if resumes else 0.0)
    _, n2 = await with_a_copy_ahead(trio)
    configure(n2, {"recovery_min_apply_delay": "1h"})
    await n2.start(label("n2"), NOBODY, trio.upstream("n1"), True, None)

    async def has_received_wal() -> bool:
        return (await n2.observe()).logical_slots == ("ahead", "behind")

    await pg.eventually("both copies count", has_received_wal)
    looks = 0
    is_waiting_for_wal = status_queries.is_waiting_for_wal

    async def resume_after_a_while(conn: sql.Connection) -> bool:
        nonlocal looks
        if (looks := looks + 1) == 3:
            configure(n2, {"recovery_min_apply_delay": "0"})
            await n2.reconfigure(n2.config)
        return await is_waiting_for_wal(conn)

    monkeypatch.setattr(status_queries, "is_waiting_for_wal", resume_after_a_while)
    assert await copies_for_promotion(n2) == ({"ahead", "behind"} if resumes else {"behind"})


async def test_a_promotion_neither_waits_for_an_ignored_slot_nor_drops_it(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logical, "COPIES_REPLAY_TIMEOUT", math.inf)
    _, n2 = await with_a_copy_ahead(trio)
    configure(n2, {"recovery_min_apply_delay": "1h"})
    await n2.start(label("n2"), NOBODY, trio.upstream("n1"), True, None)

    async def has_received_wal() -> bool:
        return "ahead" in (await n2.observe()).logical_slots

    await pg.eventually("the WAL waits for its replay", has_received_wal)
    n2.config = config_with(n2.config, ignore_entries=({"name": "ahead"},))
    async with asyncio.timeout(LIMIT_S):
        assert await copies_for_promotion(n2) == {"ahead", "behind"}
