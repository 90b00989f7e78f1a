"""Tests the limits of memory and of time for warming a cache."""

import asyncio
import os
import tempfile
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from pgregent.core.types.warmup_status import WarmupStatus
from pgregent.warmup.cache import block_map
from pgregent.warmup.cache.block_map import Heat
from pgregent.warmup.cache.loading import Loading
from pgregent.warmup.cache.memory import find_room
from pgregent.warmup.cache.page_cache import BLOCK, cached_blocks, opened
from pgregent.warmup.cache.service import CacheWarmer
from pgregent.warmup.pace import Pace
from tests.rigs.places import DISK
from tests.rigs.waiting import eventually

_POD = {
    "proc/meminfo": "MemTotal: 900 kB\nMemFree: 800 kB\nActive(file): 9 kB\nInactive(file): 9 kB",
    "proc/self/cgroup": "0::/pod/container",
    "sys/fs/cgroup/pod/container/memory.max": "max",
    "sys/fs/cgroup/pod/memory.max": "10000",
    "sys/fs/cgroup/pod/memory.current": "8500",
    "sys/fs/cgroup/pod/memory.stat": "shmem 2500\nactive_file 4000\ninactive_file 2000",
}


@pytest.mark.parametrize(
    ("has_readers", "generations", "room"),
    [(False, "0x0007", 6500), (True, "0x0000", 2500), (True, "0x0007", 500)],
)
def test_the_tightest_group_and_the_readers_limit_the_room(
    tmp_path: Path, has_readers: bool, generations: str, room: int
) -> None:
    for name, text in {**_POD, "sys/kernel/mm/lru_gen/enabled": generations}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text + "\n")
    assert find_room(has_readers=has_readers, root=tmp_path) == room


@pytest.mark.slow
def test_only_the_hottest_blocks_are_read_if_room_is_short() -> None:
    with tempfile.TemporaryDirectory(dir=DISK) as folder:
        data_dir = Path(folder)
        (table := data_dir / "base/5/6").parent.mkdir(parents=True)
        table.write_bytes(bytes(32 * BLOCK))
        with block_map.replacing(data_dir / "map") as file:
            block_map.write_record(file, Heat.LASTING, "base/5/6", 0x0000_FFF5)
            block_map.write_record(file, Heat.SHARED_BUFFERS, "base/5/6", 0x0900_0000)
        with opened(table) as descriptor:
            os.fsync(descriptor)
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
            pace = Pace(share=1)
            loading = Loading(data_dir=data_dir, pace=pace, coldest=Heat.RECENT, has_readers=True)
            assert loading.run(data_dir / "map", 5 * BLOCK), "there is no note"
            assert cached_blocks(descriptor, 32) == 0x0900_0015


async def test_a_round_that_hangs_is_reported() -> None:
    node = SimpleNamespace(warmup=WarmupStatus())
    warmer = CacheWarmer(node, None, lambda: SimpleNamespace(interval=0.01), None)
    disk_answers = threading.Event()
    work = asyncio.create_task(warmer._in_thread(Pace(share=1.0), disk_answers.wait))
    try:
        await eventually("a failure is reported", lambda: node.warmup.cache_failure)
    finally:
        disk_answers.set()
        await work
