"""Passes each member's incidents on to the others, and reports those of absent members."""

import asyncio
import math
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from ssl import SSLContext

from aiohttp import web

from pgregent.common.client.client import Client
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.keyring import Key
from pgregent.common.utilities.api_urls import api_address
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import Problem
from pgregent.core.types.record import Record
from pgregent.member.api.node import Node
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.member.loss_reports.messages import KnownIncidents, ShareIncidents
from pgregent.member.server.saved import incidents
from pgregent.member.server.saved.incidents import Incident

LOOK_S = 2.0
REFUSED_PAUSE_S = 60.0
"""After a refusal, as by an agent of release 0.7."""
_ANSWER_S = 2.0

AgentRun = tuple[str, str, int]
"""A member's name, the id of its state directory, and its agent's process id."""


class SharedIncidents:
    def __init__(self, node: Node, state_dir: Path, key: Key, tls: SSLContext | None) -> None:
        self._node = node
        self._state_dir = state_dir
        self._key = key
        self._tls = tls
        self._known = incidents.read(state_dir)
        self._reading = asyncio.Lock()
        self._due_at: dict[AgentRun, float] = {}
        """When the known incidents are next sent to an agent, on the monotonic clock."""

    @property
    def problems(self) -> tuple[Problem, ...]:
        """The open incidents of the members that are not heard. The leader reports them, or every
        member while the leader is not heard either."""
        state = self._node.state
        if state.register is not None and state.recent_record(state.register.primary.name):
            return ()
        return tuple(
            Problem(kind=one.kind, text=f"{one.member} has reported: {one.text}")
            for one in self._known
            if one.member and not (one.is_cleared or state.recent_record(one.member))
        )

    def start(self, runner: Runner) -> None:
        runner.repeat(
            WorkPlan(name="sharing the reports of lost data", interval=LOOK_S), self._share
        )

    async def merge(self, request: ShareIncidents) -> KnownIncidents:
        name = self._node.state.me.name
        new = [replace(one, member="") if one.member == name else one for one in request.incidents]
        await asyncio.to_thread(incidents.merge, self._state_dir, new)
        await self._read()
        return KnownIncidents(incidents=self._for_others())

    async def _read(self) -> None:
        async with self._reading:
            found = await asyncio.to_thread(incidents.read, self._state_dir)
            if found != self._known:
                self._known = found
                self._due_at = {}

    def _for_others(self) -> tuple[Incident, ...]:
        node = self._node
        return tuple(
            replace(one, member=one.member or node.state.me.name, text=node.texts.mask(one.text))
            for one in self._known
        )

    async def _share(self) -> None:
        await self._read()
        if self._known:
            await asyncio.gather(*map(self._send_if_due, self._node.state.recent_records()))

    async def _send_if_due(self, peer: Record) -> None:
        due_at = self._due_at  # A change meanwhile replaces it, so that the change is sent too.
        run = (peer.incarnation.name, peer.incarnation.base, peer.agent_pid)
        address = api_address(peer.api_url)
        if address is None or time.monotonic() < due_at.get(run, 0.0):
            return
        request = ShareIncidents(incidents=self._for_others())
        with suppress(Unavailable):
            try:
                await Client(self._key, self._tls).ask(run[0], address, request, _ANSWER_S)
                due_at[run] = math.inf
            except Refused:
                due_at[run] = time.monotonic() + REFUSED_PAUSE_S


def routes(key: Key, shared: SharedIncidents) -> list[web.RouteDef]:
    return [signed_route(key, Served(ShareIncidents, shared.merge))]
