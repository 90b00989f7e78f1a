"""A restore starts from a backup whose WAL reaches the target. These tests need no server."""

from dataclasses import replace
from datetime import timedelta

import pytest

from pgregent.core.errors import Refused
from pgregent.operations.backups.decisions import backup_choice, coverage
from pgregent.operations.backups.decisions.route import ArchiveListing
from pgregent.operations.backups.decisions.target import EndOfArchive, LsnTarget, TimeTarget
from tests.operations.backups.decisions.facts import (
    SIZE,
    archive_of,
    backup,
    forked_at,
    history_of,
    minute,
)
from tests.rigs.refusals import refused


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


def test_a_backup_that_ends_exactly_at_the_target_is_used() -> None:
    backups = [backup(1), backup(3)]
    for target in (LsnTarget(backup(3).end_lsn), TimeTarget(minute(3))):
        assert backup_choice.candidates(backups, target, {}) == [backup(3), backup(1)]
    assert backup_choice.choose_cluster(backups, minute(3), 1, "") == backup(3)
    assert backup_choice.choose_cluster(backups, minute(2), 1, "") == backup(1)
    assert backup_choice.first_segment_to_search(backup(3), minute(3) + timedelta(seconds=1)) == 3


def test_a_backup_without_any_commit_precedes_every_time() -> None:
    assert backup_choice.has_no_later_commit(None, minute(3))


def test_a_backup_that_ends_exactly_at_the_fork_is_used() -> None:
    def archive(fork: int) -> ArchiveListing:
        return archive_of({}, {2: history_of({1: fork})})

    assert archive(backup(1).end_lsn).leads_to(backup(1), 2)
    assert not archive(backup(1).end_lsn - 1).leads_to(backup(1), 2)


def test_a_backup_of_a_sibling_timeline_is_left_out() -> None:
    archive = archive_of({}, {2: forked_at(2), 3: forked_at(9)})
    backups = [backup(1), backup(4, timeline=2)]
    assert backup_choice.in_history(backups, archive, 3) == [backup(1)]


def test_clean_backups_keep_their_order() -> None:
    archive = archive_of({1: [1, 2, 3]}, {})
    assert backup_choice.clean_first([backup(3), backup(1)], archive, 1) == [backup(3), backup(1)]


def test_one_clean_backup_that_leads_as_far_is_preferred_to_damaged_pages() -> None:
    damaged = replace(backup(5), has_damaged_pages=True)
    archive = archive_of({1: [1, 3, 4, 5]}, {})
    assert backup_choice.clean_first([damaged, backup(3), backup(1)], archive, 1)[0] == backup(3)
    assert backup_choice.clean_first([damaged], archive, 1) == [damaged]


def test_without_a_label_every_backup_is_allowed() -> None:
    assert backup_choice.with_label([backup(1), backup(2)], "", ()) == [backup(1), backup(2)]


def test_an_unknown_label_is_refused_with_the_choices_and_the_repositorys_warnings() -> None:
    with refused("no_backup", backup(1).label, "repo2 is unreadable"):
        backup_choice.with_label([backup(1)], "7", ["repo2 is unreadable"])


def test_a_relative_path_names_no_backup_with_an_absolute_one() -> None:
    relative = replace(backup(2), label="backups/1")
    assert backup_choice.with_label([backup(1), relative], "/backups/1", ()) == [backup(1)]
    assert backup_choice.with_label([backup(1), relative], "backups/1", ()) == [relative]


@pytest.mark.parametrize("label", ["", "7"])
def test_a_source_without_backups_is_named(label: str) -> None:
    named = backup_choice.with_label([], label, ())
    with refused("", "the stanza main"):
        backup_choice.choose_cluster(named, None, 1, "the stanza main")


def test_a_target_before_all_backups_is_refused_with_the_oldest_one() -> None:
    backups = [backup(2), backup(3)]
    with refused("", backup(2).label):
        backup_choice.choose_cluster(backups, minute(1), 1, "")
    with refused("", backup(2).label):
        raise backup_choice.no_candidate(backups, {}, "")


def test_damage_is_reported_if_it_leaves_no_backup() -> None:
    damaged = {backup(2).label: "base/5/6 is missing"}
    with refused("damaged_backup", "base/5/6", "--set"):
        raise backup_choice.no_candidate([backup(2)], damaged, "2")
    assert "--set" not in str(backup_choice.no_candidate([backup(2)], damaged, ""))


def test_the_newest_backup_that_was_passed_over_is_pointed_out() -> None:
    backups = [backup(1), backup(2), backup(3, system_id=2), backup(4, system_id=2)]

    def named(at_minute: int | None) -> list[int]:
        at = None if at_minute is None else minute(at_minute)
        text = " ".join(backup_choice.newer_backup_warnings(backups, backup(2), at))
        return [number for number in range(1, 5) if backup(number).label in text]

    assert (named(None), named(3), named(2)) == ([4], [3], [])
