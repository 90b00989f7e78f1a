"""Tests on real servers that standbys retain WAL for the other members, within the primary's
limits, so that a change of primary drops none of it."""

from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.core.errors import Refused
from pgregent.core.types.problem_kinds import WORK_FAILING
from pgregent.member.server.server_config import copy_name
from pgregent.member.server.slots import manager
from pgregent.operations.doctor.queries import server_facts
from tests.member.server.slots.member_copies_helpers import (
    FOR_N1,
    FOR_N3,
    maintain,
    promote,
    slots,
    three,
    work,
)
from tests.member.server.slots.standby_slots_helpers import problems, query
from tests.member.server.storage.clone_helpers import NOBODY, follow, member
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.trio import RealTrio

pytestmark = pytest.mark.slow


async def catches_up(trio: RealTrio, name: str, primary: str) -> None:
    await follow(trio, name, primary)
    await work(trio, primary, name)


@pytest.mark.postgresql(14, 18)
@pytest.mark.every_version
async def test_an_absent_member_streams_after_two_switchovers(trio: RealTrio) -> None:
    """Meanwhile its last feedback holds back VACUUM on no successor."""
    _, _, n3 = await three(trio)

    async def has_xmin() -> bool:
        return (await slots(trio, "n1"))["n3"].has_xmin

    await pg.eventually("the feedback has arrived", has_xmin)
    await n3.stop(False)
    await work(trio, "n1", "n2")
    for term, old, new in ((2, "n1", "n2"), (3, "n2", "n1")):
        await member(trio, old).stop(False)
        await promote(trio, new, term, old)
        await follow(trio, old, new)
        await work(trio, new, old)
        here = await slots(trio, old)
        assert here.keys() == {copy_name(new), FOR_N3}, "nobody can stream from a standby"
        assert (await slots(trio, new)).keys() == {old, "n3"}
        assert not any(slot.has_xmin for slot in (*here.values(), (await slots(trio, new))["n3"]))
    await catches_up(trio, "n3", "n1")


@pytest.mark.postgresql(14, 18)
async def test_an_absent_member_streams_from_a_rewound_former_primary(trio: RealTrio) -> None:
    """The first commits of n2 would wait for n3, whose slot the promotion therefore creates."""
    n1, n2, n3 = await three(trio)
    await n3.stop(False)
    await work(trio, "n1", "n2")
    await n2.seal(2, NOBODY)
    await query(trio, "n1", "CREATE TABLE lost ()")
    await n1.stop(True)
    await promote(trio, "n2", 2, "n3")
    await work(trio, "n2")
    await n1.rewind(trio.upstream("n2"))
    await follow(trio, "n1", "n2")
    await work(trio, "n2", "n1")
    await n2.stop(False)
    await promote(trio, "n1", 3)
    await work(trio, "n1")
    await catches_up(trio, "n3", "n1")


async def test_a_former_primary_is_rewound_after_a_further_change(trio: RealTrio) -> None:
    n1, n2, n3 = await three(trio)
    await work(trio, "n1", "n2", "n3")
    for server in (n2, n3):
        await server.seal(2, NOBODY)
    await query(trio, "n1", "CREATE TABLE lost ()")
    await n1.stop(True)
    await promote(trio, "n2", 2, "n3")
    await n3.stop(False)
    await follow(trio, "n3", "n2")
    await work(trio, "n2", "n3")
    assert (await slots(trio, "n2")).keys() == {"n1", "n3"}
    await n2.stop(False)
    await promote(trio, "n3", 3)
    await work(trio, "n3")
    await n1.rewind(trio.upstream("n3"))
    await catches_up(trio, "n1", "n3")


async def test_copies_advance_and_end_with_their_members(trio: RealTrio) -> None:
    _, n2, _ = await three(trio)
    before = await slots(trio, "n2")
    await work(trio, "n1", "n2", "n3")
    after = await slots(trio, "n2")
    assert all(after[name].restart_lsn > before[name].restart_lsn for name in (FOR_N1, FOR_N3))
    assert (await server_facts(n2.config, ["port"])).slots == (), "doctor judges the originals"
    await n2.keep_slots(("n1", "n3"), downstreams=("n3",))
    assert (await slots(trio, "n2")).keys() == {FOR_N1, "n3"}
    await n2.keep_slots(("n1", "n3"))
    assert (await slots(trio, "n2")).keys() == {FOR_N1, FOR_N3}
    n2.config = config_with(n2.config, ignored_slots=frozenset("*"))
    await n2.keep_slots(("n1",))
    assert (await slots(trio, "n2")).keys() == {FOR_N1}
    n2.config = config_with(n2.config, use_slots=False)
    await maintain(trio, "n2")
    assert await slots(trio, "n2") == {}


