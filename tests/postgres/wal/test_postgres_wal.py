"""Tests reading and writing pg_wal without a server. Real promotions are in
test_postgres_sql.py."""

import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from pgregent.common.utilities.timeline_history import (
    STUB,
    HistoryEntry,
    fork_point,
    is_stub,
    parse_history,
)
from pgregent.common.utilities.wal_names import format_lsn, parse_lsn
from pgregent.core.errors import Bug, Refused
from pgregent.postgres.wal.control_file import parse_controldata
from pgregent.postgres.wal.first_segment import complete_first_segments
from pgregent.postgres.wal.timelines import (
    history_files,
    newest_segments,
    remove_trailing_stubs,
    wal_timeline_at,
    write_history_chain,
    write_stubs,
)
from tests.rigs.postgresql.segments import SEGMENT_SIZE, fake_data_dir
from tests.rigs.refusals import refused

MB16 = SEGMENT_SIZE
REAL_4 = b"1\t0/3000148\tno recovery target specified\n"


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    return fake_data_dir(tmp_path)


def segments(data_dir: Path, *names: str) -> None:
    for name in names:
        (data_dir / "pg_wal" / name).touch()


def test_lsn_text() -> None:
    assert parse_lsn("16/B374D848") == 0x16B374D848
    assert format_lsn(0x16B374D848) == "16/B374D848"
    assert format_lsn(parse_lsn("0/0")) == "0/0"
    for bad in ("", "0", "0/G", "0/1 ", "123456789/0"):
        with pytest.raises(Refused, match="not an LSN"):
            parse_lsn(bad)


def test_timeline_is_the_highest_whose_segment_covers_the_lsn(data_dir: Path) -> None:
    segments(
        data_dir,
        "000000010000000000000003",
        "000000020000000000000003",
        "000000020000000000000003.partial",
        "000000090000000000000004",  # allocated in advance
        "00000009.history",
        "archive_status",
    )
    (data_dir / "pg_wal" / "00000002.history").write_bytes(b"1\t0/3000000\tno reason\n")
    assert wal_timeline_at(data_dir, 3 * MB16 + 1) == 2
    assert wal_timeline_at(data_dir, 4 * MB16) == 2  # the last byte is in segment 3
    assert wal_timeline_at(data_dir, 4 * MB16 + 1) == 9
    assert wal_timeline_at(data_dir, 3 * MB16) is None


def test_segments_of_a_timeline_that_was_rewound_do_not_count(data_dir: Path) -> None:
    own, abandoned = "000000040000000000000005", "000000120000000000000005"
    segments(data_dir, own, abandoned, "000000120000000000000006")
    (data_dir / "pg_wal" / "00000004.history").write_bytes(REAL_4)
    assert wal_timeline_at(data_dir, 5 * MB16 + 1) == 4
    assert newest_segments(data_dir) == {5: (4, data_dir / "pg_wal" / own)}


def test_timeline_with_high_lsns(data_dir: Path) -> None:
    segments(data_dir, "0000000500000002000000FF")
    assert wal_timeline_at(data_dir, 3 << 32) == 5
    with pytest.raises(Bug):
        wal_timeline_at(data_dir, 0)


def test_history_lineage_and_fork_point() -> None:
    content = b"# c\n1\t0/3000148\tx\n\n4\t1/5000000\tafter 2\n"
    assert parse_history(content) == (
        HistoryEntry(timeline=1, switch_lsn=0x3000148),
        HistoryEntry(timeline=4, switch_lsn=0x105000000),
    )
    assert fork_point(content, 4) == 0x105000000
    assert fork_point(content, 2) is None
    assert is_stub(STUB) and not is_stub(content)
    for bad in (b"nonsense\n", b"4\t0/1\tx\n1\t0/2\ty\n"):
        with refused("bad_history"):
            parse_history(bad)


def test_stubs_fill_gaps_and_a_real_history_replaces_a_stub(data_dir: Path) -> None:
    write_stubs(data_dir, 5)
    write_history_chain(data_dir, 4, REAL_4)
    write_stubs(data_dir, 6)
    assert history_files(data_dir) == {2: STUB, 3: STUB, 4: REAL_4, 5: STUB}
    mode = (data_dir / "pg_wal" / "00000002.history").stat().st_mode & 0o777
    assert mode == 0o600


