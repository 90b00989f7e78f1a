"""A usable backup can restore this cluster up to now. These tests need no server."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from pgregent.common.utilities.timeline_history import STUB, parse_history, real_forks
from pgregent.common.utilities.wal_names import segment_name
from pgregent.operations.backups.decisions import backup_plan
from pgregent.postgres.pgbackrest.decisions.lineage import Lineage
from pgregent.postgres.pgbackrest.decisions.stanzas import ListedBackup, WalRange
from pgregent.postgres.pgbackrest.decisions.usable import (
    Assessment,
    BackupFacts,
    Contents,
    OwnHistory,
    assess,
    flaw_of,
    is_in_history,
    judge,
)
from tests.operations.backups.decisions.facts import SIZE, forked_at, history_of, names_of
from tests.postgres.pgbackrest.decisions.usable_helpers import cluster, taken


def contents(
    backups: Sequence[ListedBackup], segments: Mapping[int, Sequence[int]], *others: str
) -> Contents:
    return Contents(backups=backups, names=names_of(segments, *others), timelines=set(segments))


def healthy(*backups: ListedBackup) -> Assessment:
    """The cluster has left timeline 1 in segment 50, and its archive is complete."""
    found = contents(backups, {1: range(70), 3: range(50, 100)}, "00000003.history")
    return assess(1, cluster(100, timeline=3, fork=50), found)


def test_only_a_whole_clean_backup_of_the_own_history_is_usable() -> None:
    other = replace(taken(2), stored=replace(taken(2).stored, system_id="2"))
    dependent = replace(taken(4, "diff"), references=("3",))
    backups = [taken(1), other, taken(3), dependent, taken(5, damaged=True), taken(7)]
    found = contents(backups, {1: range(9), 2: [6, 7]}, "00000002.history")
    found = replace(found, lost={"3"})
    own = cluster(8, timeline=2, fork=6)
    flaws = [flaw_of(backup, own, found) for backup in backups]
    expected = ["", "other_cluster", "lost", "lost", "damaged_pages", "other_history"]
    assert flaws == expected, "wrong flaws"
    assert assess(1, own, found).usable == taken(1).stored


def test_all_wal_that_the_primary_has_archived_must_follow() -> None:
    def gap(archived_below: int, *numbers: int) -> str:
        found = assess(1, cluster(archived_below), contents([taken(255)], {1: numbers}))
        assert (found.usable is None) == bool(found.gap), "usable despite a gap"
        return found.gap

    assert gap(258, 255, 256, 257) == ""
    assert gap(258, 255, 257) == segment_name(1, 256, SIZE), "gap overlooked"
    assert gap(258, 255, 256) == segment_name(1, 257, SIZE), "gap overlooked"
    assert gap(0, 256) == segment_name(1, 255, SIZE), "gap overlooked"
    assert gap(256, 255, 257) == "", "asynchronous archiving has no order"


def test_a_failover_is_no_gap_unless_its_files_are_missing() -> None:
    def gap(archived_below: int, segments: Mapping[int, Sequence[int]], *others: str) -> str:
        own = cluster(archived_below, timeline=2, fork=3)
        return assess(1, own, contents([taken(1)], segments, *others)).gap

    history, partial = "00000002.history", segment_name(1, 3, SIZE) + ".partial"
    assert gap(2, {1: [1], 2: [3]}) == "", "the inherited segment is still waiting"
    assert gap(3, {1: [1, 2]}, partial) == ""
    assert gap(5, {1: [1, 2], 2: [3, 4]}, partial, history) == ""
    assert gap(5, {1: [1, 2, 3], 2: [4]}, history) == segment_name(2, 3, SIZE)
    assert gap(5, {1: [1, 2], 2: [3, 4]}) == history, "history overlooked"


def test_the_history_of_every_timeline_since_the_backup_is_needed() -> None:
    found = contents([taken(1)], {1: [1, 2], 3: [3, 4]}, "00000003.history")
    own = cluster(5, timeline=3, fork=3)
    assert assess(1, own, found).gap == "", "the earlier files may still be waiting"
    own = replace(own, has_archived_histories=True)
    assert assess(1, own, found).gap == "00000002.history", "history overlooked"
    assert assess(1, own, replace(found, backups=[taken(4, timeline=3)])).gap == ""


def test_a_copys_timeline_is_foreign_but_an_abandoned_one_is_not() -> None:
    own = cluster(2)
    found = contents([taken(1)], {1: [1]})
    assert assess(1, own, replace(found, histories={2: STUB})).foreign_timeline == 0
    promoted = replace(found, histories={2: STUB, 3: forked_at(1)})
    assert assess(1, own, promoted).foreign_timeline == 3, "copy overlooked"
    assert assess(1, own, replace(found, timelines={1, 2})).foreign_timeline == 2
    abandoned = (taken(1), taken(55), taken(56, timeline=2), taken(60, timeline=3))
    assert healthy(*abandoned).foreign_timeline == 0
    assert healthy(*abandoned, taken(61, timeline=2)).foreign_timeline == 2


def test_only_a_usable_backup_expires_others() -> None:
    assert backup_plan.may_expire(healthy(taken(1), taken(2)), "2")
    assert not backup_plan.may_expire(healthy(taken(1), taken(2, damaged=True)), "2"), "expires"
    assert not backup_plan.may_expire(healthy(taken(1, timeline=4), taken(2)), "2"), "expires"
    assert not backup_plan.may_expire(assess(1, cluster(4), contents([taken(2)], {1: [2]})), "2")


def test_damaged_and_abandoned_backups_do_not_count_towards_the_retention() -> None:
    damaged = [taken(number, damaged=True) for number in (1, 3, 4)]
    found = healthy(damaged[0], taken(2), *damaged[1:], taken(55), taken(60, timeline=3))
    assert [backup_plan.retention(found, count) for count in (1, 2, 3)] == [1, 5, 7], "too few"


def test_no_backup_builds_on_one_of_another_history() -> None:
    assert backup_plan.effective_type(healthy(taken(1), taken(55)), "diff") == "full", "depends"
    assert backup_plan.effective_type(healthy(taken(1), taken(55, "diff")), "incr") == "diff"
    assert backup_plan.effective_type(healthy(taken(55), taken(60, timeline=3)), "incr") == "incr"


def test_a_failing_full_backup_leaves_room_for_the_differential_one() -> None:
    due = {"full": 10, "diff": 20}
    assert backup_plan.types_to_try(healthy(taken(1)), due, 30) == ["full", "diff"]
    assert backup_plan.types_to_try(healthy(taken(1), taken(21, "diff")), due, 30) == ["full"]
    assert backup_plan.types_to_try(healthy(), due, 30) == ["full"]
    assert backup_plan.types_to_try(healthy(taken(55)), due, 60) == ["full"]


def test_an_unusable_backup_is_replaced_but_ever_more_seldom() -> None:
    def after_gap(*numbers: int) -> Assessment:
        return assess(1, cluster(99), contents([taken(n) for n in numbers], {1: numbers}))

    due = {"full": 10}
    assert backup_plan.types_to_try(healthy(taken(11)), due, 1e9) == []
    assert backup_plan.types_to_try(after_gap(11), due, 12) == ["diff"], "not replaced"
    assert backup_plan.types_to_try(after_gap(11, 12), due, 13) == ["diff"], "an operator's backup"
    assert backup_plan.types_to_try(after_gap(11, 12), due, 600, [12]) == [], "endless"
    assert backup_plan.types_to_try(after_gap(11, 12), due, 612, [12]) == ["diff"]
    assert backup_plan.replacement_time(after_gap(1, 11, 12, 13), due, [1, 12, 13]) == 1213


def test_a_backup_of_a_stopped_server_is_neither_usable_nor_a_copys() -> None:
    offline = replace(taken(2, timeline=4), wal=None)
    assert flaw_of(offline, cluster(3), contents([offline], {1: [2]})) == "other_history"
    found = healthy(offline)
    assert (found.usable, found.gap, found.strays, found.foreign_timeline) == (None, "", [], 0)


def test_the_backups_from_before_a_major_upgrade_do_not_count() -> None:
    old = replace(taken(2), stored=replace(taken(2).stored, system_id="0"))
    assert not is_in_history(old, cluster(3))
    found = healthy(old)
    assert (found.usable, found.own, found.strays) == (None, [], [])


def test_a_backup_whose_wal_ends_on_a_boundary_needs_no_later_segment() -> None:
    wal = WalRange(start_lsn=SIZE + 40, start_segment="", end_lsn=2 * SIZE, end_segment="")
    backup = replace(taken(1), wal=wal)
    assert flaw_of(backup, cluster(2), contents([backup], {1: [1]})) == ""
    assert flaw_of(backup, cluster(3), contents([backup], {1: [1]})) == "archive_gap"


def test_a_new_backup_ends_the_alert_about_a_gap() -> None:
    found = assess(1, cluster(5), contents([taken(1), taken(3)], {1: [1, 3, 4]}))
    assert (found.usable, found.gap) == (taken(3).stored, "")


def test_a_history_file_is_due_once_wal_of_its_timeline_is_archived() -> None:
    def gap(archived_below: int) -> str:
        history = history_of({1: 2 * SIZE + 40, 2: 4 * SIZE + 40})
        lineage = Lineage(timeline=3, history=history, size=SIZE)
        own = OwnHistory(system_id="1", lineage=lineage, archived_below=archived_below)
        found = contents([taken(1)], {1: [1], 2: [2, 3], 3: [4]}, "00000002.history")
        return assess(1, own, found).gap

    assert (gap(4), gap(5)) == ("", "00000003.history")


def test_the_highest_timeline_of_a_copy_is_reported() -> None:
    assert healthy(taken(1), taken(60, timeline=4), taken(61, timeline=5)).foreign_timeline == 5


def test_a_backup_is_a_copys_only_if_it_began_after_one_on_a_higher_timeline() -> None:
    def is_foreign(stray: ListedBackup) -> bool:
        return healthy(taken(1), taken(60, timeline=3), stray).has_foreign_backup

    assert [is_foreign(taken(second)) for second in (59, 60, 61)] == [False, False, True]
    assert not healthy(taken(1), taken(55)).has_foreign_backup


def test_nothing_expires_without_a_usable_backup() -> None:
    assert not backup_plan.may_expire(healthy(), "2")


def test_only_full_backups_count_for_the_retention() -> None:
    diffs = (taken(3, "diff", damaged=True), taken(5, "diff"), taken(55, "diff"))
    assert backup_plan.retention(healthy(taken(1), taken(2, damaged=True), *diffs), 1) == 2


def test_the_oldest_sound_backup_stays_beside_a_damaged_one_of_the_same_second() -> None:
    damaged = replace(taken(2), stored=replace(taken(2, damaged=True).stored, label="damaged"))
    assert backup_plan.retention(healthy(taken(2), damaged), 1) == 2


def test_a_backup_keeps_its_type_if_it_depends_on_nothing_abandoned() -> None:
    assert backup_plan.effective_type(healthy(), "incr") == "incr"
    for wanted in ("full", "diff"):
        assert backup_plan.effective_type(healthy(taken(1), taken(55, "diff")), wanted) == wanted
    later = taken(60, "diff", timeline=3)
    assert backup_plan.effective_type(healthy(taken(1), taken(55), later), "incr") == "full"
    assert backup_plan.effective_type(healthy(taken(1), taken(55, "diff"), later), "incr") == "incr"


def test_a_failed_full_backup_is_not_repeated_under_another_name() -> None:
    due = {"full": 70, "diff": 80}
    assert backup_plan.types_to_try(healthy(taken(1), taken(55)), due, 90) == ["full"]
    assert backup_plan.types_to_try(healthy(taken(1, "diff")), due, 90) == ["full"]
    assert backup_plan.types_to_try(healthy(taken(1), taken(2, "diff")), due, 90) == [
        "full",
        "diff",
    ]


def test_a_replacement_comes_before_an_incremental_backup_and_is_tried_once() -> None:
    after_gap = assess(1, cluster(99), contents([taken(11)], {1: [11]}))
    assert backup_plan.types_to_try(after_gap, {"full": 10, "incr": 20}, 30) == ["diff", "incr"]
    assert backup_plan.types_to_try(after_gap, {"full": 10, "diff": 20}, 30) == ["diff"]


def test_each_scheduled_backup_ends_the_pause_between_replacements() -> None:
    unusable = healthy()
    due = {"full": 10, "diff": 100}
    assert backup_plan.replacement_time(unusable, due, [20, 99]) <= 100
    pauses = [backup_plan.replacement_time(unusable, due, [100] * n) - 100 for n in (1, 2, 3)]
    assert pauses == [10 * 60, 20 * 60, 40 * 60]


def without_files_of(label: str, *backups: ListedBackup) -> Assessment:
    return assess(1, cluster(9), replace(contents(backups, {1: range(9)}), incomplete={label}))


def test_a_backup_with_missing_files_is_not_usable_and_neither_is_one_that_depends_on_it() -> None:
    found = without_files_of("2", taken(1), taken(2), replace(taken(3, "diff"), references=("2",)))
    assert (found.usable, found.incomplete) == (taken(1).stored, ["2"])
    assert backup_plan.types_to_try(found, {"full": 2, "diff": 3}, 4) == ["full"]


def test_nothing_is_built_on_missing_files() -> None:
    backups = (taken(1), replace(taken(2, "diff"), references=("1",)))
    assert backup_plan.effective_type(without_files_of("1", *backups), "diff") == "full"
    assert backup_plan.effective_type(without_files_of("2", *backups), "incr") == "diff"


def test_a_full_backup_with_missing_files_does_not_count_for_the_retention() -> None:
    backups = (taken(1), taken(2), taken(3))
    assert backup_plan.retention(without_files_of("2", *backups), 2) == 3
    forgotten = replace(contents(backups, {1: range(9)}), lost={"2"})
    assert backup_plan.retention(assess(1, cluster(9), forgotten), 2) == 2


def test_a_backup_of_any_tool_is_judged_by_its_gravest_flaw() -> None:
    lineage = Lineage(timeline=2, history=history_of({1: 500}), size=SIZE)
    facts = BackupFacts(system_id="1", timeline=1, end_lsn=500, has_damaged_pages=False)
    assert judge(facts, "1", lineage) == ""
    for change, flaw in (
        ({"has_damaged_pages": True}, "damaged_pages"),
        ({"lacks_files": True}, "lost"),
        ({"end_lsn": 501}, "other_history"),
        ({"end_lsn": None}, "other_history"),
        ({"system_id": "2"}, "other_cluster"),
    ):
        assert judge(facts := replace(facts, **change), "1", lineage) == flaw


def with_histories(backup: ListedBackup, histories: Mapping[int, bytes]) -> tuple[str, Assessment]:
    """The cluster has gone from timeline 1 over 2 to 4, and the archive has all its files."""
    forks = {1: 2 * SIZE + 20, 2: 4 * SIZE + 20}
    lineage = Lineage(timeline=4, history=history_of(forks), size=SIZE)
    own = OwnHistory(system_id="1", lineage=lineage, archived_below=6)
    names = (f"{number:08X}.history" for number in (2, 3, 4))
    right = {2: history_of({1: forks[1]}), 3: STUB, 4: history_of(forks)}
    found = contents([backup], {1: [1], 2: [2, 3], 4: [4, 5]}, *names)
    found = replace(found, histories={**right, **histories})
    return flaw_of(backup, own, found), assess(1, own, found)


def test_a_history_file_of_another_server_makes_the_backups_before_it_unusable() -> None:
    assert with_histories(taken(1), {})[0] == ""
    for timeline in (2, 4):
        for theirs in (forked_at(1), STUB, b"no history\n"):
            flaw, found = with_histories(taken(1), {timeline: theirs})
            assert (flaw, found.usable) == ("wrong_history_file", None)
            assert (found.wrong_history, found.gap) == (timeline, "")
    assert with_histories(taken(1), {2: STUB, 4: STUB})[1].wrong_history == 4


def test_only_the_history_files_from_the_backups_timeline_on_matter() -> None:
    backup = taken(5, timeline=4)
    assert with_histories(backup, {2: forked_at(1)})[1].usable == backup.stored
    assert with_histories(backup, {4: forked_at(1)})[1].wrong_history == 4
    assert with_histories(taken(1), {3: forked_at(1)})[1].wrong_history == 0


def test_a_history_file_may_have_comments_and_an_ancestor_that_was_never_reached() -> None:
    """PostgreSQL may archive the file before the agent has corrected it."""
    uncorrected = history_of({1: 2 * SIZE + 20, 2: 5 * SIZE, 3: 4 * SIZE + 20})
    assert with_histories(taken(1), {4: b"# a note\n" + uncorrected})[0] == ""


def test_the_real_forks_end_on_the_timeline_that_has_the_last_fork() -> None:
    def real(forks: Mapping[int, int]) -> dict[int, int]:
        return {e.timeline: e.switch_lsn for e in real_forks(parse_history(history_of(forks)))}

    assert real({}) == {}
    assert real({1: 10, 2: 20, 5: 30}) == {1: 10, 2: 20, 5: 30}
    assert real({1: 10, 2: 30, 3: 40, 4: 20}) == {1: 10, 2: 20}
    assert real({1: 10, 2: 10}) == {1: 10}
