"""Tests on real servers that the copies and the members' slots do not fill a disk."""

import shutil
import subprocess
from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.core.types.problem_kinds import SLOT_COPY_DROPPED
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import UpstreamCluster
from pgregent.member.server.slots import disk_room, manager, physical_copies
from tests.member.server.slots.member_copies_helpers import (
    FOR_N1,
    FOR_N3,
    ONLY_SLOTS_KEEP_WAL,
    maintain,
    promote,
    slots,
    work,
)
from tests.member.server.slots.standby_slots_helpers import problems, query
from tests.member.server.storage.clone_helpers import NOBODY, configure, follow, member
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.postgresql.trio import RealTrio, label

pytestmark = [pytest.mark.slow, pytest.mark.needs("root")]

UNLIMITED = {
    **ONLY_SLOTS_KEEP_WAL,
    "max_slot_wal_keep_size": "-1",
    "wal_recycle": "off",
    "checkpoint_timeout": "1h",
}


@pytest.fixture
async def disk(trio: RealTrio, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Path]:
    """n2 streams from n1 to this disk. Neither n3 nor barman has read the WAL of late."""
    monkeypatch.setattr(manager, "QUIET_SYNC_EVERY", 0.0)
    monkeypatch.setattr(disk_room, "RESTARTPOINT_EVERY", 0.1)
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    root = n1.config.data_dir.parent.parent
    with pg.small_disk(root / "disk", 1000) as place:
        shutil.chown(place, root.owner(), root.group())
        n2.config.data_dir.symlink_to(place / "data")
        for server in (n1, n2):
            configure(server, UNLIMITED)
            server.config = config_with(server.config, physical_slots=frozenset({"barman"}))
        await trio.make_primary("n1")
        await maintain(trio, "n1")
        await n2.clone(trio.upstream("n1"))
        await follow(trio, "n2", "n1")
        await maintain(trio, "n2")
        await work(trio, "n1", "n2")
        assert (await slots(trio, "n2")).keys() == {FOR_N1, FOR_N3, "barman"}
        yield place
        await n2.stop(True)


def leave_free(disk: Path, megabytes: int) -> None:
    size = (shutil.disk_usage(disk).used >> 20) + megabytes
    subprocess.run(["mount", "-o", f"remount,size={size}m", str(disk)], check=True)


def restart_agent(server: LocalServer) -> None:
    server.slots = manager.MemberSlots(server._observer, server._files, Runner())


async def catch_up(trio: RealTrio, slot: str) -> None:
    await query(trio, "n1", f"SELECT pg_replication_slot_advance('{slot}', pg_current_wal_lsn())")


@pytest.mark.postgresql(14, 18)
async def test_copies_go_with_their_wal_and_return_when_their_consumers_have_caught_up(
    trio: RealTrio, disk: Path
) -> None:
    n2 = member(trio, "n2")
    leave_free(disk, 64)
    before = shutil.disk_usage(disk).free
    await maintain(trio, "n2")
    assert (await slots(trio, "n2")).keys() == {FOR_N1}
    assert await problems(n2) == {SLOT_COPY_DROPPED}

    async def is_freed() -> bool:
        is_done = not n2.slots._room._removal.is_running
        return is_done and shutil.disk_usage(disk).free >= before + 3 * SEGMENT_SIZE

    await pg.eventually("the WAL is removed before the next regular checkpoint", is_freed)
    await maintain(trio, "n2")
    assert not n2.slots._room._removal.is_running, "one checkpoint is enough"
    leave_free(disk, 500)
    restart_agent(n2)
    other = (await slots(trio, "n2"))[FOR_N1]
    await work(trio, "n1", "n2")
    assert (await slots(trio, "n2")).keys() == {FOR_N1}
    assert (await slots(trio, "n2"))[FOR_N1].restart_lsn > other.restart_lsn
    assert await problems(n2) == {SLOT_COPY_DROPPED}
    for slot, copy in (("n3", FOR_N3), ("barman", "barman")):
        assert copy not in await slots(trio, "n2")
        await catch_up(trio, slot)
        await maintain(trio, "n2")
        assert copy in await slots(trio, "n2")
    assert await problems(n2) == set()


