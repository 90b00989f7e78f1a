"""Operators' signed requests: switchover, accepted loss, removal, restart, reinit, DCS restore."""

from collections.abc import Callable

from aiohttp import web

from pgregent.api.body import is_set, read_object, read_signed
from pgregent.api.signing import (
    ACCEPT_LOSS,
    REINITIALIZE,
    REMOVE,
    RESTART,
    RESTORE_DCS,
    SWITCHOVER,
)
from pgregent.api.status import started_at
from pgregent.core.events import (
    AcceptLoss,
    Event,
    Reinitialize,
    Remove,
    Restart,
    RestoreDcs,
    Switchover,
)
from pgregent.core.operations.accepted_loss import loss_refusal
from pgregent.core.operations.reinitialize import reinitialize_refusal
from pgregent.core.operations.removal import removal_refusal
from pgregent.core.operations.restart import restart_refusal
from pgregent.core.operations.switchover import switchover_refusal
from pgregent.core.state import State
from pgregent.ports.keyring import Key


class Operate:
    """The endpoints for requests that are signed with `key`; `post` gives the core an event.

    Answers 202 once the work has begun, 401 without a valid signature, 400 for a wrong body, 408
    for one that does not come, and 409 with the reason for a refusal.
    """

    def __init__(self, state: State, key: Key, post: Callable[[Event], None]) -> None:
        self._state, self._key, self._post = state, key, post

    def routes(self) -> list[web.RouteDef]:
        """What the agent's web application mounts."""
        return [
            web.post(SWITCHOVER, self._switchover),
            web.post(ACCEPT_LOSS, self._accept_loss),
            web.post(REMOVE, self._remove),
            web.post(RESTORE_DCS, self._restore),
            web.post(RESTART, self._restart),
            web.post(REINITIALIZE, self._reinitialize),
        ]

    async def _switchover(self, request: web.Request) -> web.Response:
        asked = await read_signed(request, self._key, term=int, candidate=str)
        switchover = Switchover(asked["term"], asked["candidate"])
        ended = self._state.switchovers_ended
        refusal = switchover_refusal(self._state, switchover)
        return self._begin(switchover, refusal, switchovers_ended=ended)

    async def _accept_loss(self, request: web.Request) -> web.Response:
        asked = await read_signed(request, self._key, seq=int, missing=list)
        event = AcceptLoss(asked["seq"], tuple(str(name) for name in asked["missing"]))
        return self._begin(event, loss_refusal(self._state, event))

    async def _remove(self, request: web.Request) -> web.Response:
        asked = await read_signed(request, self._key, name=str, beat=int)
        event = Remove(asked["name"], asked["beat"])
        return self._begin(event, removal_refusal(self._state, event))

    async def _restart(self, request: web.Request) -> web.Response:
        asked = await read_signed(request, self._key, started_at=str)
        if asked["started_at"] != started_at(self._state):
            return self._begin(Restart(), "its PostgreSQL was started again meanwhile")
        return self._begin(Restart(), restart_refusal(self._state))

    async def _reinitialize(self, request: web.Request) -> web.Response:
        asked = await read_signed(request, self._key, incarnation=str)
        event = Reinitialize(is_set(await read_object(request), "from_leader"))
        if asked["incarnation"] != self._state.me.id:
            return self._begin(event, "it was cloned again meanwhile")
        return self._begin(event, reinitialize_refusal(self._state))

    async def _restore(self, request: web.Request) -> web.Response:
        asked = await read_signed(request, self._key, seq=int)
        seq, register = asked["seq"], self._state.register
        refusal = ""
        if not self._state.register_lost:
            refusal = "the DCS has lost nothing that this member has seen: nothing to restore"
        elif register is None or register.seq != seq:
            refusal = "its copy of the register has changed meanwhile: look again"
        return self._begin(RestoreDcs(seq), refusal)

    def _begin(self, event: Event, refusal: str, **told: int) -> web.Response:
        if refusal:
            return web.json_response({"error": refusal}, status=409)
        self._post(event)
        return web.json_response({"begun": True, **told}, status=202)
