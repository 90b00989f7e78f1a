"""An agent's answers to the requests of `pgregent report`."""

import asyncio
import json
import time
from collections.abc import Callable
from functools import partial

from aiohttp import web

from pgregent.api.signed.route import Served, signed_route
from pgregent.config.load import Loaded
from pgregent.config.schema import AgentConfig
from pgregent.core.errors import Unavailable
from pgregent.messages.json_format import write_answer
from pgregent.ports.keyring import Key
from pgregent.ports.time_limits import time_limit
from pgregent.report.messages import ClockReading, ReadClock, ReadMember
from pgregent.utilities.threads import start_thread

READ_S = 8.0
"""Seconds to wait for a member's files."""


class SignedReport:
    """`running` returns the configuration that is in effect, and `load_config` reads the file. The
    route returns 503 if the member's disk hangs, and the errors of `signed_route`."""

    def __init__(
        self, key: Key, running: Callable[[], AgentConfig], load_config: Callable[[], Loaded]
    ) -> None:
        self._key = key
        self._running = running
        self._load_config = load_config
        self._one_at_a_time = asyncio.Lock()
        self._hung: asyncio.Future[bytes] | None = None

    def routes(self) -> list[web.RouteDef]:
        return [signed_route(self._key, Served(ReadMember, self._respond), Served(ReadClock, _now))]

    async def _respond(self, request: ReadMember) -> web.Response:
        """Read in a thread of its own. While that hangs, no further one is started."""
        async with self._one_at_a_time:
            if self._hung is None or self._hung.done():
                reading = start_thread(partial(self._read, self._running(), request), "report")
                self._hung = reading
                await asyncio.wait([reading], timeout=time_limit(READ_S))
                if reading.done():
                    self._hung = None
                    return web.Response(body=reading.result(), content_type="application/json")
        raise Unavailable("disk", "the member's files could not be read in time")

    def _read(self, running: AgentConfig, request: ReadMember) -> bytes:
        # Imported only when used: an agent has to restart fast.
        from pgregent.report.member import read_member, running_member

        part = read_member(running_member(running, self._load_config), request)
        return json.dumps(write_answer(part)).encode()


async def _now(_: ReadClock) -> ClockReading:
    return ClockReading(now=time.time())
