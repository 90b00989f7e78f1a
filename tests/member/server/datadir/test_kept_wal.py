"""Which WAL of a real server outlasts a rewind or a repair."""

import resource
import shutil
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.reasons import CANNOT_REWIND
from pgregent.member.server.datadir import diverged_wal, rewind_wal
from pgregent.member.server.datadir.repair import own_wal
from pgregent.member.server.server_config import UpstreamCluster
from tests.member.server.archive.restore_command_helpers import NO_SLOTS
from tests.member.server.datadir.diverging import follows, fork, start_pair
from tests.member.server.storage import layout
from tests.member.server.storage.layout import write
from tests.rigs.durability import all_synced
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import Members, upstream
from tests.rigs.refusals import refused


def segment(number: int) -> str:
    return f"00000001{number:016X}"


@pytest.mark.parametrize(("room", "held"), [(1, [2]), (2, [2, 1]), (3, [2, 1, 4])])
def test_with_few_descriptors_unarchived_and_then_new_segments_are_held(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    room: int,
    held: list[int],
) -> None:
    for number, state in enumerate(("ready", "ready", "done", "done"), 1):
        write(tmp_path / "pg_wal" / segment(number))
        write(tmp_path / "pg_wal/archive_status" / f"{segment(number)}.{state}")
    write(tmp_path / "pg_wal/archive_status" / f"{segment(9)}.ready")
    monkeypatch.setattr(resource, "getrlimit", lambda _: (4 * room, 1000))
    with ExitStack() as cleanup:
        assert list(rewind_wal.hold_open(tmp_path, cleanup)) == list(map(segment, held))
    assert ("may remove 1 WAL segments" in caplog.text) is (room == 1)
    assert len(caplog.records) <= (room == 1)


@pytest.mark.parametrize(
    ("fork_at", "statuses"),
    [("0/5000100", {1: "ready", 3: "done"}), ("0/9000000", {1: "ready", 3: "done", 5: "done"})],
)
async def test_what_recovery_or_the_archive_needs_is_put_back(
    servers: pg.Servers, fork_at: str, statuses: dict[int, str]
) -> None:
    """The rewound server replays from segment 3 to segment 5. Segment 6 is a recycled file."""
    primary = await servers.primary("primary", fsync="off")
    await primary.execute("CREATE TABLE t (t int)")
    for _ in range(4):
        await primary.execute("SELECT pg_switch_wal()")
        await primary.execute("INSERT INTO t VALUES (1)")
    standby = await servers.standby("standby", primary, fsync="off")
    standby.stop()
    data, wal = standby.data_dir, standby.data_dir / "pg_wal"
    config = replace(layout.member(servers.root), data_dir=data, bin_dir=servers.bin_dir)
    label, abandoned = f"{segment(2)}.00000028.backup", "00000003.history"
    for name in (segment(6), label, abandoned):
        write(wal / name)
    shutil.rmtree(wal / "archive_status")
    before = {segment(1): "ready", label: "ready", abandoned: "ready"}
    for name, state in (before | dict.fromkeys(map(segment, (2, 3, 5)), "done")).items():
        write(wal / "archive_status" / f"{name}.{state}")
    with ExitStack() as cleanup:
        held = rewind_wal.hold_open(data, cleanup)
        # What pg_rewind does, which also copies the source's statuses.
        shutil.rmtree(wal)
        write(wal / "archive_status" / f"{segment(1)}.done")
        write(wal / "00000002.history", f"1\t{fork_at}\tfailover\n")
        write(data / "backup_label", f"START WAL LOCATION: 0/3000028 (file {segment(3)})")
        if 5 not in statuses:
            write(wal / segment(5), "diverged")
            write(wal / "archive_status" / f"{segment(5)}.ready")
        rewind_wal.put_back(config, held, 2)
    kept = {*map(segment, (*statuses, 4)), label, "00000002.history"}
    assert {file.name for file in wal.glob("0*")} == kept
    expected = {f"{segment(number)}.{state}" for number, state in statuses.items()}
    assert {file.name for file in wal.glob("archive_status/*")} == {*expected, f"{label}.ready"}


