"""Signed requests for operations: switchover, restart, reinitialize, schedule, and recovery."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from aiohttp import web

from pgregent.api.body import Body, invalid_value, is_set
from pgregent.api.node import Node
from pgregent.api.responses import started_response
from pgregent.api.restart import RestartService
from pgregent.api.signed.route import signed_route
from pgregent.api.status import require_same_run, run_id
from pgregent.api.switchover import SwitchoverService, parse_request
from pgregent.core.errors import Refused
from pgregent.core.events import (
    AcceptLoss,
    Event,
    RecreateRegister,
    Remove,
    ResetDamping,
    Switchover,
)
from pgregent.core.operations.accepted_loss import loss_refusal
from pgregent.core.operations.removal import removal_refusal
from pgregent.messages import signing
from pgregent.ports.keyring import Key


@dataclass(frozen=True, slots=True)
class SignedOperations:
    """Routes for requests that are signed with `key`. `post` sends an event to the core.

    They return 202 once the operation is started or scheduled, 409 with the reason if it is
    rejected, 503 if the DCS is unreachable, and the errors of `signed_route`.
    """

    node: Node
    key: Key
    post: Callable[[Event], None]
    restarts: RestartService
    switchovers: SwitchoverService

    def routes(self) -> list[web.RouteDef]:
        route = partial(signed_route, self.key)
        return [
            route(signing.SWITCHOVER, self._switchover, term=int, candidate=str),
            route(signing.RESTART, self._restart, started_at=str),
            route(signing.REINITIALIZE, self._reinitialize, incarnation=str),
            route(
                signing.SCHEDULE,
                self._schedule,
                action=str,
                asked=dict,
                started_at=str,
                schedules=int,
            ),
            route(signing.ACCEPT_LOSS, self._accept_loss, seq=int, missing=list),
            route(signing.REMOVE, self._remove, name=str, beat=int),
            route(signing.RESTORE_DCS, self._restore, seq=int),
            route(signing.RESET_DAMPING, self._reset_damping, term=int),
        ]

    async def _switchover(self, body: Body) -> web.Response:
        terminate = is_set(body, "terminate")
        ended = self.node.state.operations.last.switchovers
        site = parse_request(body, "switchover").site
        self.switchovers.start(
            Switchover(
                term=body["term"], candidate=body["candidate"], ends_sessions=terminate, site=site
            )
        )
        return started_response(switchovers_ended=ended)

    async def _reset_damping(self, body: Body) -> None:
        term = body["term"]
        register = self.node.state.register
        if register is None or term != register.term:
            raise Refused("the primary has changed in the meantime", "state_changed")
        self.post(ResetDamping(term))

    async def _restart(self, body: Body) -> None:
        if is_set(body, "trial"):
            await self.restarts.try_start()
        require_same_run(self.node.state, body["started_at"])
        self.restarts.restart(ends_sessions=is_set(body, "terminate"))

    async def _reinitialize(self, body: Body) -> None:
        if body["incarnation"] != self.node.state.me.id:
            raise Refused("the member has been recloned in the meantime", "state_changed")
        self.restarts.reinitialize(body)

    async def _schedule(self, body: Body) -> web.Response:
        node = self.node
        action = body["action"]
        options = body["asked"]
        if (body["started_at"], body["schedules"]) != (run_id(node.state), node.schedules):
            raise Refused(
                "the member has restarted or its schedule has changed; try again", "state_changed"
            )
        if action == "restart":
            self.restarts.schedule(options, replace=True)
        elif action == "switchover":
            at = options.get("scheduled_at")
            await self.switchovers.schedule(parse_request(options, action), at)
        else:
            raise invalid_value("action", action, "restart or switchover")
        node.schedules += 1
        if action == "restart":
            await self.restarts.publish_schedule()
        return web.json_response({"scheduled": True}, status=202)

    async def _accept_loss(self, body: Body) -> None:
        event = AcceptLoss(body["seq"], tuple(str(name) for name in body["missing"]))
        self._start(event, loss_refusal(self.node.state, event))

    async def _remove(self, body: Body) -> None:
        event = Remove(body["name"], body["beat"])
        self._start(event, removal_refusal(self.node.state, event))

    async def _restore(self, body: Body) -> None:
        seq = body["seq"]
        state = self.node.state
        if not state.dcs.lost:
            raise Refused(
                "nothing to restore: the DCS has not lost any data that this member knows of",
                "nothing_to_restore",
            )
        if state.register is None or state.register.seq != seq:
            raise Refused(
                "the member's copy of the register has changed; try again", "state_changed"
            )
        self._start(RecreateRegister(seq))

    def _start(self, event: Event, refusal: str = "") -> None:
        if refusal:
            raise Refused(refusal)
        self.post(event)
