"""The recovery of a local copy gets its segments, but no CREATE TABLESPACE with a location.

The tests run the restore_command as PostgreSQL would, and read what it delivers with pg_waldump.
"""

import asyncio
import re
import shutil
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.restore import new_tablespaces
from pgregent.operations.backups.restore.copy_wal import AHEAD, BEHIND, CopyWal
from tests.operations.backups.restore.written_wal import MAJOR, SIZE, Wal
from tests.rigs.refusals import refused
from tests.rigs.waiting import LIMIT_S, eventually

pytestmark = pytest.mark.postgresql(MAJOR)
DELIVERED, NOT_ARCHIVED, FAILED = 0, 1, 2


@dataclass
class Recovery:
    config: ServerConfig
    command: str
    fetched: Path

    async def ask(self, segment: Path) -> int:
        given = {"%f": segment.name, "%p": f"pg_wal/{segment.name}", "%%": "%"}
        command = re.sub("%.", lambda found: given[found[0]], self.command)
        process = await asyncio.create_subprocess_shell(command, cwd=self.config.data_dir)
        async with asyncio.timeout(LIMIT_S):
            return await process.wait()

    def locations(self, start: int, end: int) -> list[str]:
        """Return the location of each CREATE TABLESPACE that would be replayed from pg_wal."""
        options = ("-p", self.config.data_dir, "-s", format_lsn(start), "-e", format_lsn(end))
        argv = [self.config.bin_dir / "pg_waldump", *options, "--rmgr=Tablespace"]
        done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=LIMIT_S)
        return re.findall(r'CREATE \d+ "(.*)"', done.stdout)


@asynccontextmanager
async def recovery(config: ServerConfig, wal: Wal) -> AsyncIterator[Recovery]:
    (config.data_dir / "pg_wal").mkdir(parents=True, exist_ok=True)
    async with wal.opened(config) as (archive, search, scratch):
        folder = scratch / "100%full"
        segments = archive.segments(wal.timeline)
        async with CopyWal(config.data_dir, folder, archive, segments, search).serving(None) as run:
            yield Recovery(config, run, folder)


async def test_each_tablespace_is_redirected_also_across_the_end_of_a_segment(
    installed: ServerConfig, wal: Wal
) -> None:
    """Recovery asks first for the checkpoint's segment, and may go back at any time."""
    start = wal.create_tablespace("/first")
    wal.fill_segment(leaving=16)
    wal.create_tablespace("/crossing")
    wal.switch()
    for _ in range(BEHIND + 2):
        wal.switch()
    wal.create_tablespace("/last")
    wal.archive_all()
    original = wal.path(1).read_bytes()
    numbers = range(1, wal.end // SIZE)
    async with recovery(installed, wal) as run:
        for number in (2, *numbers, 1, 2, 3):
            assert await run.ask(wal.path(number)) == DELIVERED
        assert run.locations(start, wal.end) == ["", "", ""]
    assert wal.path(1).read_bytes() == original


async def test_the_backups_own_segments_and_a_partial_one_are_redirected_in_place(
    installed: ServerConfig, wal: Wal
) -> None:
    start = wal.create_tablespace("/in the backup")
    wal.switch()
    wal.create_tablespace("/archived")
    wal.switch()
    wal.create_tablespace("/partial")
    wal.archive(partial=True)
    (own := installed.data_dir / "pg_wal").mkdir(parents=True)
    shutil.move(wal.path(1), own)
    async with wal.opened(installed) as (archive, search, scratch):
        segments = archive.segments(1)
        served = CopyWal(installed.data_dir, scratch / "wal", archive, segments, search)
        await archive.fetch(segments[-1], own / wal.path(3).name)
        async with served.serving(None) as command:
            run = Recovery(installed, command, scratch / "wal")
            codes = [await run.ask(wal.path(number)) for number in (2, 1, 3, 4)]
    assert codes == [DELIVERED, NOT_ARCHIVED, NOT_ARCHIVED, NOT_ARCHIVED]
    assert run.locations(start, wal.end) == ["", "", ""]


async def test_a_parent_timelines_file_is_not_delivered_beyond_the_fork(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.switch()
    wal.commit(1)
    new = wal.fork(2)
    for one in (wal, new):
        one.archive_all()
    async with recovery(installed, new) as run:
        asked = (new.path(1), wal.path(1), wal.path(2), new.path(2))
        codes = [await run.ask(segment) for segment in asked]
    assert codes == [NOT_ARCHIVED, DELIVERED, NOT_ARCHIVED, DELIVERED]


async def test_a_few_segments_are_kept_behind_the_recovery_and_fetched_ahead_of_it(
    installed: ServerConfig, wal: Wal
) -> None:
    for _ in range(12):
        wal.archive_all()
    expected = [wal.path(number).name for number in range(6 - BEHIND, 6 + AHEAD + 1)]
    async with recovery(installed, wal) as run:
        for number in range(1, 7):
            assert await run.ask(wal.path(number)) == DELIVERED
        await eventually("the fetches", (run.fetched / expected[-1]).exists)
        assert min(path.name for path in run.fetched.glob("0*")) == expected[0]
    assert asyncio.all_tasks() == {asyncio.current_task()}


async def test_a_damaged_segment_fails_only_a_recovery_that_needs_it_and_names_the_cause(
    installed: ServerConfig, wal: Wal
) -> None:
    for _ in range(2):
        wal.archive_all()
    wal.path(2).write_bytes(b"")
    with refused("", "another cause"):
        async with recovery(installed, wal) as run:
            assert await run.ask(wal.path(1)) == DELIVERED
            raise Refused("another cause")
    with refused("", wal.path(2).name):
        async with recovery(installed, wal) as run:
            assert await run.ask(wal.path(2)) == FAILED
            raise Refused("recovery failed")


def test_a_record_that_is_not_the_expected_one_is_not_changed(wal: Wal) -> None:
    lsn = wal.create_tablespace("/disk")
    wal.archive_all()
    original = wal.path(1).read_bytes()
    with refused("", format_lsn(lsn)):
        new_tablespaces.empty_location({1: wal.path(1)}, SIZE, lsn, b"/other")
    assert wal.path(1).read_bytes() == original
