"""`pgbackrest info` does not report the size of WAL segments, so it is inferred."""

import pytest

from pgregent.common.utilities.wal_names import parse_lsn
from pgregent.postgres.pgbackrest.decisions.stanzas import WalRange, infer_segment_size


@pytest.mark.parametrize(
    ("stop", "number", "own", "size"),
    [("1/138", 0, 4, 4), ("1/138", 0, 16, 16), ("1/400138", 1, 16, 4), ("1/400138", 0, 4, 16)],
)
def test_a_backup_that_starts_in_a_segment_with_the_same_name_for_all_sizes(
    stop: str, number: int, own: int, size: int
) -> None:
    wal = WalRange(
        start_lsn=parse_lsn("1/28"),
        start_segment="000000010000000100000000",
        end_lsn=parse_lsn(stop),
        end_segment=f"0000000100000001{number:08X}",
    )
    assert infer_segment_size([wal], [mb << 20 for mb in (own, 16, 1, 2, 4, 8)]) == size << 20


@pytest.mark.parametrize(("last", "size"), [(2, 16 << 20), (3, 16 << 20), (4, None)])
def test_an_end_on_a_boundary_may_be_counted_to_either_segment(last: int, size: int | None) -> None:
    wal = WalRange(
        start_lsn=parse_lsn("0/2000028"),
        start_segment="000000070000000000000002",
        end_lsn=parse_lsn("0/3000000"),
        end_segment=f"0000000700000000{last:08X}",
    )
    assert infer_segment_size([wal], [4 << 20, 16 << 20]) == size
