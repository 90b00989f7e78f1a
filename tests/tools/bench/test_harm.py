"""Tests the figures and the target of `python -m bench.harm`, and that a run continues after
failures."""

import sys
from dataclasses import replace
from pathlib import Path

import pytest

from bench.harm.__main__ import layouts, parse
from bench.harm.faults import BY_NAME
from bench.harm.history import Commit, History, Reign
from bench.harm.results import Cell, Entrant, Harm, Results, read
from bench.harm.run import Run
from bench.harm.table import excerpt, text
from bench.harm.target import misses

OWN, PATRONIS = Entrant("pgregent", "asynchronous", 3), Entrant("patroni", "asynchronous", 3)
NONE = Harm(100, 0, 0, 0, 0, 0.0, 0.1)


def make_cell(entrant: Entrant, fault: str = "primary-5", **harm: float) -> Cell:
    return Cell(entrant, fault, "2026-12-24", 2.0, replace(NONE, **harm))


def test_commits_that_are_lost_later_count_as_downtime() -> None:
    tenths = [*range(130), *range(230, 250), *range(260, 300)]
    history = History(commits=[Commit(tenth / 10, tenth) for tenth in tenths])

    harm = history.harm(1.0, 30.0, kept=set(tenths) - set(range(31, 130)))

    assert (harm.acknowledged, harm.lost) == (180, 99)
    assert (harm.downtime_s, harm.longest_pause_s) == (21.1, 20.0)


def test_a_period_without_commits_is_all_downtime() -> None:
    assert History().harm(5.0, 12.0, kept=()).downtime_s == 7.0


def test_only_another_member_on_a_later_timeline_is_a_failover() -> None:
    promoted_again, replaced, still_writable = (
        Reign(6, 3, "n2"),
        Reign(7, 4, "n1"),
        Reign(8, 3, "n2"),
    )
    reigns = [Reign(0, 1, "n1"), Reign(1, 2, "n2"), promoted_again, replaced, still_writable]
    history = History(reigns=reigns, starts=[0.0, 6.0], cuts=[1.0, 5.5, 9.0])

    harm = history.harm(5.0, 10.0, kept=())

    assert (harm.failovers, harm.restarts, harm.sessions_cut) == (1, 1, 2)
    assert history.latest_primary() == "n1"


@pytest.mark.parametrize(
    ("own", "patronis", "missed"),
    [
        ({"lost": 5, "downtime_s": 4.4}, {"lost": 5, "downtime_s": 3.4}, []),
        ({"lost": 6}, {"lost": 5}, ["lost rows 6 against 5"]),
        ({"downtime_s": 1.1}, {}, ["downtime 1.1 s against 0.0 s"]),
        ({"sessions_cut": 2}, {"sessions_cut": 1}, []),
        ({"sessions_cut": 1, "failovers": 1, "downtime_s": 1}, {"downtime_s": 5}, []),
        ({"sessions_cut": 1, "downtime_s": 1}, {"downtime_s": 5}, ["sessions cut 1 against 0"]),
        ({"sessions_cut": 1, "failovers": 1}, {}, ["sessions cut 1 against 0"]),
    ],
)
def test_the_target(own: dict[str, float], patronis: dict[str, float], missed: list[str]) -> None:
    assert misses(make_cell(OWN, **own), make_cell(PATRONIS, **patronis)) == missed


def test_a_flapping_link_may_cause_two_failovers() -> None:
    assert misses(make_cell(OWN, "flapping", failovers=2), None) == []
    assert misses(make_cell(OWN, "flapping", failovers=3), None) == ["3 failovers"]


