"""A restore follows the cluster's own timeline, or asks for one. These tests need no server."""

import pytest

from pgregent.backups.decisions import timeline_choice
from pgregent.backups.decisions.target import EndOfArchive, LsnTarget
from pgregent.core.errors import Refused
from pgregent.utilities.timeline_history import STUB, with_takeover
from tests.backups.decisions.facts import SIZE, archive_of, backup, forked_at, minute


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
