"""Measures a survey and a standby's round for 2 TB, of which 256 GB are cached.

The 2,048 files are links to one, of whose blocks a random eighth is cached.
"""

import asyncio
import os
import random
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from pgregent.member.config.sections.warmup import Warmup
from pgregent.member.warmup.cache import block_map
from pgregent.member.warmup.cache.loading import Loading
from pgregent.member.warmup.cache.page_cache import BLOCK, opened
from pgregent.member.warmup.cache.service import pause_after
from pgregent.member.warmup.cache.survey import write_map
from pgregent.member.warmup.pace import Pace
from tests.rigs.places import DISK

_TABLE = "base/5/16384"
_FILES = 2048
_BLOCKS = (1 << 30) // BLOCK
HEADER = ("a simulated 2 TB", "CPU s", "minutes between rounds", "% of a core", "MB more")


def measure() -> list[list[str]]:
    def survey(pace: Pace) -> None:
        with block_map.reading(saved) as old, block_map.replacing(saved) as new:
            write_map(data_dir, {}, pace, old=old, new=new)

    def load(pace: Pace) -> None:
        loading = Loading(data_dir=data_dir, pace=pace, has_readers=False)
        loading.run(saved, 1 << 40)
        assert loading.done >> 30 >= 250, loading.done

    with tempfile.TemporaryDirectory(dir=DISK) as folder:
        data_dir = Path(folder)
        saved = data_dir / block_map.FILE
        _create(data_dir)
        memory = _kilobytes("VmRSS")
        Path("/proc/self/clear_refs").write_text("5")
        rows = []
        for title, work in (("first survey", survey), ("primary", survey), ("standby", load)):
            _fill_cache(data_dir)
            rows.append([title, *_cost(work, memory)])
        return rows[1:]


def _create(data_dir: Path) -> None:
    (data_dir / "PG_VERSION").write_text("15")
    (table := data_dir / _TABLE).parent.mkdir(parents=True)
    with table.open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, _BLOCKS * BLOCK)
    for segment in range(1, _FILES):
        os.link(table, f"{table}.{segment}")


def _fill_cache(data_dir: Path) -> None:
    """Some machines drop cached pages that nobody uses, so this comes before each step."""
    with opened(data_dir / _TABLE) as descriptor:
        for block in random.Random(1).sample(range(_BLOCKS), _BLOCKS // 8):
            os.pread(descriptor, BLOCK, block * BLOCK)


def _cost(work: Callable[[Pace], None], memory: int) -> list[str]:
    """The work does not rest here, which would only lower its share of a core."""
    pace = Pace(share=1)
    began = time.monotonic()
    asyncio.run(pace.run(lambda: work(pace), lambda: True))
    period = time.monotonic() - began + pause_after(pace, Warmup())
    grown = (_kilobytes("VmHWM") - memory) / 1000
    figures = (pace.cpu_seconds, period / 60, 100 * pace.cpu_seconds / period, grown)
    return [f"{figure:.1f}" for figure in figures]


def _kilobytes(name: str) -> int:
    return int(Path("/proc/self/status").read_text().partition(f"{name}:")[2].split()[0])
