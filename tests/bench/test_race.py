"""`make race`: the table and the chart come from stored results, and omit no competitor."""

from pathlib import Path
from xml.etree import ElementTree

import pytest

from bench.race.__main__ import report
from bench.race.competitor import Competitor, Node
from bench.race.costs import UNMANAGED, Cost
from bench.race.packages import Packages
from bench.race.results import Failure, Results, read
from bench.race.rounds import FAULTS, Round
from bench.race.run import Race

QUICK, SLOW, BROKEN = "Quick & small", "Slow", "Broken"
SVG = "{http://www.w3.org/2000/svg}"


def make_rounds(title: str, synchronous: bool, outage_s: float) -> list[Round]:
    return [
        Round(title, synchronous, fault.name, outage_s, 2.0, 900, 7, 4, 0, moved=True)
        for fault in FAULTS
    ]


@pytest.fixture
def stored(tmp_path: Path) -> Path:
    results = Results("2026-12-24", "two cores", 0.1, {QUICK: [], SLOW: ["a 1"], BROKEN: []})
    for synchronous in (True, False):
        results.rounds += make_rounds(QUICK, synchronous, 0.25) + make_rounds(
            SLOW, synchronous, 25.0
        )
        results.costs += [Cost(t, synchronous, 1234.0, 80.4, 1.6) for t in (QUICK, SLOW, UNMANAGED)]
        results.failures.append(Failure(BROKEN, synchronous, "its monitor does not start"))
    results.save(tmp_path / "race.json")
    assert read(tmp_path / "race.json") == results
    return tmp_path / "race.json"


def test_the_page_and_the_picture_come_from_stored_results(stored: Path) -> None:
    page, picture = stored.with_name("page.md"), stored.with_name("race.svg")
    page.write_text("before\n<!-- race -->\nold\n<!-- end of race -->\nafter\n")
    report(stored, page, picture)
    text = page.read_text()
    table = [line.strip("| ").split(" | ") for line in text.splitlines() if line.startswith("|")]
    rows = {title: cells for title, *cells in table}
    assert text.startswith("before\n") and text.endswith("after\n") and "old" not in text
    assert f"]({picture.name})" in text
    assert [title for title, *_ in table].count(QUICK) == 2, "synchronous and asynchronous"
    assert (rows[QUICK][0], rows[SLOW][0]) == ("**0.25**", "25")
    assert set(rows[BROKEN]) == {"-"}
    assert f"{BROKEN}, synchronous, failed:** its monitor does not start" in text
    drawn = ElementTree.parse(picture).getroot()
    words = {found.text for found in drawn.iter(f"{SVG}text")}
    assert {QUICK, SLOW, "a 1", BROKEN, "failed"} <= words
    dots = 2 * 2 * len(FAULTS)
    assert len(list(drawn.iter(f"{SVG}circle"))) == dots + len(FAULTS), "rounds and legend"


class Unstartable(Competitor):
    title = BROKEN

    def start(self) -> None:
        self.run(["false"], self.base)

    def boot(self, node: Node) -> None:
        raise NotImplementedError

    def switch_over(self, primary: Node, standby: Node) -> None:
        raise NotImplementedError


def test_a_competitor_that_does_not_start_is_reported(bin_dir: Path, tmp_path: Path) -> None:
    packages = Packages(tmp_path)
    packages.bin_dir = bin_dir
    results = Results("", "", 0.0, {BROKEN: []})
    Race(packages, results, tmp_path / "race.json").play([Unstartable], True, 1)
    assert [(f.competitor, f.synchronous) for f in results.failures] == [(BROKEN, True)]
    assert results.failures[0].why.startswith("false failed")
    assert [cost.competitor for cost in results.costs] == [UNMANAGED]
