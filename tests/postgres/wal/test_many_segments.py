"""Tests that a failover's and a standby's regular looks at pg_wal stay cheap with much WAL."""

import cProfile
from collections.abc import Callable
from pathlib import Path
from types import CodeType

import pytest

from pgregent.common.utilities.wal_names import segment_name
from pgregent.member.server.standby.catch_up_from_peer import read_part
from pgregent.postgres.wal.timelines import newest_segment, oldest_segment, wal_timeline_at
from tests.rigs.postgresql.segments import SEGMENT_SIZE, fake_data_dir

FIRST = 250
LOOKS: dict[str, tuple[Callable[[Path], object], object]] = {
    "the oldest segment": (oldest_segment, FIRST),
    "a peer's request": (lambda data_dir: read_part(data_dir, FIRST + 7, 0, 1), (1, b"")),
    "an LSN's timeline": (lambda data_dir: wal_timeline_at(data_dir, FIRST * SEGMENT_SIZE + 1), 1),
}


def add_segments(data_dir: Path, timeline: int, numbers: range) -> None:
    for number in numbers:
        (data_dir / "pg_wal" / segment_name(timeline, number, SEGMENT_SIZE)).touch()


@pytest.mark.parametrize("look", LOOKS)
def test_no_function_is_called_for_each_segment(tmp_path: Path, look: str) -> None:
    count = 2000
    data_dir = fake_data_dir(tmp_path)
    add_segments(data_dir, 1, range(FIRST, FIRST + count))
    function, expected = LOOKS[look]
    with cProfile.Profile() as profile:
        assert function(data_dir) == expected
    in_python = (entry for entry in profile.getstats() if isinstance(entry.code, CodeType))
    assert sum(entry.callcount for entry in in_python) < count / 4


def test_only_the_timelines_of_the_history_count(tmp_path: Path) -> None:
    data_dir = fake_data_dir(tmp_path)
    assert (oldest_segment(data_dir), newest_segment(data_dir, 5)) == (None, None)
    add_segments(data_dir, 1, range(4, 6))
    add_segments(data_dir, 4, range(5, 7))
    add_segments(data_dir, 18, range(3, 8))
    (data_dir / "pg_wal/00000004.history").write_bytes(b"1\t0/5000148\tno reason\n")
    assert oldest_segment(data_dir) == 4
    assert newest_segment(data_dir, 5) == (4, data_dir / "pg_wal/000000040000000000000005")
    assert newest_segment(data_dir, 7) is None
