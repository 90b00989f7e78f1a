"""A restore starts from a backup whose WAL reaches the target. These tests need no server."""

from dataclasses import replace

import pytest

from pgregent.backups.decisions import backup_choice, coverage
from pgregent.backups.decisions.target import EndOfArchive, LsnTarget, TimeTarget
from pgregent.core.errors import Refused
from tests.backups.decisions.facts import SIZE, archive_of, backup, forked_at, minute


def test_the_newest_intact_backup_before_the_target_comes_first() -> None:
    backups = [backup(1), backup(3), backup(5)]
    for target in (LsnTarget(backup(5).end_lsn - 1), TimeTarget(minute(4))):
        assert backup_choice.candidates(backups, target, {}) == [backup(3), backup(1)], "too late"
    damaged = {backup(3).label: "a file is missing"}
    assert backup_choice.candidates(backups, EndOfArchive(), damaged) == [backup(5), backup(1)]


def test_a_backup_with_damaged_pages_is_used_only_after_a_gap() -> None:
    damaged = replace(backup(3), has_damaged_pages=True)
    for numbers, best in (([1, 2, 3], backup(1)), ([1, 3], damaged)):
        archive = archive_of({1: numbers}, {})
        assert backup_choice.clean_first([damaged, backup(1)], archive, 1)[0] == best


def test_a_backup_in_the_second_of_the_target_is_judged_by_its_commits() -> None:
    assert backup_choice.first_segment_to_search(backup(3), minute(4)) == 3
    assert backup_choice.first_segment_to_search(backup(3), minute(3.01)) == 0
    assert backup_choice.has_no_later_commit(minute(3), minute(3))
    assert not backup_choice.has_no_later_commit(minute(3.01), minute(3))


def test_a_backup_from_after_the_fork_is_left_out() -> None:
    archive = archive_of({}, {2: forked_at(2)})
    usable = [backup(1), backup(4, timeline=2)]
    assert backup_choice.in_history([backup(3), *usable], archive, 2) == usable, "abandoned"
    with pytest.raises(Refused):
        backup_choice.in_history([backup(3)], archive, 2)


def test_the_members_own_cluster_is_preferred() -> None:
    backups = [backup(1), backup(2, system_id=2)]
    assert backup_choice.choose_cluster(backups, None, 1, "") == backups[0], "another cluster"
    assert backup_choice.choose_cluster(backups, None, None, "") == backups[1]
    assert backup_choice.choose_cluster(backups, minute(1.5), 2, "") == backups[0]


def test_a_label_is_a_path_or_a_name() -> None:
    backups = [backup(1), backup(11)]
    for label in ("1", " ./1/ ", "/backups//1/"):
        assert backup_choice.with_label(backups, label, ()) == [backup(1)], "another backup"
    for label in ("/1", "backups/1", " "):
        with pytest.raises(Refused):
            backup_choice.with_label(backups, label, ())


def test_no_restore_ends_silently_at_a_gap() -> None:
    route = archive_of({1: [1, 2, 4]}, {}).route(backup(1), 1)
    coverage.require_lsn(route, LsnTarget(3 * SIZE))
    with pytest.raises(Refused):
        coverage.require_lsn(route, LsnTarget(3 * SIZE + 1))
    with pytest.raises(Refused):
        coverage.check_end(route, 1)
    with pytest.raises(Refused):
        coverage.to_the_end(route, EndOfArchive(), SIZE)
