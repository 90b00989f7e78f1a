"""Restart, scheduled restart and reinitialize: the service, and Patroni's routes for it.

As in Patroni, a scheduled restart is lost when the agent exits, and any other restart cancels it.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web

from pgregent.common.messages.progress import Operation
from pgregent.common.messages.request import Started
from pgregent.common.messages.situation import Situation
from pgregent.common.messages.status import FAILED, SUCCEEDED
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.core.effects import Announce
from pgregent.core.errors import Refused
from pgregent.core.events import Event, Reinitialize, Restart
from pgregent.core.operations.reinitialize import reinitialize_refusal
from pgregent.core.operations.restart import restart_refusal
from pgregent.core.types.operation_kinds import REINIT, RESTART
from pgregent.member.api.body import invalid_value, is_set, read_object
from pgregent.member.api.node import Node
from pgregent.member.api.polling import STATUS_POLL_S, polls, wait_until
from pgregent.member.api.responses import Rejected, text_errors, text_response
from pgregent.member.api.schedule import (
    MAX_OVERDUE_S,
    ScheduledRestart,
    parse_scheduled_time,
    seconds_since,
)
from pgregent.member.api.server import with_slash
from pgregent.member.api.status import own_status, require_same_run
from pgregent.member.config.types import duration, version_number

log = logging.getLogger("pgregent")

_SCHEDULE_POLL_S = 0.1
_BEGIN_S = 10.0
"""Seconds to wait for a reinitialization to start its base backup, or to be cancelled."""
_ROLES = ("primary", "standby_leader", "replica")
_FILTERS = ("schedule", "role", "postgres_version", "timeout", "restart_pending")


@dataclass(frozen=True, slots=True, kw_only=True)
class RestartService:
    """Checks, starts and schedules the operations. `post` sends an event to this member's core.
    `check_return` raises Refused if the member would not come back from a restart. `flush_keys`
    updates Patroni's keys in the DCS, where patronictl looks for a scheduled restart. `announce`
    records an event."""

    node: Node
    post: Callable[[Event], None]
    check_return: Callable[[Collection[str]], Awaitable[None]] | None = None
    flush_keys: Callable[[], Awaitable[None]] | None = None
    announce: Callable[[Announce], None] = lambda _: None
    _scheduled: asyncio.Event = field(default_factory=asyncio.Event)

    async def require_return(self, accepted: Collection[str] = ()) -> None:
        """Raise Refused if a restart of the running server is predicted to fail, for another
        reason than the `accepted` kinds. This takes seconds, so check its other conditions
        afterwards."""
        state = self.node.state
        if self.check_return is not None and state.running and not restart_refusal(state):
            await self.check_return(accepted)

    def restart(self, *, ends_sessions: bool = False) -> Started:
        """Start a restart of PostgreSQL. Raises Refused."""
        if refusal := restart_refusal(self.node.state):
            raise Refused(refusal)
        return self._start(RESTART, Restart(ends_sessions=ends_sessions))

    def reinitialize(self, *, from_leader: bool, in_place: bool) -> Started:
        """Start a reinitialization. Raises Refused."""
        if refusal := reinitialize_refusal(self.node.state, in_place=in_place):
            raise Refused(refusal)
        return self._start(REINIT, Reinitialize(from_leader=from_leader, in_place=in_place))

    def _start(self, kind: str, event: Event) -> Started:
        with self.node.operations.starting(Operation.of(kind, own_status(self.node))) as started:
            self.post(event)
        return started

    def schedule(self, body: Mapping[str, Any], *, replace: bool = False) -> None:
        """Schedule the restart in a request's body; with `replace`, instead of an existing one.
        Raises Rejected, and HTTPBadRequest for invalid conditions."""
        _parse_conditions(body)
        node = self.node
        if node.state.settings.paused:
            raise Rejected(500, "Can't schedule restart in the paused state", "paused")
        at = parse_scheduled_time(body.get("schedule"), "restart")
        if node.scheduled_restart is not None and not replace:
            raise Rejected(409, "Another restart is already scheduled", "already_scheduled")
        node.scheduled_restart = ScheduledRestart(at, body, node.state.postgres.started_at)
        self._scheduled.set()

    async def publish_schedule(self) -> None:
        """Wait briefly until patronictl can see a changed schedule. Call this before responding."""
        if self.flush_keys is not None:
            await self.flush_keys()

    def start(self, runner: Runner) -> None:
        """Start each scheduled restart when it is due."""

        async def start_if_due() -> None:
            scheduled = self.node.scheduled_restart
            if scheduled is not None and is_restart_due(self.node):
                await self._start_scheduled(scheduled)

        async def wait() -> None:
            if self.node.scheduled_restart is None:
                self._scheduled.clear()
                await self._scheduled.wait()
            await asyncio.sleep(_SCHEDULE_POLL_S)

        runner.repeat(WorkPlan(name="starting a scheduled restart"), start_if_due, wait)

    async def _start_scheduled(self, scheduled: ScheduledRestart) -> None:
        """The restart stays scheduled during its check, so an operator can still cancel or
        replace it, or pause the cluster."""
        state = self.node.state
        refused: Refused | None = None
        try:
            await self._require_return_and(_parse_conditions(scheduled.body))
        except Refused as error:
            refused = error
        if self.node.scheduled_restart is not scheduled or state.settings.paused:
            return
        self.node.scheduled_restart = None
        if refused is not None:
            what = f"the restart scheduled for {scheduled.at.isoformat()}"
            log.warning("refused %s: %s", what, refused)
            # Anyone may read events, and the reason may name roles and files.
            why = f"{what} did not begin ({refused.code}); see the agent's log"
            term = state.register.term if state.register is not None else 0
            self.announce(Announce(event="refused", why=why, term=term))
        else:
            log.info("starting the restart scheduled for %s", scheduled.at.isoformat())
            self.post(Restart())  # The core announces the reason if it rejects the restart.

    async def _require_return_and(self, wanted: Conditions) -> None:
        """Check a restart whose sender can neither override that nor name a situation. Raises
        Refused, also if the member has changed during the check."""
        before = own_status(self.node)
        await self.require_return()
        Situation.of(before, before.name).require_current(own_status(self.node))
        require_same_run(self.node.state, before.started_at)
        if not wanted.are_met(self.node):
            raise Refused("restart conditions are not satisfied", "conditions_not_met")

    def routes(self) -> list[web.RouteDef]:
        """Return Patroni's routes, which use its status codes and texts."""
        return with_slash(
            web.post("/restart", text_errors(self._restart)),
            web.delete("/restart", self._cancel),
            web.post("/reinitialize", text_errors(self._reinitialize, 503)),
        )

    async def _cancel(self, request: web.Request) -> web.Response:
        if self.node.scheduled_restart is None:
            return text_response(404, "no restarts are scheduled", "not_scheduled")
        self.node.scheduled_restart = None
        await self.publish_schedule()
        return text_response(200, "scheduled restart deleted")

    async def _restart(self, request: web.Request) -> web.Response:
        body = await read_object(request, optional=True)
        state = self.node.state
        if "schedule" in body:
            self.schedule(body)
            await self.publish_schedule()
            return text_response(202, "Restart scheduled")
        wanted = _parse_conditions(body)
        if not wanted.are_met(self.node):
            return text_response(503, "restart conditions are not satisfied", "conditions_not_met")
        timeout = wanted.timeout or state.settings.primary_start_timeout
        try:
            await self._require_return_and(wanted)
            started = self.restart()
        except Refused as refused:
            return text_response(503, f"restart failed: {refused}", refused.code)
        async for _ in polls(timeout, STATUS_POLL_S):
            found = own_status(self.node).operation(started.id)
            if found and found.outcome == SUCCEEDED:
                return text_response(200, "restarted successfully")
            if found and found.outcome == FAILED:
                return text_response(503, found.step, "operation_failed")
        return text_response(503, f"postgres is still starting: {state.why}", "timed_out")

    async def _reinitialize(self, request: web.Request) -> web.Response:
        body = await read_object(request, optional=True)
        state = self.node.state
        started = self.reinitialize(
            from_leader=is_set(body, "from_leader"), in_place=is_set(body, "in_place")
        )
        await wait_until(
            lambda: not state.operations.reinit or state.rejoining.clone_in_progress is not None,
            _BEGIN_S,
        )
        found = own_status(self.node).operation(started.id)
        if found and found.outcome == FAILED:
            return text_response(503, found.step, "operation_failed")
        return text_response(200, "reinitialize started")


