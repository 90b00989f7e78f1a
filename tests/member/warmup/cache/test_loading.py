"""Tests which blocks a member has after it has loaded a map."""

import math
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.core.types.register import Position
from pgregent.member.warmup.cache import block_map, loading, newest_wal
from pgregent.member.warmup.cache.decisions import Heat
from pgregent.member.warmup.cache.loading import Loading
from pgregent.member.warmup.cache.memory import find_room
from pgregent.member.warmup.cache.page_cache import BLOCK
from tests.member.warmup.cache.kernel import Kernel, Listed, save_map
from tests.rigs.api.members import STANDBY

ORDERS, DUMPED, OTHER = "base/5/6", "base/5/7", "base/5/8"
MB = 1 << 20
_POD = {
    "proc/meminfo": "MemTotal: 900 kB\nMemFree: 800 kB\nActive(file): 9 kB\nInactive(file): 9 kB",
    "proc/self/cgroup": "0::/pod/container",
    "sys/fs/cgroup/pod/container/memory.max": "max",
    "sys/fs/cgroup/pod/memory.max": "10000",
    "sys/fs/cgroup/pod/memory.current": "8500",
    "sys/fs/cgroup/pod/memory.stat": "shmem 2500\nactive_file 4000\ninactive_file 2000",
}


@dataclass
class Meter:
    """A pace that adds up what the reads cost, and never rests."""

    rate: float = math.inf
    cost: int = 0

    def rest(self, read: int = 0) -> None:
        self.cost += read


def load(kernel: Kernel, *listed: Listed, room: int = 10_000, **options: Any) -> tuple[int, str]:
    """Return the blocks that count as loaded, and the note. `room` is in blocks."""
    save_map(kernel.map_path, *listed)
    one = Loading(data_dir=kernel.data_dir, **{"pace": Meter(), "has_readers": False, **options})
    note = one.run(kernel.map_path, room * BLOCK)
    return one.done // BLOCK, note


def test_the_listed_blocks_are_read_as_far_as_they_exist(kernel: Kernel) -> None:
    kernel.create(ORDERS, 100, cached=[1])
    pace = Meter()
    listed = [(Heat.LASTING, ORDERS, [1, 3, *range(60, 110)]), (Heat.LASTING, OTHER, [0])]
    assert load(kernel, *listed, (Heat.RECENT, ORDERS, range(10, 50)), pace=pace) == (53, "")
    assert kernel.cached(ORDERS) == {1, 3, *range(60, 100)}
    assert pace.cost == 40 * BLOCK + (64 << 10), "a small request counts as a larger one"


@pytest.mark.parametrize("has_readers", [False, True])
def test_loaded_blocks_do_not_compete_with_those_of_readers(
    kernel: Kernel, has_readers: bool
) -> None:
    kernel.create(ORDERS, 10)
    _, note = load(kernel, (Heat.LASTING, ORDERS, range(10)), room=4, has_readers=has_readers)
    assert bool(kernel.active) != has_readers
    assert "fit" in note and ("clients" in note) == has_readers


def test_the_hottest_blocks_get_the_room_first(kernel: Kernel) -> None:
    kernel.create(ORDERS, 32)
    lasting = (Heat.LASTING, ORDERS, [0, 2, *range(4, 10)])
    assert load(kernel, lasting, (Heat.SHARED_BUFFERS, ORDERS, [24, 27]), room=5) == (5, "")
    assert kernel.cached(ORDERS) == {0, 2, 4, 24, 27}


def test_a_dump_gets_only_the_room_that_the_cached_blocks_leave(kernel: Kernel) -> None:
    kernel.capacity = 110
    kernel.create(DUMPED, 120)
    kernel.create(OTHER, 20)
    kernel.create(ORDERS, 60, cached=range(60))
    listed = [(Heat.LASTING, DUMPED, range(120)), (Heat.LASTING, OTHER, range(20))]
    for _ in range(2):
        load(kernel, *listed, (Heat.LASTING, ORDERS, range(60)), room=100)
        assert (len(kernel.cached(ORDERS)), kernel.disk_reads) == (60, 40)


