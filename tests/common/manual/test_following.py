"""Follows a remedy from `doctor` and from the metrics to its section, also in Chromium."""

import json
import re
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.common.manual.served import Html
from tests.operations.web_page.browser import DESKTOP, PHONE, chromium, tab
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.waiting import LIMIT_S

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Cluster]:
    with Cluster(bin_dir, nodes=2) as found:
        found.wait_healthy()
        yield found


@pytest.fixture
def browser() -> Iterator[Browser]:
    with chromium() as found:
        yield found


@pytest.fixture(params=[PHONE, DESKTOP], ids=["phone", "desktop"])
def page(request: pytest.FixtureRequest, browser: Browser) -> Iterator[Page]:
    with tab(browser, request.param) as found:
        yield found


def read(url: str) -> str:
    with urllib.request.urlopen(url, timeout=LIMIT_S) as answer:
        return answer.read().decode()


def test_the_addresses_of_a_command_and_of_the_alerts_open(cluster: Cluster) -> None:
    url = cluster.members["n1"].api_url
    assert cluster.cli("pause").code == 0
    findings = json.loads(cluster.cli("doctor", "--format", "json").out)["findings"]
    assert cluster.cli("resume").code == 0
    assert "paused" in {one["kind"] for one in findings}
    for one in findings:
        address, _, anchor = one["remedy"].split()[-1].partition("#")
        assert address.partition("/manual/")[0] in {m.api_url for m in cluster.members.values()}
        anchors = Html(read(address)).anchors
        assert not anchor or anchor in anchors
    [exported] = re.findall('pgregent_manual_info.*url="(.*)"', read(f"{url}/metrics"))
    assert "archiving-fails" in Html(read(f"{exported}/troubleshooting")).anchors


@pytest.mark.needs("chromium")
def test_the_manual_is_readable(cluster: Cluster, page: Page) -> None:
    errors: list[str] = []
    page.on("console", lambda message: errors.append(message.text))
    url = cluster.members["n1"].api_url
    for name in ("", "how-it-works", "configuration", "benchmarks", "monitoring"):
        page.goto(f"{url}/manual/{name}")
        assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), name
        assert page.evaluate("[...document.images].every((image) => image.naturalWidth)"), name
    page.get_by_role("link", name="PgregentDiskFillsUp").click()
    expect(page.get_by_role("heading", name="A disk is full")).to_be_in_viewport()
    assert not errors


@pytest.mark.needs("chromium")
@pytest.mark.rotates("page")
def test_a_remedy_on_the_page_is_a_link(cluster: Cluster, page: Page) -> None:
    page.goto(f"{cluster.members['n1'].api_url}/ui")
    with page.expect_popup() as opened:
        page.locator("#findings [data-kind=no_archive]").get_by_role("link").click()
    expect(opened.value.locator("h1")).to_have_text("Backup and restore")
