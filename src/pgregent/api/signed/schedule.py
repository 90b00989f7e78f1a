"""The signed request by which pgregent's commands schedule a restart or a switchover."""

from typing import Any

from aiohttp import web

from pgregent.api.body import read_signed
from pgregent.api.configuration import error
from pgregent.api.node import Node
from pgregent.api.restart import Maintenance
from pgregent.api.signing import SCHEDULE
from pgregent.api.status import started_at
from pgregent.api.switchover import Actions, asked_of
from pgregent.ports.keyring import Key


class SignedSchedule:
    """The endpoint.

    Answers 202 once it is scheduled, 401 and 400 as `read_signed` says, 409 with the reason for a
    refusal, and 503 if the DCS does not answer.
    """

    def __init__(self, node: Node, key: Key, actions: Actions, maintenance: Maintenance) -> None:
        self._node, self._key = node, key
        self._actions, self._maintenance = actions, maintenance

    def routes(self) -> list[web.RouteDef]:
        """What the agent's web application mounts."""
        return [web.post(SCHEDULE, self._schedule)]

    async def _schedule(self, request: web.Request) -> web.Response:
        asked = await read_signed(
            request, self._key, action=str, asked=dict, started_at=str, schedules=int
        )
        node = self._node
        if (asked["started_at"], asked["schedules"]) != (started_at(node.state), node.schedules):
            return error(409, "something else was scheduled meanwhile, or it was restarted")
        answer = await self._answer(asked["action"], asked["asked"])
        if answer.status != 202:
            return error(503 if answer.status == 503 else 409, str(answer.text))
        node.schedules += 1
        return web.json_response({"scheduled": True}, status=202)

    async def _answer(self, action: str, asked: dict[str, Any]) -> web.Response:
        match action:
            case "restart":
                return self._maintenance.schedule(asked, replace=True)
            case "switchover":
                switchover = asked_of(asked, action)
                return await self._actions.schedule(switchover, asked.get("scheduled_at"))
            case _:
                reason = f"action: found {action!r}, expected restart or switchover"
                raise web.HTTPBadRequest(reason=reason)