@pytest.mark.postgresql(14, 18)
async def test_a_copy_retains_no_more_than_max_slot_wal_keep_size(trio: RealTrio) -> None:
    _, _, n3 = await three(trio, max_slot_wal_keep_size="0")
    await n3.stop(False)
    before = (await slots(trio, "n2"))[FOR_N3]
    await work(trio, "n1", "n2")
    after = (await slots(trio, "n2"))[FOR_N3]
    assert after.retains_wal and after.restart_lsn > before.restart_lsn


async def test_copies_that_cannot_advance_are_reported_and_expire(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(manager, "REPORTED_AFTER", 0.2)
    _, n2, _ = await three(trio)

    async def reports(kinds: set[str], primary: Upstream) -> bool:
        await n2.keep_slots(("n1", "n3"), primary=primary)
        return await problems(n2) == kinds

    closed = replace(trio.upstream("n1"), port=free_port())
    await pg.eventually("it reports", partial(reports, {WORK_FAILING}, closed))
    assert (await slots(trio, "n2")).keys() == {FOR_N1, FOR_N3}
    n2.config = config_with(n2.config, slot_ttl=0.0)
    await n2.keep_slots(("n1", "n3"), primary=closed)
    assert await slots(trio, "n2") == {}
    await pg.eventually("the report ends", partial(reports, set(), trio.upstream("n1")))
    await n2.keep_slots(("n1", "n3"), primary=closed)
    assert (await slots(trio, "n2")).keys() == {FOR_N1, FOR_N3}, "copies that advance do not expire"


async def test_copies_make_room_for_other_slots(trio: RealTrio) -> None:
    n1, n2, _ = await three(trio, max_replication_slots="3")
    assert await problems(n2) == set()
    n2.config = config_with(n2.config, ignored_slots=frozenset({"mine"}))
    await query(trio, "n2", "SELECT pg_create_physical_replication_slot('mine')")
    await maintain(trio, "n2")
    assert len(await slots(trio, "n2")) == 2 and await problems(n2) == {WORK_FAILING}
    await n1.stop(False)
    await promote(trio, "n2", 2, "n1", "n3")
    assert (await slots(trio, "n2")).keys() == {"mine", "n1", "n3"}


async def test_a_primary_that_has_no_slot_left_for_a_member_reports_that(trio: RealTrio) -> None:
    n1 = member(trio, "n1")
    await trio.make_primary("n1")
    upkeep = n1.slots._upkeep
    upkeep.plan = replace(upkeep.plan, report_after=0.0)
    with pytest.raises(Refused):
        await n1.keep_slots(tuple(f"n{number}" for number in range(2, 40)))
    assert await problems(n1) == {WORK_FAILING}
    await n1.keep_slots(("n2", "n3"))
    assert await problems(n1) == set()


def test_long_names_have_different_copies() -> None:
    names = {copy_name("n" * 62 + last) for last in "12"}
    assert len(names) == 2 and all(len(name) == 63 for name in names)


async def test_a_quiet_standby_does_not_keep_logging_in_at_the_primary(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = 1000.0
    monkeypatch.setattr(manager, "time", SimpleNamespace(monotonic=lambda: now))
    await three(trio)
    await maintain(trio, "n2")
    before = await slots(trio, "n2")
    await trio.acknowledged("n1", 1)
    await trio.has_all_of("n2", "n1")
    await maintain(trio, "n2")
    assert await slots(trio, "n2") == before

    async def has_advanced() -> bool:
        nonlocal now
        now += manager.QUIET_SYNC_EVERY
        await maintain(trio, "n2")
        return (await slots(trio, "n2"))[FOR_N1].restart_lsn > before[FOR_N1].restart_lsn

    await pg.eventually("the copy advances after the pause", has_advanced)
