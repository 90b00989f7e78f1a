"""Patroni's key `failover` in the DCS, through which operators and tools request a switchover.

patronictl writes it if no agent responds, and a scheduled switchover is stored there until it is
due. All members watch the key. The primary clears the request before it starts the switchover, so
that no request runs twice.
"""

import asyncio
from collections.abc import Callable

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import NO_PAUSES, WorkPlan
from pgregent.common.ports.dcs import CasConflict, CasDone, CasUnknown, Dcs, Versioned
from pgregent.core.effects import Announce
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Event
from pgregent.member.agent.patroni_keys.failover_request import (
    due_switchover,
    scheduled_switchover,
    serialize,
)
from pgregent.member.api.node import Node
from pgregent.member.api.schedule import ScheduledSwitchover

POLL_S = 0.1
NO_REQUEST = b"{}"
"""The key's value after a request has been cleared, as in Patroni."""


class FailoverKey:
    """Tracks the key. On the primary, `post` sends requests to the core, and `announce` reports
    rejected ones."""

    def __init__(
        self,
        dcs: Dcs,
        key: str,
        node: Node,
        *,
        post: Callable[[Event], None],
        announce: Callable[[Announce], None],
    ) -> None:
        self._dcs = dcs
        self._key = key
        self._node = node
        self._post = post
        self._announce = announce
        self._entry: Versioned | None = None
        self._changed = asyncio.Event()
        self._changed.set()

    def start(self, runner: Runner) -> None:
        """Read the key after each change, and execute a request that is due."""
        runner.keep_running("watching the key for switchover requests", self._watch)
        plan = WorkPlan(
            name="executing switchover requests from the DCS",
            backoff=NO_PAUSES,
            report_after=60.0,
            is_excused=lambda: not self._node.state.dcs.ok,
        )
        runner.repeat(plan, self._process, self._wait)

    async def _watch(self) -> None:
        async for _ in self._dcs.watch(self._key):
            self._changed.set()

    async def _process(self) -> None:
        if self._changed.is_set():
            await self._read()
        if (self._node.serving or self._node.is_standby_leader) and self._entry is not None:
            await self._handle_request(self._entry)

    async def _wait(self) -> None:
        await asyncio.sleep(POLL_S)
        if self._entry is None or self._entry.value == NO_REQUEST:
            await self._changed.wait()

    async def schedule(self, switchover: ScheduledSwitchover) -> None:
        """Store this request, replacing any other. Raises Unavailable."""
        await self._dcs.put(self._key, serialize(switchover))
        self._node.scheduled_switchover = switchover
        self._changed.set()

    async def cancel(self) -> bool:
        """Cancel the scheduled switchover; False if there is none. Raises Refused if the key was
        changed concurrently, and Unavailable."""
        await self._read()
        if self._entry is None or self._node.scheduled_switchover is None:
            return False
        if not await self._clear(self._entry):
            raise Refused(
                "the scheduled switchover was changed concurrently; check it and try again",
                "state_changed",
            )
        return True

    async def _read(self) -> None:
        self._changed.clear()
        try:
            self._set_entry((await self._dcs.read(self._key)).get(self._key))
        except Unavailable:
            self._changed.set()
            raise

    def _set_entry(self, entry: Versioned | None) -> None:
        self._entry = entry
        self._node.scheduled_switchover = scheduled_switchover(entry.value) if entry else None

    async def _handle_request(self, entry: Versioned) -> None:
        """Execute the request if it is due, or report why it is rejected; never do either twice."""
        state = self._node.state
        try:
            event = due_switchover(state, entry.value)
        except Refused as refused:
            if await self._clear(entry):
                term = state.register.term if state.register is not None else 0
                why = f"rejected the switchover request in the DCS key {self._key}: {refused}"
                self._announce(Announce(event="refused", why=why, term=term))
            return
        if event is not None and await self._clear(entry):
            self._post(event)

    async def _clear(self, entry: Versioned) -> bool:
        """Clear the request; False if the key was changed concurrently. Raises Unavailable."""
        match await self._dcs.cas(self._key, entry.version, NO_REQUEST):
            case CasDone(version):
                self._set_entry(Versioned(NO_REQUEST, version))
                return True
            case CasConflict():
                self._changed.set()
                return False
            case CasUnknown(reason):
                self._changed.set()
                raise Unavailable("dcs", reason)
