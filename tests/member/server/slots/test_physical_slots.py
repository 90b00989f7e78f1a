"""Tests on real servers the physical slots at a promotion, after a rewind, and in rarer set-ups."""

import math
from dataclasses import replace
from types import SimpleNamespace

import pytest

from pgregent.common.ports.postgres import FOLLOWED, Upstream
from pgregent.core.errors import Unavailable
from pgregent.core.types.problem_kinds import WORK_FAILING
from pgregent.member.server.archive.standby_slot import MIN_FREE_SLOTS
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.saved import slot_files
from pgregent.member.server.server_config import UpstreamCluster
from pgregent.member.server.slots import (
    after_rewind,
    manager,
    member_copies,
    physical,
    physical_copies,
)
from pgregent.postgres.queries.archive import ARCHIVE_SLOT
from tests.member.server.slots.member_copies_helpers import (
    FOR_N1,
    FOR_N3,
    maintain,
    slots,
    three,
    work,
)
from tests.member.server.slots.standby_slots_helpers import problems, query
from tests.member.server.storage.clone_helpers import NOBODY, configure, follow, member
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.trio import RealTrio

pytestmark = pytest.mark.slow


def change(*servers: LocalServer, **settings: object) -> None:
    for server in servers:
        server.config = config_with(server.config, **settings)


async def create(trio: RealTrio, name: str, slot: str, *, reserves: bool = True) -> None:
    await query(trio, name, f"SELECT pg_create_physical_replication_slot('{slot}', {reserves})")


async def pair(trio: RealTrio, **settings: object) -> tuple[LocalServer, LocalServer]:
    """n2 streams from n1, and has not maintained its slots yet. n3 is absent."""
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    change(n1, n2, **settings)
    await trio.make_primary("n1")
    await maintain(trio, "n1")
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    return n1, n2


async def test_a_new_primary_gets_the_slots_of_its_standbys_as_far_as_it_can(
    trio: RealTrio,
) -> None:
    n1 = member(trio, "n1")
    configure(n1, {"max_replication_slots": "1"})
    await trio.make_primary("n1")
    session = n1.config.local_session
    await physical.create_after_promotion(session, config_with(n1.config, use_slots=False), ("n2",))
    assert await slots(trio, "n1") == {}
    await physical.create_after_promotion(session, n1.config, ("n2", "n3"))
    assert (await slots(trio, "n1")).keys() == {"n2"}


async def test_a_walsender_is_ended_only_if_its_standby_has_confirmed_nothing_since(
    trio: RealTrio, caplog: pytest.LogCaptureFixture
) -> None:
    n1, _ = await pair(trio)
    walsenders = "SELECT pid, (flush_lsn - '0/0')::int8 AS lsn FROM pg_stat_replication"
    ((pid, _),) = await query(trio, "n1", walsenders)
    assert isinstance(pid, int)
    caplog.clear()
    await n1.end_walsender("n2", pid, 1)
    assert str(pid) not in caplog.text

    async def is_ended() -> bool:
        flushed = dict(await query(trio, "n1", walsenders))
        await n1.end_walsender("n2", pid, flushed.get(pid) or 0)
        return pid not in flushed

    await pg.eventually("the walsender ends", is_ended)
    assert str(pid) in caplog.text


async def test_a_slot_takes_over_the_older_wal_of_its_copy(trio: RealTrio) -> None:
    n1 = member(trio, "n1")
    await trio.make_primary("n1")
    for name in ("pgregent_for_n2", FOR_N3):
        await create(trio, "n1", name)
    await create(trio, "n1", "pgregent_for_n4", reserves=False)
    before = (await slots(trio, "n1"))[FOR_N3].restart_lsn
    await query(trio, "n1", "CHECKPOINT")
    await query(trio, "n1", "SELECT pg_replication_slot_advance('pgregent_for_n2', 'FF/0')")
    async with n1.config.local_session() as conn:
        for name in ("n2", "n3", "n4", "n5"):
            await member_copies.create_slot(conn, name)
    after = {name: slot.restart_lsn for name, slot in (await slots(trio, "n1")).items()}
    assert after.keys() == {"n2", "n3", "n4", "n5"}
    assert before == after["n3"] < after["n2"] == after["n4"] == after["n5"]


