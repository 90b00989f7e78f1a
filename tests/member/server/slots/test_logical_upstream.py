"""Tests on real servers which logical slots of its upstream a standby cluster copies."""

from dataclasses import replace

from pgregent.core.types.problem_kinds import SLOT_LOST, SLOT_MISSING, SLOT_UNPROTECTED
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.saved import slot_files
from pgregent.member.server.server_config import UpstreamCluster
from tests.member.server.slots import logical_rig as rig
from tests.member.server.slots.logical_rig import problems, run, slots
from tests.member.server.storage.clone_helpers import NOBODY, member
from tests.rigs.ports import free_port
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.trio import RealTrio, label


def follow_cluster(server: LocalServer, port: int, host: str = "127.0.0.1") -> None:
    upstream = UpstreamCluster(host=host, port=str(port), slot="")
    server.config = config_with(server.config, upstream_cluster=upstream, use_slots=False)


async def sync(server: LocalServer) -> str:
    return await server.slots.logical_copies.sync(server.config, server.followed())


async def two_clusters(trio: RealTrio, *listed: str) -> tuple[LocalServer, LocalServer]:
    """n1 has the slots `cdc` and `other`, and n2 is the leader of a standby cluster."""
    n1, n2 = await rig.primary(trio), member(trio, "n2")
    await rig.create(n1, "cdc", "other")
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    rig.list_slots(n2, *listed)
    follow_cluster(n2, n1.config.port)
    await rig.start_standby(trio, "n2")
    return n1, n2


async def test_only_listed_slots_are_copied_and_the_others_are_reported(trio: RealTrio) -> None:
    n1, n2 = await two_clusters(trio, "cdc")
    assert not await sync(n2)
    seen = await n2.observe()
    assert seen.logical_slots == ("cdc",) and not seen.lacks_slots
    assert await problems(n2) == [SLOT_MISSING, SLOT_UNPROTECTED]
    rig.list_slots(n2)  # A copy that it has stays.
    assert not await sync(n2) and (await slots(n2)).keys() == {"cdc"}

    n2.config = replace(n2.config, upstream_cluster=None)
    await rig.fail_over(n1, n2)
    assert await problems(n2) == [SLOT_LOST, SLOT_UNPROTECTED]
    rig.clear_incidents(n2)
    assert SLOT_LOST not in await problems(n2)


async def test_the_upstreams_physical_slots_take_no_room(trio: RealTrio) -> None:
    _, n2 = await two_clusters(trio)
    rig.list_slots(n2, "cdc")
    n2.config = replace(n2.config, parameters={"max_replication_slots": "1"})
    assert await sync(n2)


async def test_a_cluster_without_logical_wal_only_tries_to_learn_the_slots(trio: RealTrio) -> None:
    n1, n2 = await two_clusters(trio)
    await rig.drop(n1, "other")
    await rig.drop(n1, "cdc")
    await sync(n2)
    assert await problems(n2) == []
    n2.config = replace(n2.config, parameters={})
    await rig.create(n1, "cdc")
    assert not await sync(n2) and await problems(n2) == [SLOT_MISSING]
    follow_cluster(n2, free_port())
    assert not await sync(n2)


async def test_without_a_host_the_listed_slots_are_missing_and_then_lost(trio: RealTrio) -> None:
    n1, n2 = await two_clusters(trio, "cdc")
    follow_cluster(n2, 0, host="")
    assert not await sync(n2) and await slots(n2) == {}
    assert (await n2.observe()).lacks_slots and "standby_cluster.host" in await rig.report(n2)
    n2.config = replace(n2.config, upstream_cluster=None)
    await rig.fail_over(n1, n2)
    assert await slots(n2) == {} and SLOT_LOST in await problems(n2)


async def test_a_demoted_cluster_keeps_its_slots_until_the_other_is_promoted(
    trio: RealTrio,
) -> None:
    n1 = await rig.primary(trio)
    await rig.create(n1, "cdc")
    await n1.keep_slots(())
    ((end,),) = await run(n1, "SELECT pg_current_wal_lsn()::text")
    await n1.stop(False)
    follow_cluster(n1, 0, host="")
    await n1.start(label("n1"), NOBODY, n1.followed(), True, None)
    await sync(n1)
    assert "cdc" in await slots(n1)
    (n1.config.data_dir / "pg_wal" / "00000002.history").write_text(f"1\t{end}\tpromoted\n")
    await sync(n1)
    assert await slots(n1) == {} and slot_files.read_tracked(n1.config).names == set()
