"""An archive's names are reduced to ranges, from which a restore finds its segments."""

import tracemalloc
from pathlib import Path

from pgregent.backups.decisions.archived_names import ArchivedNames
from pgregent.backups.decisions.route import ArchiveListing
from pgregent.backups.repositories.listing import read_names
from pgregent.utilities.wal_names import segment_name
from tests.backups.decisions.facts import SIZE, archive_of, backup, forked_at, names_of


async def test_a_listing_and_a_directory_give_the_same_names(tmp_path: Path) -> None:
    whole = [segment_name(1, number, SIZE) for number in (254, 255, 256, 300)]
    others = (f"{segment_name(1, 301, SIZE)}.partial", "00000002.history")
    ignored = (f"{segment_name(1, 7, SIZE)}.00000028.backup", f"{segment_name(1, 8, SIZE)}.tmp")
    (archive := tmp_path / "archive").mkdir()
    for name in (*whole, *others, *ignored):
        (archive / name).touch()
    stored = [f"{name[:16]}/{name}-{'a' * 40}.zst" for name in (*whole, others[0])]
    unfinished = f"{segment_name(1, 9, SIZE)}-{'a' * 40}.zst.pgbackrest.tmp"
    (listing := tmp_path / "listing").write_text("\n".join((*stored, others[1], unfinished)))
    names = await read_names(archive)
    assert names == await read_names(listing) == names_of({1: [254, 255, 256, 300]}, *others)
    assert names.ranges(1, SIZE) == [range(254, 257), range(300, 301)]


def test_segments_follow_the_history_and_act_as_a_list() -> None:
    archive = archive_of({1: [1, 2, 3, 4], 2: [4, 5, 7]}, {2: forked_at(3)})
    segments = archive.segments(2)
    found = [(int(one.name[:8]), one.number, one.is_whole) for one in segments]
    assert found == [(1, 1, True), (1, 2, True), (1, 3, False), *((2, n, True) for n in (4, 5, 7))]
    as_list = list(segments)
    assert list(reversed(segments)) == as_list[::-1] and list(segments[1:-1]) == as_list[1:-1]
    assert list(segments.between(2, 7)) == as_list[1:5] and not segments[:0]
    assert (segments.find(6), segments.find(7)) == (None, as_list[-1])
    assert [one.number for one in archive.segments(1).without(segments)] == [3, 4]


def test_a_route_through_millions_of_segments_needs_little_memory() -> None:
    names = ArchivedNames({f"00000001{high:08X}": (1 << 256) - 1 for high in range(7500)})
    tracemalloc.start()
    try:
        route = ArchiveListing(backup(1), names, {}).route(backup(1), 1)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert (len(route.segments), route.gap) == (7500 * 256 - 1, "")
    assert peak < 5 << 20
