"""Opens the web page in Chromium. The fixtures `browser`, `page` and `phone` are in conftest.py."""

import os
import shutil
from collections.abc import Generator
from contextlib import contextmanager

from playwright.sync_api import Browser, Locator, Page, ViewportSize, expect, sync_playwright

from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.nodes import Nodes
from tests.rigs.waiting import LIMIT_S

PHONE = ViewportSize(width=360, height=640)
DESKTOP = ViewportSize(width=1280, height=800)
_LIMIT_MS = 1000 * LIMIT_S
_QUIET = (
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-gpu",
    "--disable-quic",
    "--disable-sync",
    "--no-first-run",
)


@contextmanager
def chromium(*options: str) -> Generator[Browser]:
    """Run Debian's Chromium with these further options, for one test."""
    expect.set_options(timeout=_LIMIT_MS)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=[*_QUIET, *options],
            chromium_sandbox=os.geteuid() != 0,
        )
        try:
            yield browser
        finally:
            browser.close()


@contextmanager
def tab(browser: Browser, screen: ViewportSize) -> Generator[Page]:
    """Open an empty tab. An uncaught error in one of its scripts fails the test.

    The tab stays open until its browser ends. Chromium does not always answer a request to close
    one context, and Playwright then waits for ever; a browser that does not end is killed."""
    errors: list[str] = []
    context = browser.new_context(viewport=screen, reduced_motion="reduce")
    context.set_default_timeout(_LIMIT_MS)
    page = context.new_page()
    page.on("pageerror", lambda error: errors.append(str(error)))
    yield page
    assert not errors


def visit(page: Page, cluster: Nodes, name: str) -> None:
    """Open this member's page, and wait until it is live."""
    page.goto(f"{cluster.members[name].api_url}/ui")
    expect(page.locator("#link")).to_have_text(f"Live from {name}")


def card(page: Page, name: str) -> Locator:
    """Return the member's card, which has its buttons."""
    return page.locator(f"article[aria-label^='{name},']")


def log_in(dialog: Locator, cluster: Cluster) -> None:
    """Fill in the login that a dialog asks for, without submitting it."""
    dialog.get_by_label("User").fill("admin")
    dialog.get_by_label("Password").fill((cluster.dir / "secrets" / "restapi").read_text().strip())


def expect_level(page: Page, look: str) -> None:
    """Wait until the top of the page is `ok`, `planned`, `unknown`, `warn` or `bad`."""
    expect(page.locator("#verdict")).to_have_class(look)


def tab_icon(page: Page) -> str | None:
    return page.locator("link[rel=icon]").get_attribute("href")


def set_hidden(page: Page, is_hidden: bool) -> None:
    """Put the tab into the background, or bring it back. A browser without a screen cannot."""
    script = """(value) => {
        Object.defineProperty(document, "hidden", {value, configurable: true});
        document.dispatchEvent(new Event("visibilitychange"));
    }"""
    page.evaluate(script, is_hidden)
