"""Tests how `python -m bench.drivers` computes its figures, and judges them against its targets."""

from dataclasses import replace
from pathlib import Path

from bench.drivers import table
from bench.drivers.results import FAULTS, GATE, HAPROXY, TEST_CLIENT, Case, Effect, Results, Window
from tests.rigs.applications.running import Commit

OWN = Effect(GATE, TEST_CLIENT, 1.5, [1.5], hanging=0, acknowledged=9, lost=0)


def cases_with(*effects: Effect) -> list[Case]:
    return [Case("pgregent", fault, 1.0, [OWN, *effects]) for fault in FAULTS]


def test_a_hanging_worker_and_a_lost_row_show_although_another_worker_writes() -> None:
    commits = [Commit(str(at), 0, at, at) for at in (0, 9, *range(12, 70))]
    window = Window(since=10, until=70, rows={commit.id for commit in commits})

    effect = window.effect(GATE, "jdbc", [*commits, Commit("lost", 1, 9, 9)])

    assert effect == Effect(GATE, "jdbc", 3, [3, 61], hanging=1, acknowledged=61, lost=1)
    assert table.cell([OWN, effect]) == "over 61"


def test_each_target_names_the_clients_that_miss_it() -> None:
    cases = cases_with(
        replace(OWN, client="jdbc", worker_pauses_s=[1.5, 2.6]),
        replace(OWN, client="asyncpg", way=HAPROXY, worker_pauses_s=[15.1]),
        replace(OWN, client="libpq", worker_pauses_s=[2.5], lost=1),
    )

    assert table.verdicts(cases) == [f"**missed** by {c}" for c in ("jdbc", "asyncpg", "libpq")]


def test_no_target_is_met_while_a_case_is_missing_or_has_failed() -> None:
    cases = cases_with()

    assert set(table.verdicts(cases)) == {"met"}
    assert "met" not in table.verdicts(cases[1:])
    assert "met" not in table.verdicts([*cases, replace(cases[0], effects=[])])


def test_the_table_comes_from_the_stored_results(tmp_path: Path) -> None:
    Results({"pgregent": "0.3"}, cases_with()).save(tmp_path / "drivers.json")

    text = table.text(Results.read(tmp_path / "drivers.json"))

    assert f"| {TEST_CLIENT} |{' 1.5 |' * len(FAULTS)} 0 |" in text
