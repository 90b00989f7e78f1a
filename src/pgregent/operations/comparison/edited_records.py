"""Gives an operator's pg_hba.conf or pg_ident.conf other records, and keeps the rest of it."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from pgregent.postgres.conf import hba
from pgregent.postgres.conf.plain_files import expand_lines

REMOVED = "# Removed by `pgregent equalize`: "


def with_records(lines: Sequence[str], wanted: Sequence[str], file: Path) -> list[str]:
    """Return the lines of this file, changed to have the `wanted` records. An entry stays
    if all its records do, also one that names other files. Any other becomes a comment. Raises
    Refused."""
    entries = [(entry, expand_lines(entry, file)) for entry in _entries(lines)]
    places = iter(_places([record for _, records in entries for record in records], wanted))
    result: list[str] = []
    comments: list[str] = []
    written = 0
    for entry, records in entries:
        found = [next(places) for _ in records]
        if not found:
            comments += entry
        elif found[0] >= 0 and found == list(range(found[0], found[0] + len(found))):
            result += [*wanted[written : found[0]], *comments, *entry]
            comments = []
            written = found[-1] + 1
        else:
            result += [*comments, *(REMOVED + line.rstrip("\\") for line in entry)]
            comments = []
    return [*result, *wanted[written:], *comments]


def _entries(lines: Iterable[str]) -> Iterator[list[str]]:
    """Yield each line with those that continue it, so that any other line may follow."""
    for entry in hba.entries(lines):
        yield [*entry, ""] if hba.is_continued(entry[-1]) else entry


def _places(present: Sequence[str], wanted: Sequence[str]) -> list[int]:
    """Return the position of each present record among the wanted ones, or -1 if it has to go."""
    free = defaultdict[hba.Record, list[int]](list)
    for place in reversed(range(len(wanted))):
        free[hba.parse_record(wanted[place])].append(place)
    equal = (free[hba.parse_record(line)] for line in present)
    return _longest_rising([left.pop() if left else -1 for left in equal])


def _longest_rising(places: Sequence[int]) -> list[int]:
    """Keep the longest rising subsequence of the places, and replace the others with -1."""
    ends: list[int] = []
    before: dict[int, int] = {}
    for place in (one for one in places if one >= 0):
        length = bisect_left(ends, place)
        before[place] = ends[length - 1] if length else -1
        ends[length : length + 1] = [place]
    kept: set[int] = set()
    place = ends[-1] if ends else -1
    while place >= 0:
        kept.add(place)
        place = before[place]
    return [one if one in kept else -1 for one in places]
