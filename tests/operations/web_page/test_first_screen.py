"""Tests what the top of the web page and its tab say, on a phone and on a desktop."""

import re
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest
from playwright.sync_api import Locator, Page, Route, expect

from pgregent.common.adapters.faults import frozen
from tests.operations.web_page.browser import (
    DESKTOP,
    PHONE,
    card,
    expect_level,
    log_in,
    set_hidden,
    tab_icon,
    visit,
)
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import some
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("chromium")

WRITE_120_MB = (
    "SELECT pg_logical_emit_message(true, 'lag', repeat('x', 1 << 20)) FROM generate_series(1, 120)"
)
SMALLEST_TARGET = 44


def tile(page: Page, name: str) -> Locator:
    return page.locator(f"#glance [data-name={name}]")


def test_standbys_that_cannot_take_over_are_on_the_first_screen(
    cluster: Cluster, page: Page, phone: Page
) -> None:
    primary, standbys = cluster.wait_healthy(), cluster.standbys()
    visit(page, cluster, primary)
    visit(phone, cluster, standbys[0])
    for screen in (page, phone):
        expect_level(screen, "ok")
    green_icon = tab_icon(phone)

    for name in standbys:
        cluster.sql(name, "SELECT pg_wal_replay_pause()")
    cluster.sql(primary, WRITE_120_MB)
    for screen in (page, phone):
        expect_level(screen, "bad")
        worst = screen.locator("#facts li").first
        expect(worst).to_have_attribute("data-kind", "no_candidate")
        expect(worst).to_be_in_viewport(ratio=1)
        expect(screen).to_have_title(re.compile(re.escape(screen.locator("h1").inner_text())))
        assert tab_icon(screen) != green_icon
        for name in standbys:
            expect(tile(screen, name)).to_have_class(re.compile("bad|warn"))
            expect(card(screen, name)).to_have_class(re.compile("bad|warn"))
            expect(tile(screen, name)).to_contain_text("120 MB behind")
            expect(tile(screen, name)).to_be_in_viewport(ratio=1)
        expect(screen.locator("#findings [data-kind=replay_lag]").first).to_contain_text("120 MB")
        expect(screen.locator("main")).not_to_contain_text(re.compile(r"`|docs/\S+\.md"))

    for name in standbys:
        cluster.sql(name, "SELECT pg_wal_replay_resume()")
    for screen in (page, phone):
        expect_level(screen, "ok")


def test_planned_work_is_shown_as_such_on_a_standbys_page(
    cluster: Cluster, page: Page, phone: Page
) -> None:
    old, (new, other) = cluster.wait_healthy(), cluster.standbys()
    tomorrow = (datetime.now(UTC) + timedelta(days=1)).isoformat()
    assert cluster.cli("switchover", "--scheduled", tomorrow, "--force").code == 0
    scheduled = "#facts .planned[data-kind=switchover]"
    for name in cluster.members:
        for screen in (page, phone):
            visit(screen, cluster, name)
            expect(screen.locator(scheduled)).to_be_in_viewport(ratio=1)
    assert cluster.cli("flush", "switchover", "--force").code == 0
    for screen in (page, phone):
        expect(screen.locator(scheduled)).to_have_count(0)

    for screen in (page, phone):
        visit(screen, cluster, other)
        expect_level(screen, "ok")
        screen.evaluate("""() => {
            const top = document.getElementById("verdict");
            window.seen = [];
            const note = () => seen.push([top.className, top.innerText]);
            new MutationObserver(note).observe(top, {attributes: true});
        }""")
    card(page, new).get_by_role("button", name="Switch over to it").press("Enter")
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("button", name="Switch over").press("Enter")
    log_in(dialog, cluster)
    dialog.get_by_role("button", name="Switch over").press("Enter")
    expect(dialog).to_be_hidden()
    expect(card(page, new)).to_be_focused()
    for screen in (page, phone):
        expect(card(screen, old)).to_have_attribute("aria-label", f"{old}, streaming")
        expect_level(screen, "ok")
        seen = screen.evaluate("seen")
        assert "planned" in {look for look, _ in seen}
        assert not [text for look, text in seen if look == "bad"]