def test_the_hottest_blocks_return_if_the_kernel_evicts_them_for_a_dump(kernel: Kernel) -> None:
    kernel.capacity = 100
    kernel.create(ORDERS, 10, cached=range(10))
    kernel.create(OTHER, 90, cached=range(90))
    kernel.create(DUMPED, 50)
    listed = [(Heat.SHARED_BUFFERS, ORDERS, range(10)), (Heat.LASTING, DUMPED, range(50))]
    assert load(kernel, *listed, room=90) == (60, "")
    assert len(kernel.cached(ORDERS)) == 10


@pytest.mark.parametrize(
    ("dumped", "cheap", "is_urgent", "left"),
    [(50, 0, False, 10), (5, 0, False, 5), (5, MB, False, 10), (5, MB, True, 10)],
)
def test_the_hottest_blocks_are_not_the_next_to_go_if_that_is_cheap(
    kernel: Kernel,
    monkeypatch: pytest.MonkeyPatch,
    *,
    dumped: int,
    cheap: int,
    is_urgent: bool,
    left: int,
) -> None:
    monkeypatch.setattr(loading, "_CHEAP_TO_USE", cheap)
    kernel.capacity = 10 + dumped
    kernel.create(ORDERS, 10, cached=range(10))
    kernel.create(DUMPED, dumped, cached=range(dumped if is_urgent else 0))
    listed = [(Heat.SHARED_BUFFERS, ORDERS, range(10)), (Heat.LASTING, DUMPED, range(dumped))]
    load(kernel, *listed, is_urgent=is_urgent)
    kernel.create(OTHER, 5, cached=range(5))
    assert len(kernel.cached(ORDERS)) == left


@pytest.mark.parametrize(("missing", "reads"), [(0, 0), (4, 0), (6, 6), (100, 100)])
def test_a_switchover_leaves_a_nearly_warm_cache_alone(
    kernel: Kernel, missing: int, reads: int
) -> None:
    kernel.create(ORDERS, 100, cached=range(missing, 100))
    done, _ = load(kernel, (Heat.LASTING, ORDERS, range(100)), is_urgent=True)
    assert (kernel.disk_reads, done) == (reads, 100 - missing + reads)


def test_a_few_hot_blocks_count_beside_a_large_warm_cache(kernel: Kernel) -> None:
    kernel.create(ORDERS, 500, cached=range(2, 499))
    listed = [(Heat.SHARED_BUFFERS, ORDERS, range(2)), (Heat.LASTING, ORDERS, range(2, 500))]
    load(kernel, *listed, is_urgent=True)
    assert kernel.cached(ORDERS) == set(range(499))


@pytest.mark.parametrize(("cold_files", "reads"), [(10, 0), (200, 200)])
def test_a_sample_of_many_files_tells_whether_the_cache_is_warm(
    kernel: Kernel, cold_files: int, reads: int
) -> None:
    names = [f"base/5/{number}" for number in range(500)]
    for number, name in enumerate(names):
        kernel.create(name, 1, cached=[0] if number < 500 - cold_files else [])
    load(kernel, *((Heat.LASTING, name, [0]) for name in names), is_urgent=True)
    assert kernel.disk_reads == reads


@pytest.mark.parametrize(
    ("is_large", "is_urgent", "tiny"), [(True, True, 0), (True, False, 7), (False, True, 7)]
)
def test_a_switchover_skips_the_tiny_files_of_a_large_map(
    kernel: Kernel, monkeypatch: pytest.MonkeyPatch, is_large: bool, is_urgent: bool, tiny: int
) -> None:
    if is_large:
        monkeypatch.setattr(block_map, "_LARGE", 0)
    kernel.create(ORDERS, 8)
    kernel.create(OTHER, 7)
    listed = [(Heat.LASTING, ORDERS, range(8)), (Heat.LASTING, OTHER, range(7))]
    load(kernel, *listed, is_urgent=is_urgent)
    assert (len(kernel.cached(ORDERS)), len(kernel.cached(OTHER))) == (8, tiny)