async def test_a_slot_for_a_cascading_member_is_renewed_and_a_promotion_ends_the_finding(
    trio: RealTrio, disk: Path
) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    await n2.keep_slots(("n1", "n3"), downstreams=("n3",))
    before = (await slots(trio, "n2"))["n3"]
    leave_free(disk, 64)
    await n2.keep_slots(("n1", "n3"), downstreams=("n3",))
    assert (await slots(trio, "n2"))["n3"].restart_lsn > before.restart_lsn
    assert await problems(n2) == {SLOT_COPY_DROPPED}
    await n1.stop(False)
    await promote(trio, "n2", 2)
    assert (await slots(trio, "n2")).keys() == {"n1", "n3", "barman"}
    assert not n2.slots._room.problems


async def test_a_primary_keeps_writing_beside_an_absent_member(trio: RealTrio, disk: Path) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    await n1.stop(False)
    await promote(trio, "n2", 2)
    n2.config = config_with(n2.config, physical_slots=frozenset[str]())
    leave_free(disk, 200)
    for _ in range(2 * (200 << 20) // (4 * SEGMENT_SIZE)):  # This is twice the room.
        await work(trio, "n2")
        await pg.eventually("the WAL is removed", partial(has_removed_wal, n2))
    assert {"n1", "n3"} <= (await slots(trio, "n2")).keys()


async def has_removed_wal(server: LocalServer) -> bool:
    return not server.slots._room._removal.is_running


async def test_the_finding_ends_when_no_copy_is_wanted(trio: RealTrio, disk: Path) -> None:
    n2 = member(trio, "n2")
    leave_free(disk, 64)
    await maintain(trio, "n2")
    assert await problems(n2) == {SLOT_COPY_DROPPED}
    n2.config = config_with(n2.config, physical_slots=frozenset[str]())
    await n2.keep_slots(())
    assert await problems(n2) == set()


async def test_a_standby_leader_renews_a_slot_that_follows_the_other_clusters(
    trio: RealTrio, disk: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It keeps a slot of that name, because the consumer may move to this cluster."""
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    other = UpstreamCluster(host="127.0.0.1", port=str(n1.config.port), slot="n2")
    n2.config = replace(n2.config, upstream_cluster=other)
    await n2.follow(label("n2"), NOBODY, n2.followed())
    checkpoint = "SELECT checkpoint_lsn FROM pg_control_checkpoint()"
    last = await query(trio, "n1", checkpoint)
    before = (await slots(trio, "n2"))["barman"]
    leave_free(disk, 64)
    await n2.keep_slots(())
    assert (await slots(trio, "n2"))["barman"].restart_lsn > before.restart_lsn
    assert SLOT_COPY_DROPPED in await problems(n2)

    await catch_up(trio, "barman")
    await n2.keep_slots(())
    assert SLOT_COPY_DROPPED in await problems(n2), "it still waits for a consumer of its own"
    monkeypatch.setattr(physical_copies, "CONSUMER_TIMEOUT", 0.0)
    await n2.keep_slots(())
    assert SLOT_COPY_DROPPED not in await problems(n2)
    assert await query(trio, "n1", checkpoint) == last, "the other cluster is left alone"


async def test_copies_go_and_stay_away_although_that_cannot_be_saved(
    trio: RealTrio, disk: Path
) -> None:
    n2 = member(trio, "n2")
    (n2.config.state_dir / disk_room.FILE).mkdir()
    leave_free(disk, 64)
    for _ in range(2):
        await maintain(trio, "n2")
        assert (await slots(trio, "n2")).keys() == {FOR_N1}
    assert await problems(n2) == {SLOT_COPY_DROPPED}


async def test_a_drop_after_the_agents_restart_brings_no_earlier_copy_back(
    trio: RealTrio, disk: Path
) -> None:
    n2 = member(trio, "n2")
    await n2.keep_slots(("n1", "n3"), downstreams=("n3",))
    leave_free(disk, 64)
    async with n2.config.local_session() as conn:
        await n2.slots._room.drop_copies(conn, n2.config, {"barman"})
    restart_agent(n2)
    await n2.keep_slots(("n1", "n3"), downstreams=("n3",))
    assert "barman" not in await slots(trio, "n2")


async def test_a_check_that_a_promotion_overtakes_drops_no_slot(trio: RealTrio, disk: Path) -> None:
    n2 = member(trio, "n2")
    await n2.seal(2, NOBODY)
    await n2.promote(2, "")
    leave_free(disk, 64)
    async with n2.config.local_session() as conn:
        await n2.slots._room.drop_copies(conn, n2.config, {"barman"})
    assert {"barman", FOR_N3} <= (await slots(trio, "n2")).keys()
