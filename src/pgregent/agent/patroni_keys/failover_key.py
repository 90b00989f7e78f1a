"""Patroni's key `failover` in the DCS, where people and tools ask for a switchover.

patronictl does so if no agent answers it, and a scheduled switchover waits there for its time. All
members know what the key holds. The primary takes the request away before it begins the switchover,
so that nothing is done twice.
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
"""What the key holds, as with Patroni, after a request was taken away."""

log = logging.getLogger("pgregent")


class FailoverKey:
    """Knows what the key holds; on the primary, `post` gives requests to the core, and `announce`
    tells people about refused ones."""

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
        """Until cancelled, read the key when it has changed, and carry out what is due."""
        while True:
            try:
                if self._changed:
                    await self._read()
                if (self._node.serving or self._node.leads) and self._held is not None:
                    await self._take_request(self._held)
            except Unavailable as error:
                log.debug("the DCS key %s: %s", self._key, error)
            except Exception:
                log.exception("the DCS key %s", self._key)
            await asyncio.sleep(LOOK_EVERY)

    async def schedule(self, asked: ScheduledSwitchover) -> None:
        """Store this request in the place of any other. Raises Unavailable."""
        await self._dcs.put(self._key, text(asked))
        self._node.scheduled_switchover, self._changed = asked, True

    async def withdraw(self) -> bool:
        """Take the scheduled switchover away; False if there is none. Raises Refused if the key has
        changed meanwhile, and Unavailable."""
        await self._read()
        if self._held is None or self._node.scheduled_switchover is None:
            return False
        if not await self._clear(self._held):
            raise Refused("somebody else has changed the request meanwhile: look, and try again")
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
        """Carry out the request if it is due, or say why not; never do either twice."""
        state = self._node.state
        try:
            event = requested(state, held.value)
        except Refused as refused:
            if await self._clear(held):
                term = state.register.term if state.register is not None else 0
                why = f"the request in the DCS key {self._key}: {refused}"
                self._announce(Announce("refused", why, term))
            return
        if event is not None and await self._clear(held):
            self._post(event)

    async def _clear(self, held: Versioned) -> bool:
        """Take the request away; False if the key has changed meanwhile. Raises Unavailable."""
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