async def test_a_released_slot_leaves_its_wal_to_a_copy(trio: RealTrio) -> None:
    n1 = member(trio, "n1")
    configure(n1, {"max_replication_slots": "5"})
    await trio.make_primary("n1")
    for name in ("n2", "n3", FOR_N3):
        await create(trio, "n1", name)
    await create(trio, "n1", "n4", reserves=False)
    await query(trio, "n1", "CHECKPOINT")
    await create(trio, "n1", "pgregent_for_newest")
    before = await slots(trio, "n1")
    async with n1.config.local_session() as conn:
        for name in ("n2", "n3", "n4"):
            await member_copies.replace_by_copy(conn, before[name])
    after = {name: slot.restart_lsn for name, slot in (await slots(trio, "n1")).items()}
    assert after == dict.fromkeys(("pgregent_for_n2", FOR_N3), before["n2"].restart_lsn)


async def test_copies_leave_room_for_the_archives_slot_until_it_exists(trio: RealTrio) -> None:
    n1 = member(trio, "n1")
    configure(n1, {"archive_mode": "on", "archive_command": "true"})
    await trio.make_primary("n1")
    async with n1.config.local_session() as conn:
        await conn.execute("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
        assert await member_copies.reserved_slots(conn) == MIN_FREE_SLOTS
        await create(trio, "n1", ARCHIVE_SLOT)
        assert await member_copies.reserved_slots(conn) == 1


async def test_a_clone_gets_no_copies_that_it_cannot_use(trio: RealTrio) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    await trio.make_primary("n1")
    source = trio.upstream("n1")
    await n2.clone(source)
    await maintain(trio, "n1")
    folder = n2.config.data_dir / "pg_replslot"
    label = n2.config.data_dir / "backup_label"

    async def copies(upstream: Upstream = source, **settings: object) -> list[str]:
        config = config_with(n2.config, **settings)
        await after_rewind.install_copies(config, upstream, n2._files)
        return [path.name for path in folder.iterdir()]

    assert await copies(nostream=True) == []
    assert await copies(replace(source, name=FOLLOWED)) == []
    assert await copies(replace(source, port=free_port())) == []
    assert await copies(parameters={"max_replication_slots": "1"}) == []
    hidden = label.rename(label.with_suffix(".old"))
    assert await copies() == [], "it has been started before"
    hidden.rename(label)
    assert await copies(parameters={"max_replication_slots": "2"}) == [FOR_N3]
    state = (folder / FOR_N3 / "state").read_bytes()
    await query(trio, "n1", "SELECT pg_replication_slot_advance('n3', 'FF/0')")
    await n1.checkpoint()
    assert await copies() == [FOR_N3] and (folder / FOR_N3 / "state").read_bytes() == state


async def test_a_nostream_standby_keeps_no_wal_for_members(trio: RealTrio) -> None:
    configure(member(trio, "n2"), {"max_replication_slots": "2"})
    _, n2 = await pair(trio)
    await maintain(trio, "n2")
    assert await problems(n2) == {WORK_FAILING}
    assert (await slots(trio, "n2")).keys() == {FOR_N3}, "the absent member needs the oldest WAL"
    await create(trio, "n2", "n1")
    change(n2, nostream=True)
    await n2.keep_slots(("n1", "n3"), primary=replace(trio.upstream("n1"), port=free_port()))
    assert (await slots(trio, "n2")).keys() == {FOR_N3}
    assert await problems(n2) == set()
    change(n2, slot_ttl=0.0)
    await maintain(trio, "n2")
    assert await slots(trio, "n2") == {}


async def test_a_standby_copies_only_slots_that_retain_wal_on_the_primary(trio: RealTrio) -> None:
    _, n2 = await pair(trio)
    await query(trio, "n1", "SELECT pg_drop_replication_slot('n3')")
    change(n2, physical_slots=frozenset({"barman"}))
    await maintain(trio, "n2")
    assert (await slots(trio, "n2")).keys() == {FOR_N1}
    await n2.keep_slots(("n3",))
    assert await slots(trio, "n2") == {}


async def test_a_listed_slot_in_the_primarys_name_is_dropped_on_its_standbys(
    trio: RealTrio,
) -> None:
    """Patroni's users list the members under `slots`."""
    _, n2 = await pair(trio, physical_slots=frozenset({"n1", "n2", "n3"}))
    await create(trio, "n2", "n1")
    await maintain(trio, "n2")
    assert (await slots(trio, "n2")).keys() == {FOR_N1, "n3"}
    assert slot_files.read_created(n2.config) == {"n1", "n3"}


async def test_the_copies_follow_at_once_when_something_changes(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(manager, "QUIET_SYNC_EVERY", math.inf)
    n1, n2, _ = await three(trio)
    await maintain(trio, "n2")
    before = (await slots(trio, "n2"))[FOR_N1]
    await work(trio, "n1", "n2")
    assert (await slots(trio, "n2"))[FOR_N1].restart_lsn > before.restart_lsn

    change(n1, n2, physical_slots=frozenset({"barman"}))
    await maintain(trio, "n1", "n2", "n2")
    await trio.acknowledged("n1", 1)
    await query(trio, "n1", "SELECT pg_replication_slot_advance('barman', 'FF/0')")
    await trio.has_all_of("n2", "n1")

    async def follows() -> bool:
        await maintain(trio, "n2")
        return (await slots(trio, "n2"))["barman"] == (await slots(trio, "n1"))["barman"]

    await pg.eventually("a listed slot never waits for the next segment", follows)


async def test_a_failure_counts_only_while_the_standby_streams(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, n2 = await pair(trio)
    await n2.keep_slots(("n1", "n3"), primary=replace(trio.upstream("n1"), port=free_port()))
    seen = replace(await n2.observe(), streaming=True)
    later = manager.time.monotonic() + 2 * manager.REPORTED_AFTER
    monkeypatch.setattr(manager, "time", SimpleNamespace(monotonic=lambda: later))
    assert n2.slots.with_slot_status(n2.config, seen).problems
    assert not n2.slots.with_slot_status(n2.config, replace(seen, streaming=False)).problems


async def test_a_standby_clusters_members_remember_which_slots_are_read_in_it(
    trio: RealTrio,
) -> None:
    """n1 stands for the standby leader, and n3 for a consumer."""
    _, n2 = await pair(trio, physical_slots=frozenset({"read", "unread"}))
    n3 = member(trio, "n3")
    await n3.clone(trio.upstream("n1"))
    await n3.start("n3", NOBODY, replace(trio.upstream("n1"), slot="read"), True, None)

    async def is_read() -> bool:
        return (await slots(trio, "n1"))["read"].active

    await pg.eventually("the consumer connects", is_read)
    file = n2.config.state_dir / physical_copies.CONSUMERS
    await maintain(trio, "n2")
    assert not file.exists()
    other = UpstreamCluster(host="127.0.0.1", port=str(free_port()), slot="")
    change(n2, upstream_cluster=other)
    await maintain(trio, "n2")
    assert file.read_text().split() == ["read"]
    change(n2, upstream_cluster=None)
    await maintain(trio, "n2")
    assert not file.exists()


async def test_a_clone_gets_no_copy_that_leaves_no_room_for_the_logical_slots(
    trio: RealTrio,
) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    configure(n1, {"wal_level": "logical"})
    await trio.make_primary("n1")
    await n2.clone(trio.upstream("n1"))
    await n1.keep_slots(("n3",))
    await query(trio, "n1", "SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')")
    for limit, copies in (("1", []), ("2", [FOR_N3])):
        configure(n2, {"max_replication_slots": limit})
        await after_rewind.install_copies(n2.config, trio.upstream("n1"), n2._files)
        assert [path.name for path in (n2.config.data_dir / "pg_replslot").iterdir()] == copies


async def write(trio: RealTrio, name: str) -> int:
    """Commit a row on a primary, and return the end of its WAL."""
    await trio.acknowledged(name, 1)
    ((end,),) = await query(trio, name, "SELECT (pg_current_wal_flush_lsn() - '0/0')::int8")
    assert isinstance(end, int)
    return end


async def positions(trio: RealTrio, name: str) -> dict[str, int]:
    return {slot.name: slot.restart_lsn for slot in (await slots(trio, name)).values()}


async def test_the_primary_releases_the_wal_that_a_cascading_member_has_replayed(
    trio: RealTrio,
) -> None:
    await trio.make_primary("n1")
    await maintain(trio, "n1")
    before = await positions(trio, "n1")
    replayed = await write(trio, "n1")
    await write(trio, "n1")
    await member(trio, "n1").keep_slots(("n2", "n3"), cascading={"n3": replayed})
    assert await positions(trio, "n1") == {"n2": before["n2"], "n3": replayed}


async def test_on_a_primary_an_absent_members_copy_does_not_expire(trio: RealTrio) -> None:
    """After a promotion, the copy has older WAL than the member's new slot."""
    change(member(trio, "n1"), slot_ttl=0.0)
    await trio.make_primary("n1")
    await create(trio, "n1", FOR_N3)
    await query(trio, "n1", "CHECKPOINT")
    await create(trio, "n1", "n3")
    await maintain(trio, "n1")
    assert (await slots(trio, "n1")).keys() == {"n2", "n3", FOR_N3}


async def test_a_member_that_streams_already_keeps_its_slot_and_needs_no_copy(
    trio: RealTrio,
) -> None:
    n1, _ = await pair(trio)
    await create(trio, "n1", "pgregent_for_n2")
    end = await write(trio, "n1")

    async def has_confirmed() -> bool:
        return (await positions(trio, "n1"))["n2"] >= end

    await pg.eventually("n2 is ahead of the copy", has_confirmed)
    async with n1.config.local_session() as conn:
        await member_copies.create_slot(conn, "n2")
    after = await slots(trio, "n1")
    assert after.keys() == {"n2", "n3"} and after["n2"].active


async def test_an_update_that_a_promotion_overtakes_creates_no_copies(trio: RealTrio) -> None:
    _, n2 = await pair(trio)
    await n2.seal(2, NOBODY)
    await n2.promote(2, "")
    old = trio.upstream("n1")
    await n2.slots.sync_copies(n2.config, ("n1", "n3"), old, old)
    assert await slots(trio, "n2") == {}


async def test_a_server_that_is_down_is_no_failure_to_maintain_the_slots(trio: RealTrio) -> None:
    n1 = member(trio, "n1")
    await trio.make_primary("n1")
    upkeep = n1.slots._upkeep
    upkeep.plan = replace(upkeep.plan, report_after=0.0)
    await n1.stop(False)
    with pytest.raises(Unavailable):
        await maintain(trio, "n1")
    assert not upkeep.trouble


async def test_a_slot_that_is_no_longer_listed_stays_until_its_consumer_leaves(
    trio: RealTrio,
) -> None:
    _, n2 = await pair(trio, physical_slots=frozenset({"barman"}))
    await maintain(trio, "n2")

    async def is_read() -> bool:
        return (await slots(trio, "n2"))["barman"].active

    async def is_dropped() -> bool:
        await maintain(trio, "n2")
        return "barman" not in await slots(trio, "n2")

    n3 = member(trio, "n3")
    await n3.clone(trio.upstream("n1"))
    await n3.start("barman", NOBODY, replace(trio.upstream("n2"), slot="barman"), True, None)
    await pg.eventually("the consumer connects", is_read)
    change(n2, physical_slots=frozenset[str]())
    assert not await is_dropped()
    await n3.stop(True)
    await pg.eventually("the slot is dropped", is_dropped)


@pytest.mark.parametrize("host", ["127.0.0.1", ""])
async def test_a_standby_leader_advances_the_listed_slots_that_nobody_reads_there(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch, host: str
) -> None:
    """They follow the other cluster's slots, or else the WAL that is in the archive."""
    n1, n2 = await pair(trio, physical_slots=frozenset({"near", "far"}))
    read = await write(trio, "n1")
    await query(trio, "n1", f"SELECT pg_replication_slot_advance('far', '0/0'::pg_lsn + {read})")
    end = await write(trio, "n1")
    await query(trio, "n1", "SELECT pg_replication_slot_advance('near', 'FF/0')")
    await trio.has_all_of("n2", "n1")
    change(n2, upstream_cluster=UpstreamCluster(host=host, port=str(n1.config.port), slot="n2"))
    await n2.follow("n2", NOBODY, n2.followed())
    (n2.config.state_dir / physical_copies.CONSUMERS).write_text("near\n")
    monkeypatch.setattr(physical_copies, "CONSUMER_TIMEOUT", 3600.0)
    await n2.keep_slots(())
    before = await positions(trio, "n2")
    await n2.keep_slots(())
    assert await positions(trio, "n2") == before, "a consumer may still connect"
    assert before["far"] < read
    monkeypatch.setattr(physical_copies, "CONSUMER_TIMEOUT", 0.0)
    await n2.keep_slots(())
    after = await positions(trio, "n2")
    assert after["near"] == before["near"]
    assert after["far"] == read if host else after["far"] >= end
