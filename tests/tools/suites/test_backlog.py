"""The record gives the order and the time of the tests that are left."""

from dataclasses import replace

import pytest

from tests.rigs.suites.backlog import Case, Durations, measured
from tests.rigs.suites.fingerprints import belongs_to
from tests.rigs.suites.record import Entry
from tests.rigs.suites.times import FileTime


def took(**seconds: float) -> dict[str, Entry]:
    """`a1` is the test 1 of the file a."""
    return {
        "::".join(name): Entry(passed=True, ended=0.0, seconds=one, checkout="", package="")
        for name, one in seconds.items()
    }


def test_the_quickest_files_come_first_and_keep_their_tests_in_order() -> None:
    record = took(a1=9, b1=5, b2=1, c1=2)
    cases = [Case(id=name) for name in record]
    cases.append(Case(id="new::slow", needs=frozenset({"etcd"})))
    cases.append(Case(id="other::quick", is_quick=True))
    order = [case.id for case in Durations(record=record).quickest_first(cases)]
    assert order == ["other::quick", "c::1", "b::1", "b::2", "a::1", "new::slow"]


def test_short_files_keep_the_other_workers_from_starting_a_second_long_one() -> None:
    record = took(a1=10, a2=10, b1=15, c1=11, d1=11, e1=12, f1=12, g1=13, h1=13)
    order = [case.file for case in Durations(record=record).mixed([Case(id=n) for n in record])]
    assert "".join(order) == "aacdefbgh"


def test_files_run_side_by_side_except_tests_of_timers() -> None:
    record = took(a1=60, b1=60, c1=60, d1=60, e1=60, f1=60)
    assert Durations(record=record).estimate([Case(id=name) for name in record]) == 120
    alone = [Case(id=name, runs_alone=True) for name in record]
    assert Durations(record=record).estimate(alone) == 360


def test_a_run_takes_at_least_as_long_as_its_longest_file() -> None:
    record = took(a1=300, a2=300, b1=1)
    assert Durations(record=record).estimate([Case(id=name) for name in record]) == 600


def test_the_committed_times_stand_in_for_a_missing_record() -> None:
    times = {name: FileTime(tests=2, seconds=100, cpu_seconds=1) for name in "ab"}
    durations = Durations(record=took(a1=3), times=times)
    cases = [Case(id="a::1"), Case(id="b::1")]
    assert durations.quickest_first(cases[::-1]) == cases
    assert durations.estimate(cases) == 50


def test_only_a_file_that_has_passed_whole_gets_a_time() -> None:
    record = {name: replace(one, cpu_seconds=1) for name, one in took(a1=2, a2=3, b1=1).items()}
    record |= took(c1=1) | {"d::1": replace(record["b::1"], passed=False)}
    cases = [Case(id=name) for name in (*record, "b::2")]
    assert measured(cases, record) == {"a": FileTime(tests=2, seconds=5, cpu_seconds=2)}


@pytest.mark.parametrize(
    ("area", "path", "belongs"),
    [
        ("operations/backups", "src/pgregent/operations/backups/restore/plan.py", True),
        ("operations/backups", "src/pgregent/operations/doctor/checks/backups.py", False),
        ("operations/backups", "tests/operations/backups/object_store.py", True),
        ("operations/backups", "tests/operations/backups/test_scheduler.py", False),
        ("operations/web-page", "src/pgregent/operations/web_page/static/page.js", True),
        ("setup/up", "src/pgregent/operations/upgrade/messages.py", False),
        ("core/simulator", "src/pgregent/core/failover/voting.py", True),
        ("common/adapters/dcs", "src/pgregent/common/adapters/dns.py", True),
        ("common/adapters/dcs", "src/pgregent/member/server/local_server.py", False),
    ],
)
def test_which_changes_concern_an_area(area: str, path: str, belongs: bool) -> None:
    assert belongs_to(area, path) == belongs
