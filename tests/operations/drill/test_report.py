"""Tests the figures, the JSON file and the page of a drill's report, on imaginary drills."""

import json
import os
import re
import shutil
from pathlib import Path

import pytest
from playwright.sync_api import sync_playwright

from pgregent.operations.drill.page import page
from pgregent.operations.drill.report import as_json, read_previous, report
from tests.operations.drill.drills import drill

CHROMIUM = shutil.which("chromium")
FAULTS = [("postgres", 250), ("freeze", 1200), ("postgres", 350)]


def test_the_next_report_is_compared_with_the_last(tmp_path: Path) -> None:
    assert read_previous(tmp_path) is None
    first = report(drill([("postgres", 400)]), "demo", None)
    (tmp_path / "20261201T000000Z.json").write_text(as_json(first))
    (tmp_path / "20261202T000000Z.json").write_text("{")
    (tmp_path / "20261203T000000Z.json").write_text('{"v": 2}')
    found = report(drill(FAULTS), "demo", read_previous(tmp_path))
    assert (found.previous_median("postgres"), found.previous_median("freeze")) == (400, None)
    document = json.loads(as_json(found))
    assert document["last"]["file"] == "20261201T000000Z.json"
    assert document["outage_ms"] == {"median": 350, "p95": 1200, "worst": 1200}
    assert [(f["fault"], f["rounds"]) for f in document["faults"]] == [
        ("postgres", 2),
        ("freeze", 1),
    ]


def test_lost_rows_are_counted_and_named() -> None:
    found = report(drill(FAULTS, lose=2), "demo", None)
    assert (found.rows.lost, found.rows.repeated, found.rows.unexplained) == (2, 0, 0)
    assert found.rows.in_doubt == sum(found.errors.values()) > 0
    assert [re.sub("[0-9:.]{12}", "TIME", text) for text in found.violations] == [
        f"acknowledged and lost: key {key}, sent at TIME, answered at TIME" for key in (0, 1)
    ]


@pytest.mark.needs("chromium")
def test_the_page_is_self_contained_and_escapes_every_text(tmp_path: Path) -> None:
    file = tmp_path / "drill.html"
    played = drill(FAULTS, lose=1, trouble="freeze: </p><script>document.title = 'x'</script>")
    file.write_text(page(report(played, "<i>demo", None), played))
    asked: list[str] = []
    errors: list[str] = []
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=CHROMIUM, chromium_sandbox=os.geteuid() != 0
        )
        shown = browser.new_page()
        shown.on("request", lambda request: asked.append(request.url))
        shown.on("console", lambda message: errors.append(message.text))
        shown.goto(file.as_uri())
        assert shown.title().startswith("Drill of <i>demo")
        assert shown.locator("h1").text_content() == "1 acknowledged row lost"
        assert "<script>" in (shown.locator(".trouble").text_content() or "")
        assert shown.locator(".parts li").count() == 2
        bars = shown.locator(".parts .bar:not(.worst)").all()
        widths = [(bar.bounding_box() or {"width": 0})["width"] for bar in bars]
        assert widths[0] / widths[1] == pytest.approx(300 / 1200, rel=0.02)
        browser.close()
    assert asked == [file.as_uri()]
    assert errors == []
