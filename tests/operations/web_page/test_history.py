"""Reads the history of a real cluster with the command, the metrics and the web page."""

import json
import time
import urllib.request
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from pgregent.common.adapters.faults import frozen
from pgregent.postgres.programs.liveness import is_stopped
from tests.operations.web_page.browser import visit
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(18), pytest.mark.needs("chromium")]


def wait_for_row(cluster: Cluster, **wanted: str) -> list[dict[str, Any]]:
    """Return the history, once it has such a row."""

    def rows() -> list[dict[str, Any]] | None:
        found = json.loads(cluster.cli("history", "--record", "-f", "json").out)
        return found if any(wanted.items() <= row.items() for row in found) else None

    return until(f"a row with {wanted}", rows)


def add_old_events(cluster: Cluster) -> None:
    """Put more events before each member's own than an agent keeps in memory."""
    for file in cluster.dir.rglob("events.jsonl"):
        old = {"v": 1, "event": "follow", "member": "n1", "term": 0}
        lines = (json.dumps({**old, "ts": 1e9 + 10 * n, "why": f"old {n}"}) for n in range(130))
        file.write_text("\n".join(lines) + "\n" + file.read_text())


def test_outages_without_a_failover_and_changes_are_recorded(
    bin_dir: Path, page: Page, phone: Page
) -> None:
    with Cluster(bin_dir) as cluster:
        primary = cluster.wait_healthy()
        assert cluster.cli("restart", primary, "--force").code == 0
        cluster.wait_healthy()
        assert cluster.cli("edit-config", "--pg", "work_mem=7777kB", "--force").code == 0
        assert cluster.cli("pause").code == 0
        postmaster = cluster.postmaster(primary)
        with frozen([cluster.node(name).agent for name in cluster.members]):
            until("the suspension", lambda: is_stopped(postmaster))
            time.sleep(1.0)  # The fault itself.
        wait_for_row(cluster, Cause="suspended")
        assert cluster.cli("resume").code == 0
        cluster.wait_healthy()

        began = time.monotonic()
        cluster.stop()
        stopped = time.monotonic()
        add_old_events(cluster)
        starting = time.monotonic()
        cluster.start()
        primary = cluster.wait_healthy()
        rows = wait_for_row(cluster, Cause="shutdown")
        print(cluster.cli("history").out)
        by_cause = {row.get("Cause"): row for row in rows}
        assert starting - stopped < by_cause["shutdown"]["Max Seconds"] < time.monotonic() - began
        assert by_cause["suspended"]["Min Seconds"] >= 1.0
        assert [row.get("Cause") for row in rows].count("restart") == 1
        changed = [(row["Event"], row["Keys"]) for row in rows if "Keys" in row]
        key = "postgresql.parameters.work_mem"
        assert changed == [("config", key), ("paused", "pause"), ("unpaused", "pause")]
        assert "7777kB" not in json.dumps(rows)
        with urllib.request.urlopen(f"{cluster.members[primary].api_url}/metrics") as metrics:
            assert b"\npgregent_last_downtime_max_seconds{" in metrics.read()

        for screen in (page, phone):
            visit(screen, cluster, primary)
            assert_shows_the_whole_record(screen)


def assert_shows_the_whole_record(page: Page) -> None:
    expect(page.locator("#figures")).to_contain_text("Last downtime")
    expect(page.locator(".outage.change").first).to_contain_text("Resumed")
    expect(page.locator("#events-end")).to_contain_text("the newest 60 events")
    oldest = page.locator("#events .what").get_by_text("old 0", exact=True)
    expect(oldest).to_have_count(0)
    for count in (260, 460):
        page.get_by_role("button", name="Show older events").click()
        expect(page.locator("#events-end")).not_to_contain_text(f"newest {count - 200} ")
    if page.get_by_role("button", name="Show older events").count():
        page.get_by_role("button", name="Show older events").click()
    expect(oldest).to_have_count(1)
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
