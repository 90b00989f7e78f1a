"""Switchover and manual failover: the service, and Patroni's routes for it."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from aiohttp import web

from pgregent.common.client.client import PEER, Client
from pgregent.common.client.replies import Declined, NotAdmitted
from pgregent.common.messages.operations import StartSwitchover
from pgregent.common.messages.progress import Operation, judge_operation
from pgregent.common.messages.request import Started
from pgregent.common.messages.status import FAILED, SUCCEEDED
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Event, Switchover
from pgregent.core.operations.switchover import switchover_refusal
from pgregent.core.reasons import UNLOGGED_TABLES, code_of
from pgregent.core.synchronous.site_problems import site_refusal
from pgregent.core.types.operation_kinds import SWITCHOVER
from pgregent.core.types.register import Register
from pgregent.member.api.body import Body, invalid_value, read_object
from pgregent.member.api.node import Node
from pgregent.member.api.polling import STATUS_POLL_S, polls
from pgregent.member.api.responses import Rejected, text_errors, text_response
from pgregent.member.api.schedule import (
    ScheduledSwitchover,
    SwitchoverSchedule,
    parse_scheduled_time,
)
from pgregent.member.api.server import with_slash
from pgregent.member.api.status import own_status

WAIT_S = 20.0
"""Seconds that a request waits for the new primary, as in Patroni."""
_SEARCH_S = 3.0
"""Seconds that a request waits for the search for unlogged tables, so that its answer can be the
refusal. A slower search cancels the switchover afterwards."""

ForwardToPrimary = Callable[[str, Switchover], Awaitable[None]]
"""Starts a switchover on the agent at an API URL. Raises Refused with that agent's reason, and
Unavailable."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SwitchoverRequest:
    """`action` is "switchover" or "failover". The others are empty if not given."""

    action: str
    leader: str
    candidate: str
    site: str = ""
    empties_unlogged: bool = False

    @property
    def past_tense(self) -> str:
        """The action in the past tense, such as "failed over"."""
        return f"{self.action.removesuffix('over')}ed over"


def parse_request(body: dict[str, Any], action: str) -> SwitchoverRequest:
    """Parse a request's body. Raises HTTPBadRequest if a value has the wrong type."""
    candidate = _name(body, "candidate") or _name(body, "member")
    return SwitchoverRequest(
        # Patroni treats a failover with a leader as a switchover.
        action="switchover" if body.get("leader") else action,
        leader=_name(body, "leader"),
        candidate=candidate,
        site="" if candidate else _name(body, "site"),
        empties_unlogged=_flag(body, "empty_unlogged_tables", default=False),
    )