@pytest.mark.parametrize(
    ("recent", "reads"),
    [(range(10), 0), (range(300), 300), (range(301), 0), (range(0, 400, 2), 40)],
    ids=["negligible", "a new working set", "a scan", "scattered"],
)
def test_a_switchover_spends_three_seconds_at_most_on_recent_blocks(
    kernel: Kernel, recent: range, reads: int
) -> None:
    kernel.create(ORDERS, 90, cached=range(90))
    kernel.create(OTHER, 400)
    listed = [(Heat.LASTING, ORDERS, range(90)), (Heat.RECENT, OTHER, recent)]
    load(kernel, *listed, is_urgent=True, pace=Meter(rate=100 * BLOCK))
    assert kernel.disk_reads == reads


def test_loading_never_evicts_the_newest_wal(
    kernel: Kernel, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(loading, "_KEEP_WAL_EVERY", 100 * BLOCK)
    kernel.capacity = 300
    kernel.create(wal := "pg_wal/000000030000000000000005", MB // BLOCK, cached=range(16))
    kernel.create(OTHER, 284, cached=range(284))
    kernel.create(ORDERS, 1000)
    standby = replace(STANDBY, position=Position(3, 5 * MB + 900), replay_lsn=5 * MB + 800)
    kept_after: list[int] = []

    def keep_wal() -> None:
        kept_after.append(kernel.disk_reads)
        newest_wal.keep_cached(kernel.data_dir / "pg_wal", standby)

    load(kernel, (Heat.LASTING, ORDERS, range(1000)), keep_wal=keep_wal)
    assert len(kernel.cached(wal)) == 16 and kernel.disk_reads == kept_after[-1] == 1000
    assert len(kept_after) < 10
    kept_after.clear()
    load(kernel, (Heat.LASTING, ORDERS, [999]), keep_wal=keep_wal)
    assert not kept_after, "a warm member reads WAL"


def test_the_wal_is_kept_from_the_replayed_segment_to_its_end(
    kernel: Kernel, monkeypatch: pytest.MonkeyPatch
) -> None:
    def kept(replayed: int, received: int | None) -> list[int]:
        kernel.drop_all()
        position = None if received is None else Position(3, received)
        standby = replace(STANDBY, position=position, replay_lsn=replayed)
        newest_wal.keep_cached(kernel.data_dir / "pg_wal", standby)
        return [len(kernel.cached(name)) * BLOCK // 1024 for name in names]

    names: list[str] = []
    kernel.create("pg_wal/00000003.history", 1)
    assert kept(0, MB) == []
    names += [f"pg_wal/00000003000000000000000{number}" for number in (4, 5, 7, 8)]
    for name in names:
        kernel.create(name, MB // BLOCK)
    assert kept(5 * MB + 9, 7 * MB + MB // 2) == [0, 1024, 512, 0]
    assert len(kernel.active) == 1536 * 1024 // BLOCK
    assert kept(5 * MB, None) == [0, 0, 0, 0]
    monkeypatch.setattr(newest_wal, "_MOST_BYTES", MB)
    assert kept(4 * MB + MB // 2, 9 * MB) == [1024, 512, 0, 0]


@pytest.mark.parametrize(
    ("has_readers", "changes", "room"),
    [
        (False, {"sys/kernel/mm/lru_gen/enabled": "0x0007"}, 6500),
        (True, {"sys/kernel/mm/lru_gen/enabled": "0x0000"}, 2500),
        (True, {"sys/kernel/mm/lru_gen/enabled": "0x0007"}, 500),
        (True, {"sys/fs/cgroup/pod/memory.current": "12000"}, 0),
        (False, {"sys/fs/cgroup/pod/memory.max": "max"}, 728 << 10),
    ],
)
def test_the_tightest_group_and_the_readers_limit_the_room(
    tmp_path: Path, has_readers: bool, changes: dict[str, str], room: int
) -> None:
    for name, text in (_POD | changes).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text + "\n")
    assert find_room(has_readers=has_readers, root=tmp_path) == room
