"""The requests for the map, and those with which a switchover waits for a warm candidate."""

import asyncio
import secrets
from contextlib import suppress
from dataclasses import dataclass, field, replace

from aiohttp import web

from pgregent.common.client.client import Client
from pgregent.common.messages.warmup import FetchBlockMap, WarmUp, WarmupProgress
from pgregent.common.utilities.threads import start_thread
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Switchover
from pgregent.core.operations.handover import candidate, possible_candidates
from pgregent.core.operations.switchover import switchover_refusal
from pgregent.core.state import State
from pgregent.core.types.record import Record
from pgregent.member.api.body import read_object
from pgregent.member.api.node import primary_record
from pgregent.member.api.responses import json_errors
from pgregent.member.api.signed.route import Data, Served, respond, signed_route
from pgregent.member.warmup.cache.service import CacheWarmer
from pgregent.member.warmup.cache.transfer import answer_part

_REST_WAIT_S = 10.0
"""Callers of Patroni's route see no progress, and have timeouts of their own."""
_POLL_S = 0.1


@dataclass(slots=True)
class CacheEndpoints:
    state: State
    warmer: CacheWarmer
    client: Client
    _warmed: str = ""
    _reading: asyncio.Lock = field(default_factory=asyncio.Lock)

    def routes(self) -> list[web.RouteDef]:
        """Return the signed route, and `/warmup` for those who may use `POST /switchover`."""
        served = Served(WarmUp, self._warm_up)

        async def unsigned(request: web.Request) -> web.Response:
            return await respond(served, await read_object(request))

        return [
            signed_route(self.client.key, served, Served(FetchBlockMap, self._send_map)),
            web.post(WarmUp.unsigned_path, json_errors(unsigned)),
        ]

    def warm_standby(self) -> str:
        """Return the candidate that was found warm last. A switchover prefers it to its equals."""
        return self._warmed

    async def wait_for_candidates(self, asked: Switchover) -> None:
        """Delay a switchover that was requested through Patroni's route, on any member."""
        ticket = secrets.token_hex(8)
        request = WarmUp(ticket=ticket, term=asked.term, candidate=asked.candidate, site=asked.site)
        primary = primary_record(self.state)
        with suppress(TimeoutError):
            async with asyncio.timeout(min(self.warmer.settings().wait, _REST_WAIT_S)):
                while True:
                    asking = self._ask(primary, request) if primary else self._warm_up(request)
                    if (await asking).is_done:
                        return
                    await asyncio.sleep(_POLL_S)

    async def _send_map(self, request: FetchBlockMap) -> Data:
        path = self.warmer.map_path
        async with self._reading:  # Threads must not pile up on a disk that hangs.
            return await start_thread(lambda: answer_part(path, request), "warmup")

    async def _warm_up(self, request: WarmUp) -> WarmupProgress:
        """Hurry the warm-up. The primary renews its map, and passes this on to the candidates."""
        state = self.state
        if not state.is_primary:
            if state.register is None or state.register.term != request.term:
                return WarmupProgress(is_done=True)
            return self.warmer.hurry(request.ticket, is_chosen=request.candidate == state.me.name)
        wait = self.warmer.settings().wait
        asked = Switchover(term=request.term, candidate=request.candidate, site=request.site)
        if not wait or state.postgres.fault or switchover_refusal(state, asked):
            return WarmupProgress(is_done=True)
        if not (own := self.warmer.hurry(request.ticket)).is_done:
            return replace(own, text=f"{state.me.name}: {own.text}", wait=wait)
        found = await self._ask_candidates(request, _likely_candidates(state, asked))
        told = {state.me.name: own, **found}
        return WarmupProgress(
            is_done=all(one.is_done for one in found.values()),
            text="; ".join(f"{name}: {one.text}" for name, one in told.items() if one.text),
            wait=wait,
        )

    async def _ask_candidates(
        self, request: WarmUp, candidates: list[Record]
    ) -> dict[str, WarmupProgress]:
        """Return each candidate's progress, or only that of the first one that is warm."""
        if len(candidates) == 1:
            request = replace(request, candidate=candidates[0].incarnation.name)
        found: dict[str, WarmupProgress] = {}
        for record in candidates:
            name = record.incarnation.name
            found[name] = await self._ask(record, request)
            if found[name].is_done and not found[name].text:
                self._warmed = name
                return {name: found[name]}
        return found

    async def _ask(self, member: Record, request: WarmUp) -> WarmupProgress:
        with suppress(Refused, Unavailable):
            return await self.client.ask(member.incarnation.name, member.api_url, request)
        return WarmupProgress(is_done=True, text="its agent does not say whether the cache is warm")


def _likely_candidates(state: State, asked: Switchover) -> list[Record]:
    """Return the standbys that would take over if they were the preferred one."""
    return [
        record
        for record in possible_candidates(state)
        if candidate(state, replace(asked, preferred=record.incarnation.name)) is record
    ]