@dataclass(frozen=True, slots=True)
class SwitchoverService:
    """Checks, starts and schedules switchovers. `post` sends an event to this member's core."""

    node: Node
    post: Callable[[Event], None]
    forward_to_primary: ForwardToPrimary
    store: SwitchoverSchedule
    wait_for_cache: Callable[[Switchover], Awaitable[None]] | None = None
    warm_standby: Callable[[], str] = str

    async def start(self, event: Switchover) -> Started:
        """Start a switchover from this member. Raises Refused."""
        if refusal := switchover_refusal(self.node.state, event):
            raise Refused(refusal)
        switchover = _operation_of(self.node.state.me.name, event)
        with self.node.operations.starting(switchover) as started:
            await self._post_and_await_search(replace(event, preferred=self.warm_standby()))
        return started

    async def _post_and_await_search(self, event: Switchover) -> None:
        """Post the event. Raises Refused if the core then finds unlogged tables."""
        operations = self.node.state.operations
        ended = operations.last.switchovers
        self.post(event)
        async for _ in polls(_SEARCH_S):
            if operations.last.switchovers > ended:
                if code_of(operations.last.switchover_failure) == UNLOGGED_TABLES:
                    raise Refused(operations.last.switchover_failure)
                return
            is_checked = operations.switchover is not None and operations.switchover.is_checked
            if is_checked or not self.node.state.is_primary:
                return

    def routes(self) -> list[web.RouteDef]:
        """Return Patroni's routes, which use its status codes and texts."""
        return with_slash(
            web.post("/switchover", text_errors(partial(self._switch, action="switchover"))),
            web.delete("/switchover", text_errors(self._cancel)),
            web.post("/failover", text_errors(partial(self._switch, action="failover"))),
        )

    async def _switch(self, request: web.Request, action: str) -> web.Response:
        body = await read_object(request)
        scheduled = body.get("scheduled_at")
        wanted = parse_request(body, action)
        if action == "failover" and not wanted.candidate:
            return text_response(400, "Failover could be performed only to a specific candidate")
        if action == "switchover" and not wanted.leader:
            return text_response(400, "Switchover could be performed only from a specific leader")
        if scheduled and action == "failover":
            return text_response(400, "Failover can't be scheduled")
        if wanted.leader == wanted.candidate:
            return text_response(400, "Switchover target and source are the same")
        if scheduled:
            await self.schedule(wanted, scheduled)
            return text_response(202, "Switchover scheduled")
        register = self._check(wanted)
        event = Switchover(
            term=register.term,
            candidate=wanted.candidate,
            site=wanted.site,
            empties_unlogged=wanted.empties_unlogged,
        )
        skips = _flag(body, "skip_warmup", default=action == "failover")
        if self.wait_for_cache is not None and not skips:
            await self.wait_for_cache(event)
        try:
            await self._start_on_primary(register, event)
        except Refused as refused:
            return text_response(412, f"{wanted.action} is not possible: {refused}", refused.code)
        except Unavailable as unavailable:
            return text_response(503, f"{wanted.action} is not possible: {unavailable}")
        # As in Patroni, another new primary than the candidate is no failure.
        operation = _operation_of(register.primary.name, replace(event, candidate=""))
        return await self._wait_for_outcome(operation, wanted)

    async def schedule(self, wanted: SwitchoverRequest, scheduled_at: object) -> None:
        """Schedule the switchover. Whether it is possible is checked only when it is due. Raises
        Rejected, Unavailable."""
        if self.node.state.settings.paused:
            raise Rejected(400, "Can't schedule switchover in the paused state", "paused")
        at = parse_scheduled_time(scheduled_at, "switchover")
        register = self.node.state.register
        primary = register.primary.name if register and _has_leader(register) else "nobody"
        if wanted.leader != primary:
            raise _leader_mismatch(primary)
        self._check_site(wanted)
        try:
            later = ScheduledSwitchover(
                at=at,
                leader=wanted.leader,
                candidate=wanted.candidate,
                site=wanted.site,
                empties_unlogged=wanted.empties_unlogged,
            )
            await self.store.schedule(later)
        except Unavailable as unavailable:
            raise Unavailable("failed to write failover key into DCS", str(unavailable)) from None

    async def _cancel(self, request: web.Request) -> web.Response:
        if await self.store.cancel():
            return text_response(200, "scheduled switchover deleted")
        return text_response(404, "no switchover is scheduled", "not_scheduled")

    def _check(self, wanted: SwitchoverRequest) -> Register:
        """Return the register whose primary has to decide about the request. Raises Rejected."""
        state = self.node.state
        register = state.register
        impossible = f"{wanted.action} is not possible"
        if register is None or not _has_leader(register) or register.electing:
            raise Rejected(412, f"{impossible}: there is no primary: {state.why}", "no_primary")
        if wanted.leader and wanted.leader != register.primary.name:
            raise _leader_mismatch(register.primary.name)
        known = {state.me.name, *(n for n, p in state.peers.items() if p.record is not None)}
        if wanted.candidate and wanted.candidate not in known:
            why = f"candidate does not exists: the members are {', '.join(sorted(known))}"
            raise Rejected(412, why, "unknown_member")
        if wanted.candidate == register.primary.name:
            why = f"{impossible}: {wanted.candidate} is already the leader"
            raise Rejected(412, why, "already_primary")
        self._check_site(wanted)
        return register

    def _check_site(self, wanted: SwitchoverRequest) -> None:
        if why := site_refusal(self.node.state, wanted.site):
            raise Rejected(412, f"{wanted.action} is not possible: {why}", "unknown_site")

    async def _start_on_primary(self, register: Register, event: Switchover) -> None:
        if register.primary.name == self.node.state.me.name:
            await self.start(event)
            return
        name = register.primary.name
        peer = self.node.state.peers.get(name)
        if peer is None or peer.record is None:
            raise Unavailable("peer", f"the address of {name} is not known yet")
        await self.forward_to_primary(peer.record.api_url, event)

    async def _wait_for_outcome(
        self, operation: Operation, wanted: SwitchoverRequest
    ) -> web.Response:
        """Wait for the new primary, and return the response."""
        action = wanted.action.title()
        has_stopped = False
        async for _ in polls(time_limit(WAIT_S), STATUS_POLL_S):
            status = own_status(self.node)
            found = judge_operation(operation, status, has_begun=True)
            if found.outcome == SUCCEEDED:
                return _success_response(wanted, str(status.leader))
            if found.outcome == FAILED:
                return text_response(503, f"{action} failed: {found.step}", "operation_failed")
            # A standby does not learn that the primary has given up, but sees it serve again.
            if has_stopped and status.serving and status.term == operation.term:
                return text_response(503, f"{action} failed: {status.why}", "operation_failed")
            has_stopped = has_stopped or not status.serving
        why = f"{action} status unknown after {time_limit(WAIT_S):g} seconds: {self.node.state.why}"
        return text_response(503, why, "timed_out")


