"""`make bench`: the order of the rounds, and the tables from stored results."""

from pathlib import Path

import pytest

from bench.floor import Script
from bench.measurement import Measurement
from bench.targets.cases import CASES
from bench.targets.results import Failure, Results, Round, read
from bench.targets.run import schedule
from bench.targets.table import excerpt, text
from bench.workloads import BULK_LOAD, EMPTY, IN_USE

CASE = {case.name: case for case in CASES}


def make_rounds(workload: str, case: str, *times: float) -> list[Round]:
    phases = {"detected": 7, "promoted": 80}
    return [Round(workload, case, Measurement(ms, 500, 1, 640, phases_ms=phases)) for ms in times]


@pytest.mark.parametrize(
    ("case", "workload", "target"),
    [
        ("sync-postgres", EMPTY, 200),
        ("async-postgres", IN_USE, 200),
        ("switchover", BULK_LOAD, 350),
        ("sync-frozen", BULK_LOAD, 1150),
        ("fastest-node", EMPTY, 1650),
        ("fastest-frozen", IN_USE, 1650),
        ("async-node", EMPTY, 21_500),
    ],
)
def test_the_target_for_a_floor_of_100_ms(case: str, workload: str, target: float) -> None:
    assert CASE[case].target_ms(workload, 100) == target


def test_each_case_is_compared_with_its_own_floor(tmp_path: Path) -> None:
    results = Results("2026-12-24", "two cores", 50)
    results.rounds += make_rounds(EMPTY, Script.SYNCHRONOUS_KILL, 90, 100, 900)
    results.rounds += make_rounds(IN_USE, Script.SYNCHRONOUS_KILL, 200)
    for workload in (EMPTY, IN_USE):
        results.rounds += make_rounds(workload, "sync-node", 190, 210, 1200)
    results.rounds += make_rounds(IN_USE, "switchover", 300)
    results.failures.append(Failure(IN_USE, Script.SWITCHOVER, "no promotion"))
    results.save(tmp_path / "bench.json")

    page = text(read(tmp_path / "bench.json"))

    assert "| node killed, synchronous | 3 | 210 | 1,200 | 100 | 200 | **missed** | 3 |" in page
    assert "| node killed, synchronous | 3 | 210 | 1,200 | 200 | 350 | met | 3 |" in page
    assert "| switchover, synchronous | 1 | 300 | 300 | - | - | - | 1 |" in page
    assert "| node killed, synchronous | 7 | - | - | - | 80 | - | - |" in page
    assert "In use, pgbench reached a median of 640 of 1,000 transactions/s" in page
    assert "`clean shutdown` failed (in use):** no promotion" in page
    short = excerpt(results)
    assert "| node killed, synchronous | **210**–1,200 (100) | 210–1,200 (200) | - | 6 |" in short
    assert "`clean shutdown`" in short


def test_floors_and_cases_take_turns_and_stored_rounds_are_not_repeated() -> None:
    results = Results("2026-12-24", "two cores", 50, make_rounds(IN_USE, "sync-node", 210))
    node, frozen = CASE["sync-node"], CASE["async-frozen"]

    steps = schedule(results, {EMPTY: 2, IN_USE: 1}, [node, frozen])

    assert [subject for workload, subject in steps if workload.name == EMPTY] == [
        *[Script.SYNCHRONOUS_KILL, node] * 2,
        *[Script.ASYNCHRONOUS_KILL, frozen] * 2,
    ]
    assert [subject for workload, subject in steps if workload.name == IN_USE] == [
        *(Script.SYNCHRONOUS_KILL, Script.ASYNCHRONOUS_KILL, frozen)
    ]


def test_each_timing_has_its_own_turns_and_long_waits_have_few_rounds() -> None:
    fastest, default = CASE["fastest-node"], CASE["async-node"]

    steps = schedule(Results("2026-12-24", "two cores", 50), {EMPTY: 5}, [fastest, default])

    cases = [subject for _, subject in steps if not isinstance(subject, Script)]
    assert cases == [fastest] * 5 + [default] * 3