def is_restart_due(node: Node) -> bool:
    """True if the scheduled restart must be checked now. Removes one that is obsolete."""
    scheduled = node.scheduled_restart
    started_at = node.state.postgres.started_at
    if scheduled is None:
        return False
    at = scheduled.at.isoformat()
    if started_at and scheduled.server_started_at not in (0.0, started_at):
        node.scheduled_restart = None
        log.info("cancelled the restart scheduled for %s: PostgreSQL has been restarted", at)
        return False
    late = seconds_since(scheduled.at)
    if late < 0 or node.state.settings.paused:
        return False
    if late > MAX_OVERDUE_S:
        log.warning("skipped the restart scheduled for %s: %.0f s overdue", at, late)
    elif not _parse_conditions(scheduled.body).are_met(node):
        log.info("skipped the restart scheduled for %s: its conditions are not satisfied", at)
    else:
        return True
    node.scheduled_restart = None
    return False


@dataclass(frozen=True, slots=True)
class Conditions:
    """Conditions for a restart; None or False means no condition. PostgreSQL must be older than
    `below_version` (such as 150004). `timeout` is how many seconds the response may take."""

    role: str | None
    below_version: int | None
    pending: bool
    timeout: float | None

    def are_met(self, node: Node) -> bool:
        """True if this member satisfies all conditions."""
        version = node.server_version()
        return (
            self.role in (None, node.role)
            and (
                self.below_version is None or (version is not None and version < self.below_version)
            )
            and (bool(node.current_pending_restart) or not self.pending)
        )


def _parse_conditions(body: Mapping[str, Any]) -> Conditions:
    """Parse the conditions in a request's body. Raises HTTPBadRequest for invalid ones."""
    unknown = [key for key in body if key not in _FILTERS]
    if unknown:
        raise web.HTTPBadRequest(
            reason=f"unknown filter for the restart: {unknown[0]!r}, expected {', '.join(_FILTERS)}"
        )
    role, version, timeout = (body.get(key) for key in ("role", "postgres_version", "timeout"))
    if role is not None and role not in _ROLES:
        raise invalid_value("role", role, ", ".join(_ROLES))
    return Conditions(
        role,
        None if version is None else _version(version),
        bool(body.get("restart_pending")),
        None if timeout is None else _seconds(timeout),
    )


def _version(value: object) -> int:
    try:
        return version_number(value)
    except ValueError as error:
        raise invalid_value("postgres_version", value, str(error)) from None


def _seconds(value: object) -> float:
    with suppress(ValueError):
        if (seconds := duration(value)) > 0:
            return seconds
    raise invalid_value("timeout", value, "a number of seconds above 0, as in 30 or 1min")
