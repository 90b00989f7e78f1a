"""Turns references to the manual into addresses that a user can open.

`web_page/static/prose.js` does the same in the browser.
"""

import re
from collections.abc import Callable
from pathlib import Path

FILES = Path(__file__).parent / "files"
ROUTE = "/manual"
REFERENCE = re.compile(r"(?<![\w/.-])docs/(?P<page>[a-z-]+)\.md(?:#(?P<anchor>[\w-]+))?")
EXIT_NOT_FOUND = 4
"""The exit code of `python -m pgregent.common.manual` for a name that the manual does not have."""


def folder() -> Path:
    """Return where the pages are installed."""
    return (FILES / "docs").resolve()


def manual_url(api_url: str) -> str:
    """Return the address of the manual at the agent with this `api_url`."""
    return api_url.removesuffix("/patroni") + ROUTE


def address(page: str, anchor: str | None, manual: str | None) -> str:
    """Return a section's address below the URL `manual`, or else in the installed file."""
    if manual is not None:
        return f"{manual}/{page}#{anchor}" if anchor else f"{manual}/{page}"
    return in_file(page, anchor, f"{folder()}/")


def in_file(page: str, anchor: str | None, prefix: str = "") -> str:
    """Name a page's file, and its section in words: a pager would not open a path with `#`."""
    return f"{prefix}{page}.md" + (f" (section: {anchor.replace('-', ' ')})" if anchor else "")


def with_addresses(text: str, find_manual: Callable[[], str | None]) -> str:
    """Replace each reference with its address. `find_manual` returns the URL of an agent's manual,
    if there is one. It is called only for a text with a reference."""

    def replace(found: re.Match[str]) -> str:
        if not (folder() / f"{found['page']}.md").is_file():
            return found[0]
        return address(found["page"], found["anchor"], find_manual())

    return REFERENCE.sub(replace, text)
