"""Signed requests for operations: switchover, restart, reinitialize, schedule, and recovery."""

from collections.abc import Callable
from dataclasses import asdict, dataclass, replace
from functools import partial

from aiohttp import web

from pgregent.common.messages.operations import (
    EndDamping,
    ExpectRestart,
    PromoteWithLoss,
    RecreateLostRegister,
    ReinitializeMember,
    RemoveMember,
    RestartServer,
    Schedule,
    Scheduled,
    ScheduleRestart,
    ScheduleSwitchover,
    StartSwitchover,
    SwitchoverStarted,
)
from pgregent.common.messages.progress import ACCEPTED_LOSS, REMOVAL, Operation
from pgregent.common.messages.request import Started
from pgregent.common.messages.situation import Situation
from pgregent.common.ports.keyring import Key
from pgregent.core.errors import Refused
from pgregent.core.events import (
    AcceptLoss,
    Event,
    KeepRole,
    RecreateRegister,
    Remove,
    ResetDamping,
    Switchover,
)
from pgregent.core.operations.accepted_loss import loss_refusal
from pgregent.core.operations.removal import removal_refusal
from pgregent.member.api.node import Node
from pgregent.member.api.restart import RestartService
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.member.api.status import own_status, require_same_run, run_id
from pgregent.member.api.switchover import SwitchoverService, parse_request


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
            route(Served(StartSwitchover, self._switchover)),
            route(Served(ExpectRestart, self._expect_restart)),
            route(Served(RestartServer, self._restart)),
            route(Served(ReinitializeMember, self._reinitialize)),
            route(
                Served(ScheduleRestart, self._schedule_restart),
                Served(ScheduleSwitchover, self._schedule_switchover),
            ),
            route(Served(PromoteWithLoss, self._accept_loss)),
            route(Served(RemoveMember, self._remove)),
            route(Served(RecreateLostRegister, self._recreate_register)),
            route(Served(EndDamping, self._reset_damping)),
        ]

    async def _switchover(self, request: StartSwitchover) -> SwitchoverStarted:
        ended = self.node.state.operations.last.switchovers
        event = Switchover(
            term=request.term,
            candidate=request.candidate,
            ends_sessions=request.terminate,
            empties_unlogged=request.empty_unlogged_tables,
            site="" if request.candidate else request.site,
        )
        started = await self.switchovers.start(event)
        return SwitchoverStarted(id=started.id, switchovers_ended=ended)

    async def _expect_restart(self, request: ExpectRestart) -> Started:
        state = self.node.state
        require_same_run(state, request.started_at)
        if not state.is_primary or state.register is None or request.term != state.register.term:
            raise Refused("the primary has changed in the meantime", "state_changed")
        return self._start(KeepRole(request.term))

    async def _reset_damping(self, request: EndDamping) -> Started:
        register = self.node.state.register
        if register is None or request.term != register.term:
            raise Refused("the primary has changed in the meantime", "state_changed")
        return self._start(ResetDamping(request.term))

    async def _restart(self, request: RestartServer) -> Started:
        if request.trial:
            await self.restarts.require_return(request.accepted)
        self._require_current(request.confirmed)
        require_same_run(self.node.state, request.started_at)
        return self.restarts.restart(ends_sessions=request.terminate)

    async def _reinitialize(self, request: ReinitializeMember) -> Started:
        self._require_current(request.confirmed)
        if request.incarnation != self.node.state.me.id:
            raise Refused("the member has been recloned in the meantime", "state_changed")
        return self.restarts.reinitialize(
            from_leader=request.from_leader, in_place=request.in_place
        )

    async def _schedule_restart(self, request: ScheduleRestart) -> Scheduled:
        self._require_current(request.confirmed)
        self._require_same_schedule(request)
        self.restarts.schedule(request.asked, replace=True)
        self.node.schedules += 1
        await self.restarts.publish_schedule()
        return Scheduled()

    async def _schedule_switchover(self, request: ScheduleSwitchover) -> Scheduled:
        self._require_same_schedule(request)
        wanted = parse_request(asdict(request.asked), request.action)
        await self.switchovers.schedule(wanted, request.asked.scheduled_at)
        self.node.schedules += 1
        return Scheduled()

    def _require_current(self, confirmed: Situation | None) -> None:
        if confirmed is not None:
            confirmed.require_current(own_status(self.node))

    def _require_same_schedule(self, request: Schedule) -> None:
        node = self.node
        if request.started_at != run_id(node.state) or request.schedules != node.schedules:
            raise Refused(
                "the member has restarted or its schedule has changed; try again", "state_changed"
            )

    async def _accept_loss(self, request: PromoteWithLoss) -> Started:
        event = AcceptLoss(request.seq, request.missing)
        with self.node.operations.starting(self._operation(ACCEPTED_LOSS)) as started:
            self._start(event, loss_refusal(self.node.state, event))
        return started

    async def _remove(self, request: RemoveMember) -> Started:
        event = Remove(request.name, request.beat)
        removal = replace(self._operation(REMOVAL), other=request.name)
        with self.node.operations.starting(removal) as started:
            self._start(event, removal_refusal(self.node.state, event))
        return started

    async def _recreate_register(self, request: RecreateLostRegister) -> Started:
        state = self.node.state
        if not state.dcs.lost:
            raise Refused(
                "nothing to restore: the DCS has not lost any data that this member knows of",
                "nothing_to_restore",
            )
        if state.register is None or state.register.seq != request.seq:
            raise Refused(
                "the member's copy of the register has changed; try again", "state_changed"
            )
        return self._start(RecreateRegister(request.seq))

    def _operation(self, kind: str) -> Operation:
        return Operation.of(kind, own_status(self.node))

    def _start(self, event: Event, refusal: str = "") -> Started:
        if refusal:
            raise Refused(refusal)
        self.post(event)
        return Started()
