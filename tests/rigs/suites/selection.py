"""This pytest plugin selects the tests of a run, and reports how many it left out.

`--suite` selects the tests of `make test`, those of `.ci/run`, or a folder. No test is skipped: one
whose needs are not met fails.
"""

from collections import Counter
from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest

from tests.mutants.catalogue import MUTANTS
from tests.rigs.checkout import ROOT
from tests.rigs.suites.areas import (
    AREAS,
    IN_CI,
    NOT_IN_CI,
    SHARED_CLUSTER,
    TOO_LONG_FOR_MAKE_TEST,
    area_of,
    folder_of,
)
from tests.rigs.suites.needs import NEEDS, why_unmet

_SUITES = ("all", "quick", "long", "slow", "ci")
_MARKS = {
    "slow": "needs no program, but takes too long for `make test`",
    "exhaustive": "is a wider variant of another test, which may run only with FULL=1",
    "timing": "has a timer as its subject: it gets the product's default timeouts, and runs alone",
}
_SAFETY_CATCHERS = frozenset(mutant.caught_by for mutant in MUTANTS if mutant.breaks_safety)
"""These tests fail if a safety rule is broken, so `.ci/run` runs them all."""
LEFT_OUT = pytest.StashKey[dict[str, int]]()
"""The number of tests that were left out: by area for `make test`, and by need for `--without`."""


def needs_of(item: pytest.Item) -> set[str]:
    return {name for mark in item.iter_markers("needs") for name in mark.args}


def _name(item: pytest.Item) -> str:
    return item.nodeid.removeprefix("tests/")


def _area(item: pytest.Item) -> str:
    path = _name(item).partition("::")[0]
    if area := area_of(path):
        return area
    raise pytest.UsageError(
        f"tests/{path} belongs to no area: move it into the folder of one, "
        "or add its folder to tests/rigs/suites/areas.py"
    )


def is_quick(item: pytest.Item) -> bool:
    return _is_unmarked(item) and not _name(item).startswith(TOO_LONG_FOR_MAKE_TEST)


def _is_unmarked(item: pytest.Item) -> bool:
    marks = {name for name in _MARKS if item.get_closest_marker(name)}
    if _name(item).startswith(SHARED_CLUSTER):
        marks.discard("slow")  # Every test that uses `bin_dir` gets this mark.
    return not marks and not needs_of(item)


def _is_in(suite: str, item: pytest.Item) -> bool:
    if suite == "quick":
        return is_quick(item)
    if suite == "long":
        return _is_unmarked(item) and not is_quick(item)
    if suite == "slow":
        return not is_quick(item)
    if suite == "ci":
        is_listed = _name(item).startswith(IN_CI) and not item.get_closest_marker("exhaustive")
        is_catcher = not _SAFETY_CATCHERS.isdisjoint({item.nodeid, item.nodeid.partition("[")[0]})
        return (is_listed or is_catcher) and not _is_unmarked(item)
    return suite == "all" or _name(item).startswith(f"{folder_of(suite)}/")


def _check_ci(items: list[pytest.Item]) -> None:
    """Check that each entry of IN_CI selects a test, that the areas are covered, and that
    `make test` has its real cluster. Otherwise tests would drop out of `.ci/run` unnoticed."""
    chosen = [item for item in items if _is_in("ci", item)]
    with_slow_tests = {_area(item) for item in items if not _is_unmarked(item)}
    untested = with_slow_tests - NOT_IN_CI - set(map(_area, chosen))
    problems = [
        *(f"{one} selects no test" for one in IN_CI if not _has_prefix(chosen, one)),
        *(f"{one} has no test" for one in TOO_LONG_FOR_MAKE_TEST if not _has_prefix(items, one)),
        *(f"the area {area} has no test" for area in untested),
    ]
    if not _has_prefix([item for item in items if is_quick(item)], SHARED_CLUSTER):
        problems.append(f"`make test` has no test of {SHARED_CLUSTER}")
    if problems:
        raise pytest.UsageError(f"tests/rigs/suites/areas.py: {'; '.join(problems)}")


def _has_prefix(items: list[pytest.Item], prefix: str) -> bool:
    return any(_name(item).startswith(prefix) for item in items)


