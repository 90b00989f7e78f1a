"""Serves the manual as an agent does, and reads its HTML."""

import contextlib
from collections.abc import AsyncGenerator
from functools import cache
from html.parser import HTMLParser

from pgregent.common.manual.names import path_of
from pgregent.common.manual.render import render
from pgregent.member.api import server
from pgregent.operations.web_page.manual import Manual
from tests.rigs.api.members import LOOPBACK


@contextlib.asynccontextmanager
async def listening(*, has_manual: bool = True) -> AsyncGenerator[int]:
    """Yield the port of an agent's web server."""
    runner = server.runner(server.application(Manual().routes() if has_manual else ()))
    await runner.setup()
    try:
        await server.listen(runner, LOOPBACK, 0)
        yield runner.addresses[0][1]
    finally:
        await runner.cleanup()


class Html(HTMLParser):
    """The anchors of a page, and the addresses that it links to or loads."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.addresses: list[str] = []
        self.attributes: set[str] = set()
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            self.attributes.add(name)
            if name == "id":
                self.anchors.add(str(value))
            elif name in ("href", "src"):
                self.addresses.append(str(value))


@cache
def page(name: str) -> Html | None:
    """Return the page that is served under this name, if it is one."""
    path = path_of(name)
    return Html(render(path)) if path and path.endswith(".md") else None


def has_section(name: str, anchor: str | None) -> bool:
    found = page(name)
    return found is not None and (not anchor or anchor in found.anchors)
