"""Tests the web page's dialogs in Chromium, with a real cluster.

They are used on a phone, where they have the least room, and with `FULL=1` also on a desktop.
test_browser.py uses some of them on a desktop in every run.
"""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, Route, expect

from tests.operations.web_page.browser import DESKTOP, PHONE, card, log_in, tab, visit
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.ways_to_ask import by_command, expired_password, missing_library

pytestmark = pytest.mark.needs("chromium")


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Cluster]:
    with Cluster(bin_dir) as found:
        yield found


@pytest.fixture(
    params=[PHONE, pytest.param(DESKTOP, marks=pytest.mark.exhaustive)], ids=["phone", "desktop"]
)
def page(request: pytest.FixtureRequest, browser: Browser, cluster: Cluster) -> Iterator[Page]:
    """The page of a standby."""
    cluster.wait_healthy()
    with tab(browser, request.param) as found:
        visit(found, cluster, cluster.standbys()[1])
        yield found


def open_dialog(page: Page, member: str, label: str) -> Locator:
    card(page, member).get_by_role("button", name=label).click()
    return page.get_by_role("dialog")


def button(dialog: Locator, label: str) -> Locator:
    return dialog.get_by_role("button", name=label, exact=True)


def confirm_with_login(dialog: Locator, cluster: Cluster, label: str) -> None:
    """Confirm a dialog that learns only from the first attempt that it needs a login."""
    button(dialog, label).click()
    log_in(dialog, cluster)
    button(dialog, label).click()


def hold(page: Page, action: str) -> list[Route]:
    """Delay the page's requests for this action, as a slow network would. Return those so far."""
    held: list[Route] = []

    def handle(route: Route) -> None:
        if json.loads(route.request.post_data or "")["action"] == action:
            held.append(route)
        else:
            route.fallback()

    page.route("**/ui/action", handle)
    return held


def release(page: Page, held: list[Route]) -> None:
    """Send the delayed request, and wait for its answer. Later requests are not delayed."""
    with page.expect_response("**/ui/action") as answer:
        page.unroute("**/ui/action")
    answer.value.finished()
    assert held


def assert_fits(dialog: Locator) -> None:
    """Assert that the dialog fits both screens."""
    own = dialog.page.viewport_size
    assert own
    for screen in (PHONE, DESKTOP):
        dialog.page.set_viewport_size(screen)
        assert dialog.evaluate("one => one.scrollWidth <= one.clientWidth"), screen
    dialog.page.set_viewport_size(own)


def test_a_restart_is_refused_and_can_be_overridden(cluster: Cluster, page: Page) -> None:
    member = cluster.standbys()[0]
    before = cluster.postmaster(member)
    with missing_library(cluster, member):
        dialog = open_dialog(page, member, "Restart")
        confirm_with_login(dialog, cluster, "Restart")
        expect(dialog.get_by_role("alert")).to_contain_text("nosuch")
        assert cluster.postmaster(member) == before
        assert_fits(dialog)
    with expired_password(cluster, member):
        button(dialog, "Restart").click()
        expect(dialog.get_by_role("alert")).to_contain_text("cannot log in")
        button(dialog, "Restart although it may not come back").click()
        expect(dialog.get_by_role("status")).to_contain_text(f"{member} does not stream")
        expect(button(dialog, "Cancel")).to_be_hidden()
        expect(button(dialog, "Close")).to_be_visible()
        expect(dialog.get_by_text("The work goes on")).to_be_visible()
    expect(dialog).to_be_hidden()
    assert cluster.postmaster(member) != before


def test_a_closed_dialog_returns_with_a_refusal(cluster: Cluster, page: Page) -> None:
    member = cluster.primary()
    with missing_library(cluster, member):
        dialog = open_dialog(page, member, "Restart")
        button(dialog, "Restart").click()
        log_in(dialog, cluster)
        held = hold(page, "restart")
        button(dialog, "Restart").click()
        button(dialog, "Close").click()
        expect(dialog).to_be_hidden()
        release(page, held)
        expect(dialog.get_by_role("alert")).to_contain_text("nosuch")