def test_the_page_lists_misses_and_failures_and_counts_no_unknown_cell_as_met() -> None:
    cells = [
        *(make_cell(OWN, "primary-2"), make_cell(PATRONIS, "primary-2")),
        *(make_cell(OWN, lost=15, failovers=1, downtime_s=0.75), make_cell(PATRONIS)),
        *(make_cell(OWN, "dead"), Cell(PATRONIS, "dead", "2026-12-24", 9.0, None, "no primary")),
        replace(make_cell(OWN, "lossy"), failure="no standby"),
    ]

    results = Results("two cores", cells)
    page, short = text(results), excerpt(results)

    assert "| primary cut off, 5 s | **0.8 L15 F1** | 0 |" in page
    assert "| primary loses power | 0 | failed |" in page
    assert "4 of the 123 cases. The target is met in 1 and missed in 2. 1 lack" in page
    assert "flaps" not in page + short, "a fault that was not measured has no row"
    assert "- asynchronous, 3 members, primary cut off, 5 s: lost rows 15 against 0\n" in page
    assert "- asynchronous, 3 members, 5 % packet loss, 30 s: failed\n" in page
    assert "**Patroni, asynchronous, 3 members, primary loses power, failed:** no primary" in page
    assert "median load of 2.0 and at most 9.0" in page
    assert "| primary loses power | 0 s | failed |" in short
    assert "| primary cut off, 5 s | 0.8 s, 1 failover, 15 lost rows | 0 s |" in short


def test_cells_with_sites_have_a_table_of_their_own() -> None:
    own, patronis = replace(OWN, mode="sites"), replace(PATRONIS, mode="sites")
    cells = [
        make_cell(OWN),
        *(make_cell(own, "site-primary", failovers=1), make_cell(patronis, "site-primary")),
        *(make_cell(own, "site-link", downtime_s=1.5), make_cell(patronis, "site-link")),
    ]
    results = Results("two cores", cells)

    shown = text(results)
    assert "| primary's site loses power | 0 F1 | 0 |" in shown
    assert "- sites, link cut, 15 s: downtime 1.5 s against 0.0 s\n" in shown


def test_a_name_selects_all_lengths_of_a_fault() -> None:
    assert len(parse(["--faults=primary,primary-5,dead"]).faults) == 7


@pytest.mark.parametrize(
    ("options", "pairs"),
    [("", 5), ("--faults=site", 1), ("--faults=dead", 4), ("--members=2", 2)],
)
def test_a_cluster_is_started_only_if_a_fault_applies_to_it(options: str, pairs: int) -> None:
    assert len(layouts(parse(options.split()))) == pairs


@pytest.mark.parametrize(
    "options", ["--faults=primary-3", "--members=4", "--jobs=0", "--modes=sites --faults=dead"]
)
def test_an_invalid_selection_is_refused(options: str) -> None:
    with pytest.raises(SystemExit):
        parse(options.split())


WORKER = """
import json, pathlib, sys
competitor, mode, members, _, logs, *faults = sys.argv[1:]
entrant = {"competitor": competitor, "mode": mode, "members": int(members)}
for load, fault in enumerate(faults):
    if (competitor, fault) == ("patroni", "paused"):
        sys.exit("a crash")
    pathlib.Path(logs, fault).touch()
    print(flush=True)
    input()
    assert len(list(pathlib.Path(logs).parent.glob(f"*/{fault}"))) == 2, "the other is not ready"
    cell = {"entrant": entrant, "fault": fault, "date": "", "load": load, "harm": None}
    print(json.dumps(cell), flush=True)
"""
"""Reports a fault's place in its cluster as the load."""


def play(folder: Path, modes: list[str], faults: list[str]) -> list[Cell]:
    file, worker = folder / "harm.json", (sys.executable, "-c", WORKER)
    run = Run(folder, Results(""), file, folder, keep_logs=False, worker=worker)
    run.play([(mode, 3) for mode in modes], [BY_NAME[name] for name in faults], jobs=2)
    return read(file).cells


def test_flapping_comes_first_and_no_tool_gets_a_fault_without_the_other(tmp_path: Path) -> None:
    cells = play(tmp_path, [OWN.mode], ["lossy", "paused", "flapping", "dead"])

    assert [(c.entrant, c.fault) for c in cells if c.failure] == [(PATRONIS, "paused")]
    for entrant in (OWN, PATRONIS):
        places = [(c.fault, c.load) for c in cells if c.entrant == entrant and not c.failure]
        assert places == [("flapping", 0), ("lossy", 1), ("dead", 0)]
    assert [log.read_text() for log in tmp_path.glob("*/patroni/cells.log")] == ["a crash\n"]


def test_only_a_cluster_with_sites_gets_their_faults_and_it_gets_no_others(tmp_path: Path) -> None:
    cells = play(tmp_path, ["asynchronous", "sites"], ["dead", "site-link"])

    measured = {(cell.entrant.mode, cell.fault) for cell in cells}
    assert measured == {("asynchronous", "dead"), ("sites", "site-link")}
