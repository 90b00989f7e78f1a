"""The fixtures of browser tests, which need the mark `needs("chromium")`."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page

from tests.operations.web_page.browser import DESKTOP, PHONE, chromium, tab


@pytest.fixture
def browser() -> Iterator[Browser]:
    with chromium() as found:
        yield found


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    """A tab on a desktop."""
    with tab(browser, DESKTOP) as found:
        yield found


@pytest.fixture
def phone(browser: Browser) -> Iterator[Page]:
    """A tab that is 360 pixels wide."""
    with tab(browser, PHONE) as found:
        yield found