def test_the_page_fits_its_screen(cluster: Cluster, page: Page, phone: Page) -> None:
    heights = "all => all.map((one) => one.getBoundingClientRect().height)"
    for screen, size in ((page, DESKTOP), (phone, PHONE)):
        # A day later, every event has a date.
        screen.clock.set_system_time(datetime.now(UTC) + timedelta(days=1))
        visit(screen, cluster, cluster.wait_healthy())
        expect(screen.locator("#findings li").first).to_be_visible()
        assert screen.evaluate("document.documentElement.scrollWidth") == size["width"]
        one_line = screen.locator("#events time").evaluate_all(heights)[0]
        assert max(screen.locator("#events .kind").evaluate_all(heights)) == one_line
        history = screen.locator("#outages-title")
        assert history.evaluate("one => one.offsetTop") < 3 * size["height"]
        screen.get_by_role("link", name="History").click()
        expect(history).to_be_in_viewport()

    targets = phone.locator("button:visible, summary:visible, nav a, #glance a")
    assert min(targets.evaluate_all(heights)) >= SMALLEST_TARGET


def test_old_data_never_looks_live(cluster: Cluster, page: Page, phone: Page) -> None:
    old, (new, other) = cluster.wait_healthy(), cluster.standbys()
    for screen in (page, phone):
        visit(screen, cluster, other)
        expect_level(screen, "ok")
    green_icon = tab_icon(phone)

    def assert_not_live(screen: Page) -> None:
        assert screen.title().startswith("Not live")
        assert old not in screen.title() and tab_icon(screen) != green_icon
        assert screen.locator("#link").inner_text() == "Not live"
        assert screen.locator("main").evaluate("one => getComputedStyle(one).filter") != "none"

    for screen in (page, phone):
        set_hidden(screen, True)
        assert_not_live(screen)
    assert cluster.cli("switchover", "--candidate", new, "--force").code == 0
    cluster.wait_healthy()
    held: list[Route] = []
    for screen in (page, phone):
        screen.route("**/ui/stream", lambda route: held.append(route))  # noqa: PLW0108
        with screen.expect_request("**/ui/stream"):
            set_hidden(screen, False)
        assert_not_live(screen)
        screen.unroute("**/ui/stream")
        expect(screen).to_have_title(re.compile(f"^{new} accepts writes"))
        expect(screen.locator("#lost")).to_be_hidden()

    # A computer that sleeps tells the page nothing. Only its clock jumps.
    for screen in (page, phone):
        screen.evaluate("""() => {
            window.titles = [];
            const note = (all) => titles.push(...all.map((one) => one.addedNodes[0]?.data));
            new MutationObserver(note).observe(document.querySelector("title"), {childList: true});
            const now = Date.now;
            Date.now = () => now() + 3600000;
        }""")
        titles = until("the title changes", partial(screen.evaluate, "titles"))
        assert titles[0].startswith("Not live")
        expect(screen).to_have_title(re.compile(f"^{new} accepts writes"))


def test_an_open_edit_keeps_the_page_from_moving(cluster: Cluster, page: Page, phone: Page) -> None:
    cluster.wait_healthy()
    name = cluster.standbys()[0]
    for screen in (page, phone):
        visit(screen, cluster, name)
        screen.get_by_role("button", name="Change the configuration").click()
        screen.get_by_label("Configuration as JSON").fill('{"half typed')
    with frozen({some(cluster.node(name).agent, "agent")}):
        for screen in (page, phone):
            dialog = screen.get_by_role("dialog")
            expect(dialog.get_by_role("link", name="Open on").first).to_be_in_viewport()
            # Without the dialog, the page would move after its first attempt.
            for _ in range(2):
                screen.wait_for_event("requestfailed", lambda sent: sent.url.endswith("/stream"))
            expect(dialog.get_by_label("Configuration as JSON")).to_have_value('{"half typed')
            screen.keyboard.press("Escape")
            expect(screen.locator("#link")).to_contain_text(f"because {name} did not respond")
    for screen in (page, phone):
        expect(screen.locator("#link")).to_have_text(re.compile(r"^Live from \w+$"))
