"""An agent's answers to the requests of `pgregent report`."""

import asyncio
import json
import time
from collections.abc import Callable
from functools import partial

from aiohttp import web

from pgregent.common.messages.json_format import write_answer
from pgregent.common.messages.report import (
    ClockReading,
    FindSecrets,
    ReadClock,
    ReadMember,
    SecretsFound,
    Span,
)
from pgregent.common.ports.keyring import Key
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.threads import start_thread
from pgregent.core.errors import Unavailable
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.member.config.load import Loaded
from pgregent.member.config.masking import KnownSecrets
from pgregent.member.config.schema import AgentConfig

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
        self._secrets = frozenset[str]()
        """Those that were in the member's files at any report."""

    def routes(self) -> list[web.RouteDef]:
        served = (
            Served(ReadMember, self._respond),
            Served(FindSecrets, self._find_secrets),
            Served(ReadClock, _now),
        )
        return [signed_route(self._key, *served)]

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
        from pgregent.operations.report.member import all_secrets, read_member, running_member

        member = running_member(running, self._load_config)
        self._secrets |= all_secrets(member)
        return json.dumps(write_answer(read_member(member, request))).encode()

    async def _find_secrets(self, request: FindSecrets) -> SecretsFound:
        """Search a text for secrets. This reads no file, so it works while a disk hangs."""
        return await start_thread(partial(self._search, self._running(), request), "report")

    def _search(self, running: AgentConfig, request: FindSecrets) -> SecretsFound:
        from pgregent.operations.report.member import secrets_in_memory

        known = KnownSecrets(self._secrets | secrets_in_memory(running))
        spans = known.locate("".join(request.pieces))
        return SecretsFound(spans=[Span(start=start, end=end) for start, end in spans])


async def _now(_: ReadClock) -> ClockReading:
    return ClockReading(now=time.time())
