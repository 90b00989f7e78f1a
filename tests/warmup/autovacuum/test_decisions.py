"""Tests which tables are analyzed, in which order, and which members hold that up."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.core.types.register import Position
from pgregent.warmup.autovacuum import decisions
from pgregent.warmup.autovacuum.decisions import (
    Backlog,
    Loss,
    Pages,
    Table,
    Task,
    find_stragglers,
    latest_loss,
    session_settings,
    urgency,
)
from pgregent.warmup.autovacuum.tables import read_pages
from tests.rigs.api.members import N2, STANDBY, record

MB = 1 << 20
_DEFAULTS = {
    "autovacuum_analyze_threshold": "50",
    "autovacuum_analyze_scale_factor": "0.1",
    "autovacuum_vacuum_cost_delay": "2",
    "autovacuum_vacuum_cost_limit": "-1",
    "vacuum_cost_delay": "0",
    "vacuum_cost_limit": "200",
}


def table(**options: str) -> Table:
    """Return a table with 100 rows on each of 1,000 pages."""
    return Table(
        oid=16384,
        path="",
        name=b"",
        reltuples=100_000,
        relpages=1000,
        options=_DEFAULTS | options,
        has_statistics=True,
        was_analyzed=False,
    )


def changed(pages: int, total: int = 1000) -> Pages:
    return Pages(total=total, changed=pages)


def test_a_table_is_due_only_above_its_analyze_threshold() -> None:
    assert not urgency(table(), changed(100))
    assert urgency(table(), changed(500)) > urgency(table(), changed(101)) > 0
    assert not urgency(table(autovacuum_analyze_threshold="100"), changed(101))
    assert urgency(table(autovacuum_analyze_scale_factor="0.01"), changed(11))
    assert not urgency(table(autovacuum_vacuum_scale_factor="0.001"), changed(100))


def test_a_catalog_is_due_only_with_many_changed_pages() -> None:
    small = replace(table(), reltuples=300, relpages=3)
    assert urgency(small, changed(1, 3))
    assert not urgency(replace(small, oid=2606), changed(3, 3))
    assert urgency(replace(table(), oid=1249), changed(128))


def test_a_table_with_a_low_threshold_comes_before_one_with_as_many_changes() -> None:
    eager = table(autovacuum_analyze_scale_factor="0", autovacuum_analyze_threshold="0")
    own = table(autovacuum_analyze_scale_factor="0.01")
    assert (
        urgency(eager, changed(500)) > urgency(own, changed(500)) > urgency(table(), changed(500))
    )


@pytest.mark.parametrize(
    "options",
    [
        {"autovacuum_analyze_threshold": "2000000000"},
        {"autovacuum_analyze_threshold": "0X7FFFFFFF"},
        {"autovacuum_analyze_scale_factor": "100"},
    ],
)
def test_pinned_statistics_stay(options: dict[str, str]) -> None:
    assert not urgency(table(**options), changed(2000, total=2000))


def test_growth_and_shrinking_count_as_changes() -> None:
    assert urgency(table(), changed(0, total=1200))
    assert urgency(table(), changed(0, total=800))
    assert not urgency(table(), changed(0, total=1050))


def test_a_table_that_is_empty_or_was_analyzed_since_is_left_alone() -> None:
    assert not urgency(table(), changed(0, total=0))
    assert not urgency(replace(table(), was_analyzed=True), changed(1000))


@pytest.mark.parametrize(("rows", "pages"), [(-1, 0), (0, 0), (0, 1), (5, 0)])
def test_a_table_that_was_never_measured_is_due_from_its_second_page(rows: int, pages: int) -> None:
    new = replace(table(), reltuples=rows, relpages=pages, has_statistics=False)
    assert not urgency(new, changed(0, total=1))
    assert urgency(new, changed(0, total=2))


def test_all_rows_count_if_a_table_has_no_statistics() -> None:
    assert urgency(replace(table(), has_statistics=False), changed(0))


def test_analyze_has_autovacuums_limits() -> None:
    def limits(**options: str) -> list[str]:
        settings = session_settings(table(**options))
        return [settings["vacuum_cost_delay"], settings["vacuum_cost_limit"]]

    assert limits(autovacuum_vacuum_cost_limit="50") == ["2", "50"], "not throttled as autovacuum"
    assert limits() == ["2", "200"]
    assert limits(autovacuum_vacuum_cost_delay="0", vacuum_cost_delay="10")[0] == "0"


def test_the_pages_of_all_segments_count_and_a_missing_map_shows_no_change(tmp_path: Path) -> None:
    block = 32
    (tmp_path / "7").write_bytes(bytes(30 * block))
    (tmp_path / "7.1").write_bytes(bytes(10 * block))
    assert read_pages(tmp_path, "7", block) == Pages(total=40, changed=0)
    header = b"\xff" * 24
    (tmp_path / "7_vm").write_bytes(header + b"\xff" * 8 + header + b"\x01" + bytes(7))
    assert read_pages(tmp_path, "7", block) == Pages(total=40, changed=7)
    assert read_pages(tmp_path, "", block) == Pages(total=0, changed=0)


def test_a_new_term_or_a_crash_is_a_loss() -> None:
    saved = Loss(term=2, reset_at=10.0, at=20.0, is_made_up=True)

    def loss(term: int, reset_at: float) -> Loss:
        return latest_loss(saved, term=term, term_began_at=15.0, reset_at=reset_at, now=99.0)

    assert loss(2, 10.0) == saved
    assert loss(3, 10.0) == Loss(term=3, reset_at=10.0, at=99.0, is_made_up=False)
    assert loss(2, 50.0) == Loss(term=2, reset_at=50.0, at=99.0, is_made_up=False)


@pytest.mark.parametrize(("reset_at", "at"), [(None, 15.0), (10.0, 15.0), (30.0, 30.0), (200, 99)])
def test_without_a_file_the_loss_dates_from_the_last_promotion_or_crash(
    reset_at: float | None, at: float
) -> None:
    loss = latest_loss(None, term=2, term_began_at=15.0, reset_at=reset_at, now=99.0)
    assert (loss.at, loss.is_made_up) == (at, False)
    assert latest_loss(None, term=1, term_began_at=15.0, reset_at=reset_at, now=99.0).is_made_up


def test_the_work_ends_only_after_a_search_that_follows_the_first_checkpoint() -> None:
    backlog = Backlog([1])
    backlog.note_search(1, {})
    assert not backlog.is_done
    backlog.note_checkpoint()
    assert not backlog.is_done
    backlog.note_search(1, {7: 2.0})
    backlog.note_checkpoint()
    assert not backlog.is_done and not backlog.unsearched
    backlog.finish(Task(1, 7))
    assert backlog.is_done


def test_the_most_urgent_table_comes_first_unless_it_was_in_the_way() -> None:
    backlog = Backlog([1, 2])
    backlog.note_search(1, {7: 2.0, 8: 9.0})
    backlog.note_search(2, {7: 5.0})
    assert backlog.tasks == [(1, 8), (2, 7), (1, 7)]
    backlog.postpone(Task(2, 7))
    backlog.postpone(Task(1, 8))
    backlog.note_checkpoint()
    backlog.note_search(1, {7: 2.0, 8: 9.0})
    assert backlog.tasks == [(1, 7), (2, 7), (1, 8)]


def test_too_many_tables_are_left_to_another_search(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(decisions, "MOST_TASKS", 2)
    backlog = Backlog([1, 2])
    backlog.note_search(1, {7: 2.0, 8: 9.0})
    backlog.note_search(2, {7: 5.0})
    assert (backlog.tasks, backlog.unsearched) == ([(1, 8), (2, 7)], {1})


def test_a_database_that_is_left_out_is_not_visited_again() -> None:
    backlog = Backlog([1, 2, 3])
    backlog.note_search(1, {7: 2.0})
    backlog.note_search(2, {7: 2.0})
    backlog.leave_out(1)
    backlog.leave_out(3)
    assert (backlog.tasks, backlog.unsearched) == ([(2, 7)], set())
    backlog.note_checkpoint()
    assert backlog.unsearched == {2}


@pytest.mark.parametrize(
    ("changes", "verdict"),
    [
        ({}, ""),
        ({"position": Position(3, 36 * MB)}, ""),
        ({"position": Position(3, 35 * MB)}, "catching up"),
        ({"is_copying": True, "streaming": False}, "catching up"),
        ({"streaming": False}, "missing"),
        ({"position": None}, "missing"),
        ({"streaming": False, "nostream": True}, ""),
    ],
)
def test_who_holds_up_the_work(changes: dict[str, Any], verdict: str) -> None:
    delayed = replace(record(N2, STANDBY), position=Position(3, 100 * MB), replay_lsn=0)
    found = find_stragglers({"n2": replace(delayed, **changes), "n3": None}, 100 * MB)
    assert found.catching_up == (("n2",) if verdict == "catching up" else ())
    assert found.missing == (("n2", "n3") if verdict == "missing" else ("n3",))