def test_diverged_wal_is_saved_once_durably_and_for_postgresqls_user(servers: pg.Servers) -> None:
    config = replace(
        layout.member(servers.root), data_dir=servers.root / "data", owner=servers.owner
    )
    for name in ("global", "pg_wal"):
        shutil.copytree(servers.template / name, config.data_dir / name)
    lost_from = (1 << 24) + 40
    write(servers.root / f"data.lost-wal-{lost_from:016X}.new/half")
    with all_synced(servers.root):
        kept = diverged_wal.save(config, lost_from)
    assert kept is not None and list(servers.root.glob("data.*")) == [kept]
    assert [file.name for file in kept.iterdir()] == [segment(1)]
    assert {kept.owner(), (kept / segment(1)).owner()} == {servers.template.owner()}
    assert diverged_wal.save(config, lost_from) is None


async def test_diverged_wal_with_a_gap_does_not_count_as_saved(servers: pg.Servers) -> None:
    """Only the data directory has the commits of the missing segment, so it has to be kept."""
    primary = await servers.primary("primary", fsync="off", wal_keep_size="1GB")
    await primary.execute("CREATE TABLE t (t int)")
    for _ in range(2):
        await primary.execute("SELECT pg_switch_wal()")
        await primary.execute("INSERT INTO t VALUES (1)")
    primary.stop()
    config = replace(layout.member(servers.root), data_dir=primary.data_dir)
    (primary.data_dir / "pg_wal" / segment(2)).unlink()
    with refused(CANNOT_REWIND):
        diverged_wal.save(config, (1 << 24) + 40)
    assert not list(servers.root.rglob("*.lost-wal-*"))


async def test_damaged_data_is_overwritten_only_if_it_is_known_to_have_no_wal_of_its_own(
    members: Members,
) -> None:
    n1, n2, n3 = [await members.add(name, bootstrap=NO_SLOTS) for name in ("n1", "n2", "n3")]
    await start_pair(members, n1, n2)
    await members.start_standby(n3, n1)
    await n3.stop(False)
    await n2.stop(False)
    await follows(members, n2, n1)
    config, data = n3.config, n3.config.data_dir

    async def is_saved(source: str) -> bool:
        server = {"n1": n1, "n2": n2}[source]
        return bool(await own_wal.save_diverged(config, upstream(server), may_be_only_copy=True))

    with refused("", "n2 is not the primary"):
        await is_saved("n2")
    config = replace(config, upstream_cluster=UpstreamCluster(host="", port="", slot=""))
    assert not await is_saved("n2")
    (data / "pg_wal").rename(data / "unplugged")
    assert not await is_saved("n1")
    (data / "unplugged").rename(data / "pg_wal")

    (data / "global/pg_control").unlink()
    assert not await is_saved("n1")
    (data / "standby.signal").rename(data / "lost")
    with refused("only_copy"):
        await is_saved("n1")
    (data / "lost").rename(data / "standby.signal")
    later = write(data / "pg_wal" / f"00000002{9:016X}")
    with refused("only_copy"):
        await is_saved("n1")
    await fork(n1, n2)
    write(data / "pg_wal/00000002.history", "1\t0/9000000\tanother failover\n")
    with refused("only_copy"):
        await is_saved("n2")
    shutil.copy(n2.config.data_dir / "pg_wal/00000002.history", later.parent)
    assert not await is_saved("n2")


@pytest.mark.postgresql(15)
def test_without_wal_after_the_fork_nothing_is_saved(servers: pg.Servers) -> None:
    config = replace(layout.member(servers.root), data_dir=servers.root / "data")
    for name in ("global", "pg_wal"):
        shutil.copytree(servers.template / name, config.data_dir / name)
    assert diverged_wal.save(config, 9 << 24) is None
    assert not list(servers.root.glob("data.*"))
