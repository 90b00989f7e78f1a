"""A restore follows the cluster's own timeline, or asks for one. These tests need no server."""

from datetime import datetime, timedelta

import pytest

from pgregent.common.utilities.timeline_history import STUB, with_takeover
from pgregent.core.errors import Refused
from pgregent.operations.backups.decisions import timeline_choice
from pgregent.operations.backups.decisions.target import EndOfArchive, LsnTarget
from tests.operations.backups.decisions.facts import (
    SIZE,
    archive_of,
    backup,
    forked_at,
    history_of,
    minute,
)
from tests.rigs.refusals import refused


def test_a_time_before_a_restore_is_on_the_abandoned_timeline() -> None:
    archive = archive_of({}, {2: STUB, 3: with_takeover(forked_at(2), 3, minute(9)), 4: STUB})
    live = [
        timeline_choice.live_at(archive, [backup(1)], at) for at in (minute(8), minute(9), None)
    ]
    assert live == [1, 3, 3]
    assert timeline_choice.search_order(archive, [backup(1)], 3) == [3, 1]


def test_only_a_restore_without_a_target_follows_a_later_failover() -> None:
    archive = archive_of({}, {2: forked_at(2)})
    assert timeline_choice.after_copying(archive, backup(1), EndOfArchive(), 1) == 2
    assert timeline_choice.after_copying(archive, backup(3), EndOfArchive(), 1) == 1
    assert timeline_choice.after_copying(archive, backup(1), LsnTarget(3 * SIZE), 1) == 1


def test_a_timeline_above_the_members_own_is_refused() -> None:
    def is_own(timeline: int) -> bool:
        return timeline_choice.is_members_own(timeline, member="a", own=3, history=forked_at(2))

    assert [is_own(timeline) for timeline in (1, 2, 3)] == [True, False, True]
    with pytest.raises(Refused):
        is_own(4)


def test_a_timeline_that_went_on_beside_its_successor_is_noticed() -> None:
    histories = {2: forked_at(2)}
    assert not timeline_choice.rivals(archive_of({1: [1], 2: [2]}, histories), 2)
    rivals = timeline_choice.rivals(archive_of({1: [1, 2, 3], 2: [2]}, histories), 2)
    assert [rival.timeline for rival in rivals] == [1]
    assert timeline_choice.judge_rival(
        rivals[0], 2, last_commit=minute(2.01), replaced_at=minute(2)
    )
    with pytest.raises(Refused):
        timeline_choice.judge_rival(rivals[0], 2, last_commit=minute(3), replaced_at=minute(2))


def test_a_backup_proves_a_timeline_whose_history_file_is_missing() -> None:
    backups = [backup(1), backup(5, timeline=2)]
    times = (minute(4), minute(5), None)
    assert [timeline_choice.live_at(archive_of({}, {}), backups, at) for at in times] == [1, 2, 2]


def test_a_restore_point_is_searched_on_the_live_timeline_and_then_on_the_newest() -> None:
    archive = archive_of({}, {2: forked_at(2), 3: STUB, 4: forked_at(3), 5: forked_at(4)})
    assert timeline_choice.search_order(archive, [backup(1)], 4) == [4, 5, 2, 1]


def test_an_archived_timeline_that_ends_at_its_fork_is_no_rival() -> None:
    def rivals(fork: int) -> list[int]:
        archive = archive_of({1: [1], 2: [2], 3: [9]}, {2: history_of({1: fork})})
        return [rival.timeline for rival in timeline_choice.rivals(archive, 2)]

    assert (rivals(2 * SIZE), rivals(2 * SIZE - 1)) == ([], [1])


def test_wal_after_a_gap_shows_that_a_timeline_went_on() -> None:
    archive = archive_of({1: [1, 7], 2: [2]}, {2: forked_at(2)})
    assert [rival.end_lsn for rival in timeline_choice.rivals(archive, 2)] == [8 * SIZE]


def test_a_timeline_that_a_restore_has_ended_is_a_rival_even_without_later_wal() -> None:
    history = with_takeover(forked_at(2), 2, minute(9))
    [rival] = timeline_choice.rivals(archive_of({1: [1], 2: [2]}, {2: history}), 2)
    assert (rival.timeline, rival.replaced_at) == (1, minute(9))


def test_each_rival_is_compared_with_the_timeline_that_has_replaced_it() -> None:
    """The chosen history leads through the timelines 1, 2, 4 and 5, and 3 is a side branch."""
    history = history_of({1: 2 * SIZE, 2: 4 * SIZE, 4: 6 * SIZE})
    archive = archive_of({1: [1, 2], 2: [2, 3], 3: [3], 4: [4, 5, 6], 5: [6]}, {5: history})
    rivals = timeline_choice.rivals(archive, 5)
    found = [(rival.timeline, rival.successor, rival.fork_lsn // SIZE) for rival in rivals]
    assert found == [(4, 5, 6), (3, 4, 4), (1, 2, 2)]


def test_only_commits_well_after_the_takeover_prove_a_second_server() -> None:
    [rival] = timeline_choice.rivals(archive_of({1: [1, 2, 3], 2: [2]}, {2: forked_at(2)}), 2)

    def judge(last_commit: datetime | None, replaced_at: datetime | None) -> str:
        return timeline_choice.judge_rival(
            rival, 2, last_commit=last_commit, replaced_at=replaced_at
        )

    latest = minute(2) + timedelta(seconds=2)
    for times in ((latest, minute(2)), (None, minute(2)), (minute(9), None)):
        assert "--timeline 1" in judge(*times)
    with refused("foreign_timeline", "--timeline 1", "--timeline 2"):
        judge(latest + timedelta(milliseconds=1), minute(2))


def test_a_members_timeline_is_refused_if_another_server_has_replaced_its_history() -> None:
    def require(histories: dict[int, bytes]) -> None:
        archive = archive_of({}, histories)
        timeline_choice.require_own_history(archive, 3, own=3, history=forked_at(2))

    require({})
    require({3: with_takeover(forked_at(2), 3, minute(9))})
    with refused("foreign_timeline", "timeline 3"):
        require({3: forked_at(5)})
