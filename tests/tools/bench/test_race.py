"""Tests that the table and the chart of `make race` come from stored results, and omit no
competitor."""

from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import pytest

from bench.race import clones
from bench.race.__main__ import parse, update_manual
from bench.race.competitor import Competitor, Node
from bench.race.costs import Cost
from bench.race.floor import Floor
from bench.race.packages import Packages
from bench.race.picture import draw
from bench.race.plan import Entrant
from bench.race.production import InProduction
from bench.race.results import PRODUCTION_FILE, Failure, Results, read
from bench.race.rounds import FAULTS, NODE_FROZEN, PRODUCTION, Fault, Round, count_late
from bench.race.run import Race
from bench.race.slowest import SlowestRounds
from bench.race.table import text
from bench.workloads import BULK_LOAD, EMPTY, Workload
from pgregent.operations.drill.history import Attempt

QUICK, SLOW, BROKEN = "Quick & small", "Slow", "Broken"
SVG = "{http://www.w3.org/2000/svg}"


def make_rounds(title: str, synchronous: bool, outage_s: float) -> list[Round]:
    return [
        Round(title, synchronous, EMPTY, fault.name, outage_s, 2.0, 900, 0, moved=True)
        for fault in FAULTS
    ]


@pytest.fixture
def stored(tmp_path: Path) -> Path:
    results = Results("2026-12-24", "two cores", 0.1, {QUICK: [], SLOW: ["a 1"], BROKEN: []})
    for synchronous in (True, False):
        results.rounds += make_rounds(QUICK, synchronous, 0.25) + make_rounds(
            SLOW, synchronous, 25.0
        )
        results.costs += [
            Cost(t, synchronous, 1234.0, 80.4, 1.6, [96, 97, 97, 99]) for t in (QUICK, SLOW)
        ]
        results.failures.append(Failure(BROKEN, synchronous, EMPTY, "its monitor does not start"))
    results.save(tmp_path / "race.json")
    assert read(tmp_path / "race.json") == results
    return tmp_path / "race.json"


def test_the_table_and_the_picture_come_from_stored_results(stored: Path) -> None:
    written = text(read(stored))
    table = [line.strip("| ").split(" | ") for line in written.splitlines() if line.startswith("|")]
    rows = {title: cells for title, *cells in table}
    assert [title for title, *_ in table].count(QUICK) == 2, "synchronous and asynchronous"
    assert (rows[QUICK][:2], rows[SLOW][:2]) == (["1", "**0.25**"], ["1", "25"])
    assert set(rows[BROKEN][1:]) == {"-"}
    assert BROKEN in written.rpartition("|")[2], "the failure is noted below the table"
    assert "| 97 ± 2 |" in written and "its monitor does not start" in written
    drawn = ElementTree.fromstring(draw(read(stored)))
    words = {found.text for found in drawn.iter(f"{SVG}text")}
    assert {QUICK, SLOW, "a 1", BROKEN, "not measured"} <= words
    dots = 2 * 2 * len(FAULTS)
    assert len(list(drawn.iter(f"{SVG}circle"))) == dots + len(FAULTS), "rounds and legend"


def test_the_table_says_who_wins_by_not_fencing() -> None:
    results = Results("", "", 0.0, {Floor.title: [], QUICK: [], SLOW: []})
    for title, outage_s in ((Floor.title, 0.1), (QUICK, 0.25), (SLOW, 2.0)):
        results.rounds += [
            replace(each, workload=BULK_LOAD, unfenced=title == QUICK)
            for each in make_rounds(title, False, outage_s)
        ]
    written = text(results)
    assert f"| {QUICK} | 1 | **0.25** | **0.25** † | **0.25** † | **0.25** |" in written
    assert f'{QUICK} wins "node killed" in asynchronous mode by not fencing.' in written
    assert "| bulk load |" in written and "| floor | 1 | 0.10 |" in written


def test_late_commits_are_those_after_the_new_primarys_first() -> None:
    nodes = ["n1", "n1", "n2", "n1", "n2"]
    history = [
        Attempt(key=i, path=node, start=0.0, end=float(i), outcome="ok")
        for i, node in enumerate(nodes)
    ]
    assert (count_late(history, "n1"), count_late(history[:2], "n1")) == (1, 0)


def test_a_fault_that_was_not_raced_is_neither_in_the_table_nor_in_the_picture() -> None:
    raced, *others = make_rounds(QUICK, True, 0.25)
    results = Results("", "", 0.0, {QUICK: []}, [raced])
    for shown in (text(results), draw(results)):
        assert raced.fault in shown and not any(each.fault in shown for each in others)


def test_the_fastest_timing_of_pgregent_is_raced_only_where_it_matters() -> None:
    _, plan = parse(["--competitors=pgregent,pgregent-fastest", "--workloads=empty"])
    raced = [(e.kind.name, e.synchronous) for e in plan.entrants()]
    assert raced == [("pgregent", True), ("pgregent", False), ("pgregent-fastest", False)]


