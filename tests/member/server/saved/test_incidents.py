"""Tests that reports of damaged data are kept until they are cleared."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path

from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import ARCHIVE_GAP, SLOT_LOST
from pgregent.member.server.saved import incidents


def test_incidents_that_threads_add_at_once_are_all_kept(tmp_path: Path) -> None:
    problems = {Problem(kind=SLOT_LOST, text=f"slot {n}") for n in range(incidents.INCIDENTS_MAX)}
    with ThreadPoolExecutor(len(problems)) as pool:
        list(pool.map(partial(incidents.add, tmp_path), problems))
    assert set(incidents.current(tmp_path)) == problems


def test_an_old_incident_stays_whatever_other_kinds_follow(tmp_path: Path) -> None:
    incidents.merge(tmp_path, [incidents.Incident(kind=SLOT_LOST, text="old", at=1.0)])
    for number in range(2 * incidents.INCIDENTS_MAX):
        incidents.add(tmp_path, Problem(kind=ARCHIVE_GAP, text=f"segment {number}"))
    first, *others = incidents.current(tmp_path)
    assert first == Problem(kind=SLOT_LOST, text="old") and len(others) == incidents.INCIDENTS_MAX


def test_a_cleared_incident_does_not_return_but_the_same_damage_is_reported_again(
    tmp_path: Path,
) -> None:
    problem = Problem(kind=SLOT_LOST, text="slot")
    incidents.add(tmp_path, problem)
    outdated = incidents.read(tmp_path)
    incidents.remove(tmp_path, [SLOT_LOST], 0.0)
    incidents.merge(tmp_path, outdated)
    assert incidents.current(tmp_path) == ()
    incidents.add(tmp_path, problem)
    assert incidents.current(tmp_path) == (problem,)


def test_clearing_a_report_does_not_clear_the_same_damage_that_has_happened_since(
    tmp_path: Path,
) -> None:
    problem = Problem(kind=SLOT_LOST, text="slot")
    listed = incidents.Incident(kind=problem.kind, text=problem.text, at=1.0)
    incidents.merge(tmp_path, [listed])
    incidents.add(tmp_path, problem)
    assert incidents.current(tmp_path) == (problem,)
    incidents.merge(tmp_path, [replace(listed, is_cleared=True)])
    assert incidents.current(tmp_path) == (problem,)
