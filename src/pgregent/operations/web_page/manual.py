"""Serves the manual at /manual. A short-lived process reads and renders each file, so the agent
keeps nothing of it in memory, and its loop waits neither for the disk nor for the rendering."""

import asyncio
import re
import subprocess
import sys
from functools import partial
from pathlib import PurePosixPath

from aiohttp import web

from pgregent.common.manual.references import EXIT_NOT_FOUND, ROUTE
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.threads import start_thread, wait_for_thread
from pgregent.core.errors import Refused
from pgregent.member.api.responses import error_response
from pgregent.operations.web_page.site import HEADERS, policy

WAITING_MAX = 16
"""The number of requests that may wait for the one process."""
_RENDER_S = 30.0
_NAME = re.compile(r"[A-Za-z0-9/._-]{0,100}")
_CONTENT_TYPES = {
    "": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".png": "image/png",
    ".svg": "image/svg+xml",
}
_DRAWING_POLICY = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"
"""A drawing has its own style sheet."""


class Manual:
    """Answers one request at a time, because anyone who reaches the port may send them."""

    def __init__(self) -> None:
        self._turn = asyncio.Lock()
        self._waiting = 0

    def routes(self) -> list[web.RouteDef]:
        """Return the routes. Commands request the first to learn whether an agent has a manual."""
        return [web.get(ROUTE, _to_first_page), web.get(ROUTE + "/{name:.*}", self._file)]

    async def _file(self, request: web.Request) -> web.Response:
        name = request.match_info["name"]
        if not _NAME.fullmatch(name):
            raise web.HTTPNotFound
        if self._waiting >= WAITING_MAX:
            return error_response(503, "too many requests for the manual are waiting; try again")
        self._waiting += 1
        try:
            async with self._turn:
                done = await wait_for_thread(start_thread(partial(_render, name), "manual"))
        except (OSError, Refused, subprocess.TimeoutExpired) as error:
            return _failure(type(error).__name__)
        finally:
            self._waiting -= 1
        if done.returncode == EXIT_NOT_FOUND:
            raise web.HTTPNotFound
        if done.returncode:
            return _failure(f"exit code {done.returncode}")
        suffix = PurePosixPath(name).suffix
        headers = {
            **HEADERS,
            "Cache-Control": "max-age=300",
            "Content-Security-Policy": _DRAWING_POLICY if suffix == ".svg" else policy(()),
            "Content-Type": _CONTENT_TYPES.get(suffix, "text/plain; charset=utf-8"),
        }
        return web.Response(body=done.stdout, headers=headers)


async def _to_first_page(_: web.Request) -> web.Response:
    return web.Response(status=302, headers={"Location": f"{ROUTE}/"})


def _render(name: str) -> subprocess.CompletedProcess[bytes]:
    isolation = "-I" if sys.flags.isolated else "-P"
    return subprocess.run(
        [sys.executable, isolation, "-m", "pgregent.common.manual", name],
        check=False,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        timeout=time_limit(_RENDER_S),
    )


def _failure(cause: str) -> web.Response:
    return error_response(503, f"could not render the manual ({cause}); ask another agent")
