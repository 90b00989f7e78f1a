"""Signed requests for operations: switchover, restart, reinitialize, schedule, and recovery."""

from collections.abc import Callable
from dataclasses import dataclass

from aiohttp import web

from pgregent.api import signing
from pgregent.api.body import is_set, read_object, read_signed
from pgregent.api.node import Node
from pgregent.api.responses import json_errors, started_response
from pgregent.api.restart import RestartService
from pgregent.api.status import require_same_run, run_id
from pgregent.api.switchover import SwitchoverService, parse_request
from pgregent.core.errors import Refused
from pgregent.core.events import AcceptLoss, Event, Remove, ResetDamping, RestoreDcs, Switchover
from pgregent.core.operations.accepted_loss import loss_refusal
from pgregent.core.operations.removal import removal_refusal
from pgregent.ports.keyring import Key


@dataclass(frozen=True, slots=True)
class SignedOperations:
    """Routes for requests that are signed with `key`. `post` sends an event to the core.

    They return 202 once the operation is started or scheduled, 409 with the reason if it is
    rejected, 503 if the DCS is unreachable, and the errors of `read_signed`.
    """

    node: Node
    key: Key
    post: Callable[[Event], None]
    restarts: RestartService
    switchovers: SwitchoverService

    def routes(self) -> list[web.RouteDef]:
        handlers = {
            signing.SWITCHOVER: self._switchover,
            signing.RESTART: self._restart,
            signing.REINITIALIZE: self._reinitialize,
            signing.SCHEDULE: self._schedule,
            signing.ACCEPT_LOSS: self._accept_loss,
            signing.REMOVE: self._remove,
            signing.RESTORE_DCS: self._restore,
            signing.RESET_DAMPING: self._reset_damping,
        }
        return [web.post(path, json_errors(handler)) for path, handler in handlers.items()]

    async def _switchover(self, request: web.Request) -> web.Response:
        body = await read_signed(request, self.key, term=int, candidate=str)
        terminate = is_set(await read_object(request), "terminate")
        ended = self.node.state.operations.last.switchovers
        self.switchovers.start(Switchover(body["term"], body["candidate"], terminate))
        return started_response(switchovers_ended=ended)

    async def _reset_damping(self, request: web.Request) -> web.Response:
        term = (await read_signed(request, self.key, term=int))["term"]
        register = self.node.state.register
        if register is None or term != register.term:
            raise Refused("the primary has changed in the meantime", "stale_request")
        self.post(ResetDamping(term))
        return started_response()

    async def _restart(self, request: web.Request) -> web.Response:
        body = await read_signed(request, self.key, started_at=str)
        options = await read_object(request)
        terminate = is_set(options, "terminate")
        if is_set(options, "trial"):
            await self.restarts.try_start()
        require_same_run(self.node.state, body["started_at"])
        self.restarts.restart(ends_sessions=terminate)
        return started_response()

    async def _reinitialize(self, request: web.Request) -> web.Response:
        body = await read_signed(request, self.key, incarnation=str)
        options = await read_object(request)
        if body["incarnation"] != self.node.state.me.id:
            raise Refused("the member has been recloned in the meantime", "stale_request")
        self.restarts.reinitialize(options)
        return started_response()

    async def _schedule(self, request: web.Request) -> web.Response:
        body = await read_signed(
            request, self.key, action=str, asked=dict, started_at=str, schedules=int
        )
        node, action, options = self.node, body["action"], body["asked"]
        if (body["started_at"], body["schedules"]) != (run_id(node.state), node.schedules):
            raise Refused(
                "the member has restarted or its schedule has changed; try again", "stale_request"
            )
        if action == "restart":
            self.restarts.schedule(options, replace=True)
        elif action == "switchover":
            at = options.get("scheduled_at")
            await self.switchovers.schedule(parse_request(options, action), at)
        else:
            reason = f"action: found {action!r}, expected restart or switchover"
            raise web.HTTPBadRequest(reason=reason)
        node.schedules += 1
        return web.json_response({"scheduled": True}, status=202)

    async def _accept_loss(self, request: web.Request) -> web.Response:
        body = await read_signed(request, self.key, seq=int, missing=list)
        event = AcceptLoss(body["seq"], tuple(str(name) for name in body["missing"]))
        return self._start(event, loss_refusal(self.node.state, event))

    async def _remove(self, request: web.Request) -> web.Response:
        body = await read_signed(request, self.key, name=str, beat=int)
        event = Remove(body["name"], body["beat"])
        return self._start(event, removal_refusal(self.node.state, event))

    async def _restore(self, request: web.Request) -> web.Response:
        seq, state = (await read_signed(request, self.key, seq=int))["seq"], self.node.state
        if not state.dcs.lost:
            raise Refused(
                "nothing to restore: the DCS has not lost any data that this member knows of",
                "nothing_to_restore",
            )
        if state.register is None or state.register.seq != seq:
            raise Refused(
                "the member's copy of the register has changed; try again", "stale_request"
            )
        return self._start(RestoreDcs(seq))

    def _start(self, event: Event, refusal: str = "") -> web.Response:
        if refusal:
            raise Refused(refusal)
        self.post(event)
        return started_response()