def test_stubs_above_the_newest_real_timeline_are_removed(data_dir: Path) -> None:
    write_history_chain(data_dir, 4, REAL_4)
    write_stubs(data_dir, 7)
    remove_trailing_stubs(data_dir)
    assert sorted(history_files(data_dir)) == [2, 3, 4]
    (data_dir / "pg_wal" / "00000004.history").unlink()
    remove_trailing_stubs(data_dir)
    assert not history_files(data_dir)


def test_invalid_controldata_output_is_rejected() -> None:
    with refused("bad_control_file"):
        parse_controldata("pg_control version number: 1300\n")


def _segment(number: int, written: int) -> bytearray:
    """A segment in which `written` bytes are, with the header that each page begins with."""
    content = bytearray(b"w" * written)
    for page in range(0, written, 8192):
        content[page + 8 : page + 16] = (number * MB16 + page).to_bytes(8, sys.byteorder)
    return content[:written].ljust(MB16, b"\0")


@dataclass(frozen=True)
class SwitchedStandby:
    """A standby of timeline 1 that has begun timeline 2, which forks at 100,000 bytes."""

    data_dir: Path

    def __post_init__(self) -> None:
        history = f"1\t{format_lsn(3 * MB16 + 100_000)}\tno recovery target specified\n"
        (self.data_dir / "pg_wal" / "00000002.history").write_text(history)

    def file(self, timeline: int) -> Path:
        return self.data_dir / "pg_wal" / f"{timeline:08X}0000000000000003"

    def filled(self, old: bytes, new: bytes, end: int = 0) -> bytes:
        self.file(1).write_bytes(old)
        self.file(2).write_bytes(new)
        complete_first_segments(self.data_dir, end)
        return self.file(2).read_bytes()[:100_000]


def test_a_segment_that_ends_before_its_fork_is_completed(data_dir: Path) -> None:
    standby, complete = SwitchedStandby(data_dir), bytes(_segment(3, 100_000))
    for received in (0, 1, 512, 8192, 50_000, 99_999):
        assert standby.filled(complete, bytes(_segment(3, received))) == complete[:100_000]
    assert standby.filled(complete, bytes(_segment(3, 0)), end=3 * MB16 + 100_001) == bytes(100_000)


def test_sectors_that_a_power_cut_lost_are_completed(data_dir: Path) -> None:
    standby, complete = SwitchedStandby(data_dir), bytes(_segment(3, 100_000))
    torn = bytearray(_segment(3, 200_000))
    for sector in (0, 7, 100, 150):
        torn[sector * 512 : sector * 512 + 512] = bytes(512)
    assert standby.filled(complete, bytes(torn)) == complete[:100_000]


def test_what_only_the_new_segment_has_stays(data_dir: Path) -> None:
    """The parent's came to an end before the fork: the rest was never received on timeline 1."""
    standby, complete = SwitchedStandby(data_dir), bytes(_segment(3, 100_000))
    recycled = bytes(_segment(3, 60_000)[:65536]) + bytes(_segment(1, MB16)[65536:])
    for old in (bytes(_segment(3, 60_000)), recycled, bytes(_segment(3, 99_000))):
        assert standby.filled(old, complete) == complete[:100_000]


def test_nothing_is_copied_from_a_recycled_segment(data_dir: Path) -> None:
    """It was made ready for timeline 1, which never came there; zeros may be what was written."""
    standby, complete = SwitchedStandby(data_dir), _segment(3, 100_000)
    complete[51_200:51_712] = bytes(512)
    assert standby.filled(bytes(_segment(1, MB16)), bytes(complete)) == complete[:100_000]


@pytest.mark.parametrize("left_2_at", [100_000, 120_000])
def test_a_hole_is_filled_from_the_newest_ancestor_that_is_there(
    data_dir: Path, left_2_at: int
) -> None:
    """Timeline 3 was started by a server that had only the history file of timeline 2. After the
    fork of timeline 2, timeline 1's file may have WAL that belongs to no other timeline."""
    standby, complete = SwitchedStandby(data_dir), bytes(_segment(3, 200_000))
    left = 3 * MB16 + left_2_at
    history = f"1\t{format_lsn(3 * MB16 + 100_000)}\tx\n2\t{format_lsn(left)}\tx\n"
    (data_dir / "pg_wal" / "00000003.history").write_text(history)
    write_stubs(data_dir, 4)
    standby.file(1).write_bytes(complete)
    standby.file(3).write_bytes(_segment(3, 8192))
    complete_first_segments(data_dir)
    assert standby.file(3).read_bytes() == complete[:100_000].ljust(MB16, b"\0")
