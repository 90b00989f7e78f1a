"""An archive's names are reduced to ranges, from which a restore finds its segments."""

import tracemalloc
from itertools import product
from pathlib import Path

from pgregent.common.utilities.wal_names import segment_name
from pgregent.operations.backups.decisions.route import ArchiveListing
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.listing import read_names
from tests.operations.backups.decisions.facts import (
    SIZE,
    archive_of,
    backup,
    forked_at,
    names_of,
    partial,
    whole,
)


async def test_a_listing_and_a_directory_give_the_same_names(tmp_path: Path) -> None:
    complete = [segment_name(1, number, SIZE) for number in (254, 255, 256, 300)]
    others = (f"{segment_name(1, 301, SIZE)}.partial", "00000002.history")
    ignored = (f"{segment_name(1, 7, SIZE)}.00000028.backup", f"{segment_name(1, 8, SIZE)}.tmp")
    (archive := tmp_path / "archive").mkdir()
    for name in (*complete, *others, *ignored):
        (archive / name).touch()
    stored = [f"{name[:16]}/{name}-{'a' * 40}.zst" for name in (*complete, others[0])]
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


def test_the_names_of_several_repositories_add_up() -> None:
    first = names_of({1: [1, 3, 255]}, "00000002.history")
    names = ArchivedNames.union([first, names_of({1: [4, 256], 2: [5]}, partial(1, 5))])
    assert names.ranges(1, SIZE) == [range(1, 2), range(3, 5), range(255, 257)]
    present = [whole(1, 1), whole(1, 256), whole(2, 5), partial(1, 5), "00000002.history"]
    missing = [whole(1, 2), whole(1, 5), whole(3, 1), partial(1, 1), "00000003.history"]
    assert [name for name in (*present, *missing) if name in names] == present
    assert (names.timelines, names.partial) == ({1, 2}, [partial(1, 5)])


def test_a_gap_between_two_directories_is_kept() -> None:
    for before, after in product((253, 254, 255), (256, 257, 258)):
        ranges = names_of({1: [before, after]}).ranges(1, SIZE)
        assert [number for numbers in ranges for number in numbers] == [before, after]


def test_an_empty_directory_is_no_wal_of_its_timeline() -> None:
    assert ArchivedNames({"0000000100000000": 1, "0000000200000000": 0}).timelines == {1}


def test_every_segment_is_found_by_its_number_and_by_its_position() -> None:
    numbers = [1, 2, 3, 5, 8, 9]
    segments = archive_of({1: numbers}, {}).segments(1)
    assert [number for number in range(11) if segments.find(number)] == numbers
    for first in range(len(numbers)):
        assert segments[first].number == numbers[first]
        for stop in range(len(numbers) + 1):
            assert [one.number for one in segments[first:stop]] == numbers[first:stop]


def test_a_search_skips_only_the_files_that_it_has_read() -> None:
    segments = archive_of({1: range(1, 7)}, {}).segments(1)
    read = archive_of({1: [2, 4]}, {}, partial(1, 6)).segments(1)
    assert [one.number for one in segments.without(read)] == [1, 3, 5, 6]
