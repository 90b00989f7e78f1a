"""A restore knows how far the archived WAL leads from a backup, and refuses a target beyond that.
These tests need no server."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime

import pytest

from pgregent.common.utilities.timeline_history import STUB
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused
from pgregent.operations.backups.decisions import coverage
from pgregent.operations.backups.decisions.route import ArchiveListing, Route
from pgregent.operations.backups.decisions.target import EndOfArchive, LsnTarget, TimeTarget
from tests.operations.backups.decisions.facts import (
    SIZE,
    archive_of,
    backup,
    forked_at,
    history_of,
    minute,
    partial,
    whole,
)
from tests.rigs.refusals import refused

HALF = SIZE // 2
LONG = replace(backup(1), end_lsn=3 * SIZE + 400)
"""A backup that began in segment 1, and ended in segment 3."""


def summary(route: Route) -> tuple[list[str], int, str]:
    return [segment.name for segment in route.segments], route.end, route.gap


def through(*numbers: int) -> Route:
    """Return the route from the backup in segment 1, if timeline 1 has these segments."""
    return archive_of({1: numbers}, {}).route(backup(1), 1)


def test_a_route_leads_from_the_backup_to_the_first_missing_segment() -> None:
    assert summary(through(0, 1, 2)) == ([whole(1, 1), whole(1, 2)], 3 * SIZE, "")
    assert summary(through(1, 3)) == ([whole(1, 1)], 2 * SIZE, whole(1, 2))
    assert summary(through(1, 9)) == ([whole(1, 1)], 2 * SIZE, whole(1, 2))
    assert summary(through(2)) == ([], SIZE, whole(1, 1))


def test_a_partial_segment_ends_a_route() -> None:
    def route(*numbers: int) -> Route:
        return archive_of({1: numbers}, {}, partial(1, 2)).route(backup(1), 1)

    assert summary(route(1)) == ([whole(1, 1), partial(1, 2)], 3 * SIZE, "")
    assert summary(route(1, 3)) == ([whole(1, 1), partial(1, 2)], 3 * SIZE, whole(1, 2))
    assert summary(route(1, 2)) == ([whole(1, 1), whole(1, 2)], 3 * SIZE, "")
    assert [segment.is_whole for segment in route(1).segments] == [True, False]


@pytest.mark.parametrize(
    ("segments", "others", "last", "end"),
    [
        pytest.param({1: [1, 2], 2: [2]}, [], whole(2, 2), 3 * SIZE, id="complete"),
        pytest.param({1: [1, 2]}, [partial(2, 2)], partial(2, 2), 3 * SIZE, id="partial"),
        pytest.param({1: [1, 2, 3]}, [], whole(1, 2), 2 * SIZE + HALF, id="parent"),
        pytest.param({1: [1]}, [partial(1, 2)], partial(1, 2), 2 * SIZE + HALF, id="cut parent"),
        pytest.param({1: [1, 2]}, [partial(1, 2)], whole(1, 2), 2 * SIZE + HALF, id="both parents"),
    ],
)
def test_at_a_fork_the_file_with_the_most_of_the_chosen_history_is_used(
    segments: Mapping[int, Sequence[int]], others: list[str], last: str, end: int
) -> None:
    route = archive_of(segments, {2: forked_at(2)}, *others).route(backup(1), 2)
    assert summary(route) == ([whole(1, 1), last], end, "")


def test_a_parents_file_does_not_hide_that_a_timeline_lacks_its_first_segment() -> None:
    route = archive_of({1: [1, 2], 2: [3]}, {2: forked_at(2)}).route(backup(1), 2)
    assert (route.end, route.gap) == (2 * SIZE + HALF, whole(2, 2))


def test_after_two_failovers_in_one_segment_the_later_parent_is_used() -> None:
    histories = {3: history_of({1: 2 * SIZE + 100, 2: 2 * SIZE + 200})}
    both = archive_of({1: [1, 2], 2: [2]}, histories).route(backup(1), 3)
    assert summary(both) == ([whole(1, 1), whole(2, 2)], 2 * SIZE + 200, "")
    first = archive_of({1: [1, 2]}, histories).route(backup(1), 3)
    assert summary(first) == ([whole(1, 1), whole(1, 2)], 2 * SIZE + 100, "")


def test_a_parents_wal_after_its_fork_is_never_used() -> None:
    on_boundary = archive_of({1: [1, 2, 3]}, {2: history_of({1: 2 * SIZE})})
    assert [segment.name for segment in on_boundary.segments(2)] == [whole(1, 1)]
    histories = {3: history_of({1: 2 * SIZE + HALF, 2: 3 * SIZE + HALF})}
    later = archive_of({1: [1, 2, 3], 2: [2]}, histories)
    assert [segment.name for segment in later.segments(3)] == [whole(1, 1), whole(2, 2)]


def test_the_archive_need_not_have_the_wal_that_a_backup_contains() -> None:
    def route(*numbers: int) -> Route:
        return archive_of({1: numbers}, {}).route(replace(LONG, has_wal=True), 1)

    assert summary(route()) == ([], LONG.end_lsn, "")
    assert summary(route(3, 4)) == ([whole(1, 3), whole(1, 4)], 5 * SIZE, "")
    assert summary(route(4)) == ([], LONG.end_lsn, whole(1, 3))
    coverage.require_backup_end(route(), LONG)


def test_no_partial_segment_is_replayed_in_place_of_a_backups_own_wal() -> None:
    route = archive_of({1: [3]}, {}, partial(1, 2)).route(replace(LONG, has_wal=True), 1)
    assert summary(route) == ([whole(1, 3)], 4 * SIZE, "")


def test_a_parents_file_does_not_shorten_the_wal_of_a_backup() -> None:
    taken = replace(backup(2, timeline=2), end_lsn=3 * SIZE - 100, has_wal=True)
    route = archive_of({1: [2]}, {2: forked_at(2)}).route(taken, 2)
    assert summary(route) == ([], taken.end_lsn, "")


def test_the_archive_must_reach_the_end_of_the_backup() -> None:
    def check(*numbers: int) -> None:
        coverage.require_backup_end(archive_of({1: numbers}, {}).route(LONG, 1), LONG)

    check(1, 2, 3)
    with refused("", LONG.label):
        check(1, 2)
    with refused("", whole(1, 2)):
        check(1, 3)


def test_a_backup_that_ends_on_a_boundary_needs_no_later_segment() -> None:
    coverage.require_backup_end(through(1), replace(backup(1), end_lsn=2 * SIZE))


def test_an_lsn_must_be_within_the_archive() -> None:
    route = through(1, 2)
    coverage.require_lsn(route, LsnTarget(route.end))
    coverage.require_lsn(route, LsnTarget(route.end - 1, inclusive=True))
    for target in (LsnTarget(route.end + 1), LsnTarget(route.end, inclusive=True)):
        with pytest.raises(Refused):
            coverage.require_lsn(route, target)


def test_a_target_after_a_gap_is_refused_with_the_missing_file_and_the_last_lsn() -> None:
    route = through(1, 2, 4)
    with refused("", whole(1, 3), format_lsn(3 * SIZE)):
        coverage.require_lsn(route, LsnTarget(4 * SIZE))
    with refused("", whole(1, 3), format_lsn(3 * SIZE)):
        coverage.check_time_after_end(route, 1, minute(2), is_abandoned=True, is_requested=False)


def test_a_restore_warns_if_the_newest_timeline_has_archived_nothing() -> None:
    def warnings(segments: Mapping[int, Sequence[int]]) -> list[str]:
        return coverage.check_end(archive_of(segments, {2: forked_at(2)}).route(backup(1), 2), 2)

    assert len(warnings({1: [1, 2]})) == 1
    assert warnings({1: [1], 2: [2]}) == []
    self_contained = archive_of({}, {}).route(replace(LONG, has_wal=True), 1)
    assert coverage.check_end(self_contained, 1) == []


@pytest.mark.parametrize("last", [minute(2), None])
def test_a_time_after_the_last_commit_is_accepted_only_on_an_abandoned_timeline(
    last: datetime | None,
) -> None:
    def check(*, is_abandoned: bool, is_requested: bool = False) -> list[str]:
        return coverage.check_time_after_end(
            through(1, 2), 1, last, is_abandoned=is_abandoned, is_requested=is_requested
        )

    [warning] = check(is_abandoned=True)
    assert ("2026-01-01 00:02:00" in warning) == (last is not None)
    with pytest.raises(Refused) as raised:
        check(is_abandoned=False)
    assert "--timeline" not in str(raised.value)
    # Without that option, the advised command would restore another timeline.
    with refused("", "--timeline 1"):
        check(is_abandoned=False, is_requested=True)


def test_an_lsn_at_the_end_of_the_archive_holds_although_the_archive_has_grown() -> None:
    grown = through(1, 2, 3, 5)
    for lsn in (3 * SIZE, 2 * SIZE + 1):
        replayed = coverage.to_the_end(grown, LsnTarget(lsn), SIZE)
        assert summary(replayed) == ([whole(1, 1), whole(1, 2)], lsn, "")


def test_a_restore_without_an_lsn_replays_the_whole_route() -> None:
    for target in (EndOfArchive(), TimeTarget(minute(9))):
        assert summary(coverage.to_the_end(through(1, 2), target, SIZE)) == summary(through(1, 2))


@pytest.mark.parametrize(
    "archive",
    [
        pytest.param(archive_of({1: [1], 26: [2]}, {}), id="segment"),
        pytest.param(archive_of({1: [1]}, {}, partial(26, 2)), id="partial segment"),
        pytest.param(archive_of({1: [1]}, {26: STUB}, "0000001A.history"), id="placeholder"),
        pytest.param(replace(archive_of({1: [1]}, {}), sample=backup(2, timeline=26)), id="backup"),
    ],
)
def test_every_trace_of_a_timeline_keeps_a_restore_from_reusing_it(archive: ArchiveListing) -> None:
    assert archive.newest_timeline == 26
