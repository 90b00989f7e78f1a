"""`pgbackrest info` does not report the size of WAL segments, so it is inferred."""

import pytest

from pgregent.backups.repositories.pgbackrest import infer_segment_size


@pytest.mark.parametrize(
    ("stop", "number", "own", "size"),
    [("1/138", 0, 4, 4), ("1/138", 0, 16, 16), ("1/400138", 1, 16, 4), ("1/400138", 0, 4, 16)],
)
def test_a_backup_that_starts_in_a_segment_with_the_same_name_for_all_sizes(
    stop: str, number: int, own: int, size: int
) -> None:
    names = {"start": "000000010000000100000000", "stop": f"0000000100000001{number:08X}"}
    backup = {"lsn": {"start": "1/28", "stop": stop}, "archive": names}
    assert infer_segment_size([backup], own << 20) == size << 20
