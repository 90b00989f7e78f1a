"""/restart and /reinitialize, with Patroni's codes and texts."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from aiohttp import web

from pgregent.api.body import is_set, read_object
from pgregent.api.node import Node
from pgregent.api.restart_conditions import conditions
from pgregent.api.schedule import ScheduledRestart, due_time
from pgregent.core.effects import Clone
from pgregent.core.events import Event, Reinitialize, Restart
from pgregent.core.operations.reinitialize import reinitialize_refusal
from pgregent.core.operations.restart import restart_refusal

RESTART = "/restart"
REINITIALIZE = "/reinitialize"
_POLL_S = 0.05
_BEGIN_S = 10.0
"""Seconds to wait until a reinitialization has begun its copy, or was given up."""


@dataclass(frozen=True, slots=True)
class Maintenance:
    """The endpoints. `post` gives this member's core an event."""

    node: Node
    post: Callable[[Event], None]

    def routes(self) -> list[web.RouteDef]:
        """What the agent's web application mounts."""
        return [
            route
            for path, handler in ((RESTART, self._restart), (REINITIALIZE, self._reinitialize))
            for route in (web.post(path, handler), web.post(f"{path}/", handler))
        ] + [web.delete(spelt, self._withdraw) for spelt in (RESTART, f"{RESTART}/")]

    async def _restart(self, request: web.Request) -> web.Response:
        asked = await read_object(request, optional=True)
        if "schedule" in asked:
            return self.schedule(asked)
        wanted = conditions(asked)
        if not wanted.hold(self.node):
            return _answer(503, "restart conditions are not satisfied")
        if refusal := restart_refusal(self.node.state):
            return _answer(503, f"restart failed: {refusal}")
        return await self._restarted(wanted.timeout)

    def schedule(self, asked: Mapping[str, Any], *, replace: bool = False) -> web.Response:
        """Note a restart for the time `schedule` in the request `asked`; with `replace`, in the
        place of another one. Raises HTTPBadRequest for wrong conditions."""
        conditions(asked)
        node = self.node
        if node.state.settings.paused:
            return _answer(500, "Can't schedule restart in the paused state")
        at = due_time(asked.get("schedule"), "restart")
        if isinstance(at, web.Response):
            return at
        if node.scheduled_restart is not None and not replace:
            return _answer(409, "Another restart is already scheduled")
        node.scheduled_restart = ScheduledRestart(at, asked, node.state.postgres.started_at)
        return _answer(202, "Restart scheduled")

    async def _withdraw(self, request: web.Request) -> web.Response:
        if self.node.scheduled_restart is None:
            return _answer(404, "no restarts are scheduled")
        self.node.scheduled_restart = None
        return _answer(200, "scheduled restart deleted")

    async def _restarted(self, timeout: float | None) -> web.Response:
        state = self.node.state
        began, limit = state.server_started_at, timeout or state.settings.primary_start_timeout
        self.post(Restart())
        if not await _until(lambda: state.restarting is None, limit):
            return _answer(503, f"postgres is still starting: {state.why}")
        if state.server_started_at == began:
            return _answer(503, f"restart failed: {state.why}")
        if not await _until(lambda: state.server.opened or not state.is_primary, limit):
            return _answer(503, f"postgres is still starting: {state.why}")
        return _answer(200, "restarted successfully")

    async def _reinitialize(self, request: web.Request) -> web.Response:
        asked = await read_object(request, optional=True)
        state = self.node.state
        if refusal := reinitialize_refusal(state):
            return _answer(503, refusal)
        self.post(Reinitialize(is_set(asked, "from_leader")))
        await _until(lambda: not state.reinitializing or state.copy is not None, _BEGIN_S)
        if state.reinitializing or isinstance(state.pg, Clone):
            return _answer(200, "reinitialize started")
        return _answer(503, f"reinitialize failed: {state.why}")


async def _until(done: Callable[[], bool], seconds: float) -> bool:
    """Poll until `done()` is true; False after `seconds`. The first poll comes late enough for the
    core to have handled an event that was posted before."""
    loop = asyncio.get_running_loop()
    until = loop.time() + seconds
    while loop.time() < until:
        await asyncio.sleep(_POLL_S)
        if done():
            return True
    return False


def _answer(status: int, text: str) -> web.Response:
    return web.Response(status=status, text=text)