def _operation_of(leader: str, event: Switchover) -> Operation:
    return Operation(
        kind=SWITCHOVER, member=leader, term=event.term, other=event.candidate, site=event.site
    )


async def forward_switchover(client: Client, api_url: str, event: Switchover) -> None:
    """Start a switchover on the agent at `api_url`; see `ForwardToPrimary`."""
    request = StartSwitchover(
        term=event.term,
        candidate=event.candidate,
        site=event.site,
        empty_unlogged_tables=event.empties_unlogged,
    )
    try:
        await client.ask(PEER, api_url, request)
    except NotAdmitted as refused:  # The caller's own request is not at fault.
        why = f"the primary's agent at {api_url} rejects this agent's request: {refused.reason}"
        raise Unavailable("peer", why, refused.code) from None
    except Declined as refused:
        raise Refused(refused.reason, refused.code) from None


def _leader_mismatch(primary: str) -> Rejected:
    return Rejected(412, f"leader name does not match: {primary} is the leader", "leader_mismatch")


def _has_leader(register: Register) -> bool:
    """True if the register names a primary or a standby leader."""
    return register.term > 0 or register.is_standby_cluster


def _success_response(wanted: SwitchoverRequest, name: str) -> web.Response:
    if wanted.candidate in ("", name):
        return text_response(200, f'Successfully {wanted.past_tense} to "{name}"')
    text = f'{wanted.past_tense.capitalize()} to "{name}" instead of "{wanted.candidate}"'
    return text_response(200, text)


def _name(body: Body, key: str) -> str:
    """Return the name under `key`; empty if there is none. Raises HTTPBadRequest (400)."""
    if not isinstance(value := body.get(key), str | None):
        raise invalid_value(key, value, "a name")
    return value or ""


def _flag(body: Body, key: str, *, default: bool) -> bool:
    """Return the Boolean under `key`. Raises HTTPBadRequest (400)."""
    if not isinstance(value := body.get(key, default), bool):
        raise invalid_value(key, value, "true or false")
    return value
