"""Tests the order in which `make bench` runs its rounds, and its tables of stored results."""

from dataclasses import replace
from pathlib import Path

import pytest

from bench.floor import Script
from bench.measurement import ETCD_LEADERS, Measurement, Window
from bench.targets.cases import CASES, TARGETS
from bench.targets.plan import DEFAULT, schedule, select
from bench.targets.results import Failure, Results, Round, read
from bench.targets.run import Run
from bench.targets.table import text
from bench.workloads import ALL, ARCHIVING, BULK_LOAD, EMPTY, IN_USE

CASE = {case.name: case for case in CASES}


def make_rounds(workload: str, case: str, *times: float) -> list[Round]:
    phases = {"detected": 7, "promoted": 80}
    return [Round(workload, case, Measurement(ms, 500, 0, 640, phases_ms=phases)) for ms in times]


@pytest.mark.parametrize(
    ("case", "workload", "limit"),
    [
        ("sync-postgres", EMPTY, 200),
        ("sync-node", EMPTY, 200),
        ("switchover", EMPTY, 150),
        ("switchover", ARCHIVING, 200),
        ("switchover", BULK_LOAD, 350),
        ("switchover", "delay-30", 100),
        ("switchover", "delay-80", 100),
    ],
)
def test_a_target_is_met_below_its_limit_without_a_loss(
    case: str, workload: str, limit: int
) -> None:
    floors = make_rounds(workload, CASE[case].floor, 90, 100, 900)
    floors += make_rounds(IN_USE, CASE[case].floor, 5000, 5000)

    def is_met(ms: float, lost: int) -> bool:
        own = Round(workload, case, Measurement(ms, 500, lost))
        return "| met |" in text(Results("", "", 50, [*floors, own]))

    assert [is_met(limit - 1, 0), is_met(limit, 0), is_met(limit - 1, 1)] == [True, False, False]


def test_stored_results_show_both_sides_and_the_failures(tmp_path: Path) -> None:
    results = Results("2026-12-24", "two cores", 50, make_rounds(EMPTY, "sync-node", 190, 210, 900))
    own = Measurement(300, 500, 0, 640, streams_again_s=7, pauses_ms=450, archived=8)
    floor = replace(own, downtime_ms=200, pauses_ms=210, rate=700)
    for name in (EMPTY, "segments-4"):
        results.rounds += [Round(name, "switchover", own), Round(name, Script.SWITCHOVER, floor)]
    results.failures.append(Failure(IN_USE, Script.SWITCHOVER, "no promotion"))
    results.save(tmp_path / "bench.json")

    stored = read(tmp_path / "bench.json")

    page = text(stored)
    assert "| node killed | 3 | 210 | 900 | - | - | - |" in page
    assert "| node killed | 7 | - | - | - | 80 | - | - |" in page
    assert "| switchover | 450 (210) | 7.0 (7.0) |" in page
    assert "| 300 (200) | 640 (700) | 8 (8) |" in page
    assert "`clean shutdown`" in page


def test_a_stall_before_the_outage_is_a_pause_but_a_round_trip_is_not() -> None:
    window = Window(fault=10, until=12, rate=0, archived=0, copy_committed=False)

    assert window.pauses_ms([9, 9.95, 10.05, 10.45, 10.55, 11.55, 11.65, 13], 80) == 1400


def test_the_default_run_has_all_rounds_of_each_target() -> None:
    results, rounds = Results("", "", 10), dict.fromkeys(ALL, 10)

    for workload, subject in schedule(results, rounds, DEFAULT):
        name = subject.value if isinstance(subject, Script) else subject.name
        results.rounds += make_rounds(workload.name, name, 290)

    assert {len(results.of(*target)) for target in TARGETS} == {10}
    assert schedule(results, rounds, DEFAULT) == []


def test_floors_and_cases_take_turns_and_stored_rounds_are_not_repeated() -> None:
    results = Results("2026-12-24", "two cores", 50, make_rounds(IN_USE, "sync-node", 210))
    node, frozen = CASE["sync-node"], CASE["async-frozen"]

    steps = schedule(results, {EMPTY: 2, IN_USE: 1}, select([EMPTY, IN_USE], [node, frozen]))

    assert [subject for workload, subject in steps if workload.name == EMPTY] == [
        *[Script.SYNCHRONOUS_KILL, node] * 2,
        *[Script.ASYNCHRONOUS_KILL, frozen] * 2,
    ]
    assert [subject for workload, subject in steps if workload.name == IN_USE] == [
        *(Script.SYNCHRONOUS_KILL, Script.ASYNCHRONOUS_KILL, frozen)
    ]


def test_each_timing_has_its_own_turns_and_long_waits_have_few_rounds() -> None:
    fastest, default = CASE["fastest-node"], CASE["async-node"]

    steps = schedule(
        Results("2026-12-24", "two cores", 50), {EMPTY: 5}, select([EMPTY], [fastest, default])
    )

    cases = [subject for _, subject in steps if not isinstance(subject, Script)]
    assert cases == [fastest] * 5 + [default] * 2


def test_the_delays_take_turns() -> None:
    cases = [CASE["sync-node"], CASE["async-node"]]

    steps = schedule(
        Results("", "", 50), {"delay-2": 2, "delay-80": 1}, select(["delay-2", "delay-80"], cases)
    )

    turns = [(load.name, subject) for load, subject in steps if not isinstance(subject, Script)]
    assert turns == [(name, cases[0]) for name in ("delay-2", "delay-80", "delay-2")]


@pytest.mark.exhaustive
@pytest.mark.needs("etcd", "namespaces")
def test_pgregent_and_the_floor_both_pay_the_delay(bin_dir: Path, tmp_path: Path) -> None:
    results = Results("", "", 50)
    steps = schedule(results, {"delay-80": 1}, select(["delay-80"], [CASE["sync-postgres"]]))

    Run(bin_dir, results, tmp_path / "bench.json", tmp_path).play(steps)

    assert results.failures == []
    floor, own = (each.measured for each in results.rounds)
    assert min(floor.downtime_ms, own.downtime_ms) > 5 * 80, "a standby has to log in"
    assert all(0.45 < (each.segment_at_fork or 0) < 0.55 for each in (floor, own))
    assert (floor.lost, own.lost) == (0, 0) and own.etcd_leader in ETCD_LEADERS[1:]
    assert len([*tmp_path.glob("*/n?-agent.log"), *tmp_path.glob("*/plain?.log")]) == 6
