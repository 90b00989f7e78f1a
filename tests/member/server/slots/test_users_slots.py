"""Tests on real servers which idle physical slots an agent drops."""

from dataclasses import replace

import pytest

from tests.member.server.slots.member_copies_helpers import (
    FOR_N2,
    FOR_N3,
    maintain,
    promote,
    slots,
    three,
    work,
)
from tests.member.server.slots.standby_slots_helpers import query
from tests.member.server.storage.clone_helpers import NOBODY, configure, follow, member
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.trio import RealTrio

pytestmark = pytest.mark.slow

CREATE = "SELECT pg_create_physical_replication_slot('mine', true)"


async def limit_slots(trio: RealTrio, name: str, size: str) -> None:
    server = member(trio, name)
    parameters = {**server.config.parameters, "max_slot_wal_keep_size": size}
    await server.reconfigure(replace(server.config, parameters=parameters))

    async def applies() -> bool:
        return await query(trio, name, "SHOW max_slot_wal_keep_size") == [(size,)]

    await pg.eventually("the limit applies", applies)


async def test_a_users_slot_stays_on_a_primary_while_its_wal_is_limited(trio: RealTrio) -> None:
    n1 = member(trio, "n1")
    n1.config = config_with(n1.config, physical_slots=frozenset({"listed"}))
    await trio.make_primary("n1")
    await query(trio, "n1", CREATE)
    await n1.keep_slots(("n2", "n3"))
    assert (await slots(trio, "n1")).keys() == {"mine", "listed", "n2", "n3"}
    kept = n1.slots.kept
    assert (kept.positions.keys(), kept.of_members) == ({"listed", "n2", "n3"}, ("n2", "n3"))
    assert kept.own == "n1"
    n1.config = config_with(n1.config, physical_slots=frozenset[str]())
    await n1.keep_slots(("n2",))
    assert (await slots(trio, "n1")).keys() == {"mine", "n2"}
    await limit_slots(trio, "n1", "-1")
    n1.config = config_with(n1.config, use_slots=False)
    await n1.keep_slots(("n2",))
    assert await slots(trio, "n1") == {}
    assert n1.slots.kept.own == ""


async def test_a_former_primary_keeps_a_users_slot_but_not_a_removed_members(
    trio: RealTrio,
) -> None:
    n1, _, n3 = await three(trio)
    await query(trio, "n1", CREATE)
    await n3.stop(False)
    await n1.stop(False)
    await promote(trio, "n2", 2, "n1")
    await follow(trio, "n1", "n2")
    await n1.keep_slots(("n2",))
    assert (await slots(trio, "n1")).keys() == {"mine", "n3", FOR_N2}
    n1.config = config_with(n1.config, slot_ttl=0.0)
    await n1.keep_slots(("n2",))
    assert (await slots(trio, "n1")).keys() == {"mine", FOR_N2}
    await limit_slots(trio, "n1", "-1")
    await maintain(trio, "n1")
    assert (await slots(trio, "n1")).keys() == {FOR_N2, FOR_N3}


@pytest.mark.postgresql(14, 18)
async def test_the_limit_also_ends_an_idle_slots_hold_on_vacuum(trio: RealTrio) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    configure(n1, {"wal_keep_size": "0"})
    configure(n2, {"hot_standby_feedback": "on"})
    await trio.make_primary("n1")
    await query(trio, "n1", CREATE)
    await trio.write("n1")
    await n2.clone(trio.upstream("n1"))
    await n2.start("theirs", NOBODY, replace(trio.upstream("n1"), slot="mine"), True, None)

    async def has_xmin() -> bool:
        return (await slots(trio, "n1"))["mine"].has_xmin

    async def pages_after_vacuum() -> object:
        await query(trio, "n1", "VACUUM writes")
        return (await query(trio, "n1", "SELECT pg_relation_size('writes') / 8192"))[0][0]

    await pg.eventually("the feedback has arrived", has_xmin)
    await n2.stop(True)
    await query(trio, "n1", "DELETE FROM writes")
    await maintain(trio, "n1")
    assert await pages_after_vacuum() == 1
    await limit_slots(trio, "n1", "0")
    await work(trio, "n1")
    assert (await slots(trio, "n1"))["mine"].wal_status == "lost"
    assert await pages_after_vacuum() == 0
