"""Serves the web page's static files, with a Content-Security-Policy."""

import re
from collections.abc import Iterable
from pathlib import Path

from aiohttp import web
from yarl import URL

from pgregent.api.server import read_routes

_FOLDER = Path(__file__).parent / "static"
_PAGE = "index.html"
_CONTENT_TYPES = {
    ".css": "text/css",
    ".html": "text/html",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
}
_ORIGIN = re.compile(r"https?://[A-Za-z0-9.:\[\]-]+")
_HEADERS = {
    "Cache-Control": "no-cache",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}


class StaticFiles:
    """The page and its files, from memory."""

    def __init__(self) -> None:
        self._files = {path.name: path.read_bytes() for path in _FOLDER.iterdir()}

    def page(self, others: Iterable[str]) -> web.Response:
        """Return the page. It may connect only to its own agent and to the addresses in `others`,
        which it probes when its own agent is down."""
        return self._response(_PAGE, policy(others))

    def routes(self) -> list[web.RouteDef]:
        """Return the route for the other files."""
        return read_routes("/ui/{file}", self._file)

    def _file(self, request: web.Request) -> web.Response:
        name = request.match_info["file"]
        if name not in self._files or name == _PAGE:
            raise web.HTTPNotFound
        return self._response(name, policy(()))

    def _response(self, name: str, allowed: str) -> web.Response:
        headers = {**_HEADERS, "Content-Security-Policy": allowed}
        return web.Response(
            body=self._files[name],
            content_type=_CONTENT_TYPES[Path(name).suffix],
            charset="utf-8",
            headers=headers,
        )


def policy(others: Iterable[str]) -> str:
    """Return the Content-Security-Policy. Addresses that would break its syntax are omitted."""
    origins = {str(URL(address).origin()) for address in others}
    sources = ["'self'", *sorted(origin for origin in origins if _ORIGIN.fullmatch(origin))]
    return (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
        f"connect-src {' '.join(sources)}; base-uri 'none'; form-action 'none'; "
        "frame-ancestors 'none'; require-trusted-types-for 'script'"
    )