def test_the_delays_share_their_clusters() -> None:
    _, plan = parse(["--competitors=pgregent,pg_auto_failover", "--modes=synchronous"])
    (entrant,) = (each for each in plan.entrants() if each.workloads[0].round_trip_ms)
    assert entrant.kind.name == "pgregent"
    assert [workload.round_trip_ms for workload in entrant.workloads] == [2, 30, 80]


def test_readme_has_the_medians_of_each_fault_in_the_production_setting(tmp_path: Path) -> None:
    results = Results("", "", 0.0, {QUICK: [], BROKEN: []})
    results.rounds += [
        Round(QUICK, True, workload, NODE_FROZEN.name, outage_s, 10 * outage_s, 900, 0, moved=True)
        for workload, outage_s in ((PRODUCTION, 1), (PRODUCTION, 2), (PRODUCTION, 9), (EMPTY, 0.1))
    ]
    results.failures.append(Failure(BROKEN, True, PRODUCTION, "it does not start"))
    picture, page, readme = (tmp_path / name for name in ("race.svg", "page.md", "README.md"))
    for file in (page, readme):
        file.write_text("before\n<!-- race -->\nold\n<!-- end of race -->\nafter\n")
    update_manual(results, page, readme, picture)
    rows = [line for line in readme.read_text().splitlines() if line.startswith("|")]
    assert rows[2:] == ["| host frozen | 2.00 (20) | - |"]
    assert page.read_text() == readme.read_text()
    assert QUICK in {found.text for found in ElementTree.parse(picture).iter(f"{SVG}text")}
    assert BROKEN in page.read_text().rpartition("|")[2]


def test_the_production_setting_has_its_own_clusters_and_results() -> None:
    options, plan = parse(["--production", "--competitors=pgregent,repmgr,patroni=1"])
    raced = [(e.kind.name, e.synchronous, e.rounds) for e in plan.entrants()]
    assert raced == [("pgregent", True, 3), ("patroni", True, 1)]
    assert options.json == PRODUCTION_FILE
    _, plan = parse(["--competitors=floor", "--modes=synchronous", "--workloads=empty,production"])
    assert [issubclass(e.kind, InProduction) for e in plan.entrants()] == [False, True]


@pytest.mark.parametrize("option", ["--competitors=repmgr=0", "--faults=flood", "--rounds=x"])
def test_an_invalid_selection_is_refused(option: str) -> None:
    with pytest.raises(SystemExit):
        parse([option])


class Unstartable(Competitor):
    title = BROKEN

    def start(self) -> None:
        self.run(["false"], self.base)

    def boot(self, node: Node) -> None:
        raise NotImplementedError

    def switch_over(self, primary: Node, standby: Node) -> None:
        raise NotImplementedError


def test_a_race_goes_on_after_failures(bin_dir: Path, tmp_path: Path) -> None:
    packages = Packages(tmp_path)
    packages.bin_dir, packages.path = bin_dir, f"{bin_dir}:{packages.path}"
    failing = Fault(
        "", "false", lambda its, node: its.run(["false"], node.folder), Competitor.repair
    )
    race = Race(packages, Results("", "", 0.0, {}), tmp_path / "race.json", tmp_path / "logs")
    for kind in (Unstartable, Floor):
        race.measure(Entrant(kind, False, [Workload(EMPTY)], 1), [failing, NODE_FROZEN])
    results = read(tmp_path / "race.json")
    assert [(f.competitor, f.why.split()[:3]) for f in results.failures] == [
        (BROKEN, ["start:", "false", "failed:"]),
        (Floor.title, ["false:", "false", "failed:"]),
    ]
    (frozen,) = results.rounds
    assert frozen.moved and frozen.cloned is not None
    assert list(tmp_path.glob("logs/floor-asynchronous/*.log"))


def test_only_the_logs_of_the_slowest_round_are_kept(tmp_path: Path) -> None:
    slowest, log = SlowestRounds(tmp_path / "kept"), tmp_path / "n1" / "race.log"
    log.parent.mkdir()
    for seconds in (2.0, 17.0, 5.0):
        log.write_text(str(seconds))
        slowest.offer("tool", replace(make_rounds(QUICK, True, 1.0)[0], whole_s=seconds), tmp_path)
    assert (tmp_path / "kept/tool/n1-race.log").read_text() == "17.0"
    assert '"whole_s": 17.0' in (tmp_path / "kept/tool/round.json").read_text()


def test_a_new_control_file_shows_a_clone(tmp_path: Path) -> None:
    control = tmp_path / "global" / "pg_control"
    control.parent.mkdir()
    control.write_text("old")
    with clones.watching([tmp_path]) as is_cloned:
        control.write_text("rewound")
        assert not is_cloned()
        control.unlink()
        control.write_text("rewound")
        assert is_cloned()
