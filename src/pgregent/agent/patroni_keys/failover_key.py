"""Patroni's key `failover` in the DCS, through which operators and tools request a switchover.

patronictl writes it if no agent responds, and a scheduled switchover is stored there until it is
due. All members watch the key. The primary clears the request before it starts the switchover, so
that no request runs twice.
"""

import asyncio
import logging
from collections.abc import Callable

from pgregent.agent.patroni_keys.failover_request import requested, scheduled, text
from pgregent.api.node import Node
from pgregent.api.schedule import ScheduledSwitchover
from pgregent.core.effects import Announce
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Event
from pgregent.ports.dcs import CasConflict, CasDone, CasUnknown, Dcs, Versioned

LOOK_EVERY = 0.1
NOTHING = b"{}"
"""The key's value after a request has been cleared, as in Patroni."""

log = logging.getLogger("pgregent")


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
        self._dcs, self._key, self._node = dcs, key, node
        self._post, self._announce = post, announce
        self._held: Versioned | None = None
        self._changed = True

    async def watch(self) -> None:
        """Notice changes of the key until cancelled."""
        async for _ in self._dcs.watch(self._key):
            self._changed = True

    async def run(self) -> None:
        """Until cancelled, read the key after each change, and execute a request that is due."""
        while True:
            try:
                if self._changed:
                    await self._read()
                if (self._node.serving or self._node.leads) and self._held is not None:
                    await self._take_request(self._held)
            except Unavailable as error:
                log.debug("could not process the DCS key %s: %s", self._key, error)
            except Exception:
                log.exception("could not process the DCS key %s", self._key)
            await asyncio.sleep(LOOK_EVERY)

    async def schedule(self, asked: ScheduledSwitchover) -> None:
        """Store this request, replacing any other. Raises Unavailable."""
        await self._dcs.put(self._key, text(asked))
        self._node.scheduled_switchover, self._changed = asked, True

    async def withdraw(self) -> bool:
        """Cancel the scheduled switchover; False if there is none. Raises Refused if the key was
        changed concurrently, and Unavailable."""
        await self._read()
        if self._held is None or self._node.scheduled_switchover is None:
            return False
        if not await self._clear(self._held):
            raise Refused(
                "the scheduled switchover was changed concurrently; check it and try again"
            )
        return True

    async def _read(self) -> None:
        self._changed = False
        try:
            self._hold((await self._dcs.read(self._key)).get(self._key))
        except Unavailable:
            self._changed = True
            raise

    def _hold(self, held: Versioned | None) -> None:
        self._held = held
        self._node.scheduled_switchover = scheduled(held.value) if held is not None else None

    async def _take_request(self, held: Versioned) -> None:
        """Execute the request if it is due, or report why it is rejected; never do either twice."""
        state = self._node.state
        try:
            event = requested(state, held.value)
        except Refused as refused:
            if await self._clear(held):
                term = state.register.term if state.register is not None else 0
                why = f"rejected the switchover request in the DCS key {self._key}: {refused}"
                self._announce(Announce("refused", why, term))
            return
        if event is not None and await self._clear(held):
            self._post(event)

    async def _clear(self, held: Versioned) -> bool:
        """Clear the request; False if the key was changed concurrently. Raises Unavailable."""
        match await self._dcs.cas(self._key, held.version, NOTHING):
            case CasDone(version):
                self._hold(Versioned(NOTHING, version))
                return True
            case CasConflict():
                self._changed = True
                return False
            case CasUnknown(reason):
                self._changed = True
                raise Unavailable("dcs", reason)