def _suite(name: str) -> str:
    name = name.removeprefix("tests/").rstrip("/")
    if name in _SUITES or (name and (ROOT / "tests" / folder_of(name)).is_dir()):
        return name
    raise pytest.UsageError(
        f'tests/ has no folder "{name}". The areas are: {", ".join(sorted(AREAS))}'
    )


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--suite",
        type=_suite,
        default="all",
        help="run the tests of `make test` (quick), all others (slow), the unmarked ones among "
        "those (long), the further ones of .ci/run (ci), or those in a folder below tests/",
    )
    parser.addoption(
        "--without", action="append", default=[], choices=NEEDS, help="leave out what needs this"
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"needs(*names): what the test needs of {', '.join(NEEDS)}")
    config.addinivalue_line("markers", "rotates(*parameters): one of their values is enough")
    for name, meaning in _MARKS.items():
        config.addinivalue_line("markers", f"{name}: {meaning}")
    config.stash[LEFT_OUT] = {}


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Save the time of importing files that cannot have a selected test."""
    suite = config.getoption("suite")
    if not collection_path.match("test_*.py"):
        return None
    path = collection_path.relative_to(config.rootpath).as_posix().removeprefix("tests/")
    if suite == "long":
        return path not in TOO_LONG_FOR_MAKE_TEST or None
    if suite not in _SUITES:
        return bool(area_of(path) and not path.startswith(f"{folder_of(suite)}/")) or None
    return None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    suite, without = config.getoption("suite"), set(config.getoption("without"))
    order = {area: place for place, area in enumerate(AREAS)}
    if suite == "ci" and config.args_source is not pytest.Config.ArgsSource.ARGS:
        _check_ci(items)
    kept: list[pytest.Item] = []
    dropped: list[pytest.Item] = []
    left_out = Counter[str]()
    for item in sorted(items, key=lambda item: order[_area(item)]):
        if not _is_in(suite, item):
            dropped.append(item)
            left_out.update([_area(item)] if suite == "quick" else [])
        elif unwanted := needs_of(item) & without:
            dropped.append(item)
            left_out[f"without {min(unwanted)}"] += 1
        else:
            kept.append(item)
    items[:] = kept
    config.hook.pytest_deselected(items=dropped)
    config.stash[LEFT_OUT] = dict(left_out)
    if hasattr(config, "workeroutput"):
        config.workeroutput["left_out"] = config.stash[LEFT_OUT]


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    """Take the counts of left-out tests from an xdist worker, because only workers collect tests. A
    worker that crashed has no output."""
    if left_out := getattr(node, "workeroutput", {}).get("left_out"):
        node.config.stash[LEFT_OUT] = left_out


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    for name in sorted(needs_of(item)):
        if name not in NEEDS:
            pytest.fail(
                f"unknown need {name!r}: add it to tests/rigs/suites/needs.py", pytrace=False
            )
        if why := why_unmet(name):
            remedy = f"Run `make test-all`, or leave such tests out with `--without {name}`."
            pytest.fail(f"the test needs {name}: {why}. {remedy}", pytrace=False)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    _refuse_skip(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    _refuse_skip(report)
    return report


def _refuse_skip(report: pytest.TestReport | pytest.CollectReport) -> None:
    """Turn a skip into a failure. An xfail is left alone: it has run, and the summary names it."""
    if report.skipped and not hasattr(report, "wasxfail"):
        reason = report.longrepr
        report.outcome = "failed"
        report.longrepr = (
            f"tests may not skip ({reason[-1] if isinstance(reason, tuple) else reason}): "
            "name what the test needs with @pytest.mark.needs"
        )


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> Generator[None]:
    """Print the counts of left-out tests just above pytest's last line, which has the total."""
    yield
    if left_out := config.stash[LEFT_OUT]:
        terminalreporter.section(f"{sum(left_out.values())} tests left out")
        terminalreporter.line(", ".join(f"{name} ({n})" for name, n in sorted(left_out.items())))
        if config.getoption("suite") == "quick":
            terminalreporter.line("`make test-all AREA=NAME` runs one of these areas.")
