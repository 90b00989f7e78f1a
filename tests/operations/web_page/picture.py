"""Renews the manual's picture of the web page, from a real cluster after a failover.

python -m tests.operations.web_page.picture
"""

from pathlib import Path

from playwright.sync_api import ViewportSize, expect

from tests.operations.web_page.browser import chromium, expect_level, tab, visit
from tests.rigs.cluster import servers
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import kill_postgres

PICTURE = Path(__file__).resolve().parents[3] / "docs" / "page.png"
SCREEN = ViewportSize(width=1000, height=800)


def main() -> None:
    with Cluster(servers.preferred()) as cluster:
        old = cluster.wait_healthy()
        kill_postgres(cluster, old)
        cluster.events.wait(
            lambda event: event.name == "primary" and event.body["member"] != old, what="failover"
        )
        new = cluster.wait_healthy()
        with chromium() as browser, tab(browser, SCREEN) as page:
            visit(page, cluster, new)
            expect_level(page, "ok")
            expect(page.locator("#glance").get_by_text("up to date")).to_have_count(2)
            bottom = page.locator("#outages").evaluate("one => one.offsetTop + one.offsetHeight")
            area = {"x": 0, "y": 0, "width": SCREEN["width"], "height": bottom + 24}
            page.screenshot(path=PICTURE, full_page=True, clip=area)


if __name__ == "__main__":
    main()