def test_a_dialog_does_not_outlive_its_situation(cluster: Cluster, page: Page) -> None:
    member = cluster.standbys()[0]
    before = cluster.postmaster(member)
    dialog = open_dialog(page, member, "Restart")
    assert by_command(cluster, "switchover", "--candidate", member, "--skip-warmup") == ""
    confirm_with_login(dialog, cluster, "Restart")
    expect(dialog.get_by_role("alert")).to_contain_text("is now the primary")
    expect(button(dialog, "Restart")).to_be_hidden()
    assert cluster.postmaster(member) == before


def test_cancel_prevents_a_pending_switchover(cluster: Cluster, page: Page) -> None:
    primary = cluster.primary()
    sent: list[str] = []
    page.on("request", lambda request: sent.append(request.post_data or ""))
    held = hold(page, "warm")
    dialog = open_dialog(page, cluster.standbys()[0], "Switch over")
    log_in(dialog, cluster)
    button(dialog, "Switch over").click()
    expect(dialog.get_by_role("status")).to_contain_text("cache")
    button(dialog, "Cancel").click()
    release(page, held)
    # A later dialog's answer shows that the page has dealt with the earlier one.
    later = open_dialog(page, cluster.standbys()[0], "Reinitialize")
    expect(button(later, "Reinitialize")).to_be_enabled()
    assert "switchover" not in [json.loads(body)["action"] for body in sent if body]
    assert cluster.primary() == primary


def test_a_switchover_warns_as_the_command_does(cluster: Cluster, page: Page) -> None:
    primary = cluster.primary()
    member = cluster.standbys()[0]
    cluster.sql(primary, "DROP TABLE IF EXISTS carts; CREATE UNLOGGED TABLE carts AS SELECT 1")
    cluster.sql(member, "ALTER SYSTEM SET timezone = 'Asia/Tokyo'")
    cluster.sql(member, "SELECT pg_reload_conf()")
    cluster.wait_sql(member, "SHOW timezone", [("Asia/Tokyo",)])
    dialog = open_dialog(page, member, "Switch over")
    log_in(dialog, cluster)
    button(dialog, "Switch over").click()
    expect(dialog.locator(".warnings")).to_contain_text("carts")
    expect(dialog.locator(".warnings")).to_contain_text("Asia/Tokyo")
    assert_fits(dialog)
    assert cluster.primary() == primary
    cluster.sql(member, "ALTER SYSTEM RESET timezone")
    cluster.sql(member, "SELECT pg_reload_conf()")

    button(dialog, "Switch over").click()
    override = button(dialog, "Empty the unlogged tables, and go on")
    expect(override).to_be_visible()
    assert cluster.primary() == primary

    hold(page, "follow")
    override.click()
    expect(button(dialog, "Close")).to_be_visible()
    expect(dialog.get_by_role("status")).to_contain_text(primary)
    page.unroute("**/ui/action")
    expect(dialog).to_be_hidden()
    assert cluster.primary() == member


def test_a_reinitialization_is_followed_to_its_end(cluster: Cluster, page: Page) -> None:
    member = cluster.standbys()[0]
    before = cluster.postmaster(member)
    dialog = open_dialog(page, member, "Reinitialize")
    log_in(dialog, cluster)
    button(dialog, "Reinitialize").click()
    expect(dialog.get_by_role("status")).to_contain_text(f"{member}: ")
    expect(dialog).to_be_hidden()
    assert cluster.postmaster(member) != before


def test_the_editor_says_what_is_not_in_effect(cluster: Cluster, page: Page) -> None:
    page.get_by_role("button", name="Change the configuration").click()
    dialog = page.get_by_role("dialog")
    text = dialog.get_by_label("Configuration as JSON")
    expect(text).to_be_enabled()
    config = json.loads(text.input_value())
    parameters = config["postgresql"].setdefault("parameters", {})
    parameters["max_files_per_process"] = parameters.get("max_files_per_process", 1000) + 1
    text.fill(json.dumps(config))
    confirm_with_login(dialog, cluster, "Change")
    expect(dialog.locator(".warnings")).to_contain_text("max_files_per_process")
    expect(button(dialog, "Cancel")).to_be_hidden()
    assert_fits(dialog)
    assert by_command(cluster, "edit-config", "--pg", "max_files_per_process=null") == ""
