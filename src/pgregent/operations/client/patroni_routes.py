"""Patroni's REST routes in place of signed requests, for a file without the cluster's secret."""

import json
from dataclasses import replace
from typing import Any, Protocol

from pgregent.common.client.replies import Reply
from pgregent.common.messages.configuration import ReloadFile, ShowConfig
from pgregent.common.messages.json_format import write_request
from pgregent.common.messages.operations import (
    ReinitializeMember,
    RestartServer,
    Schedule,
    StartSwitchover,
)
from pgregent.common.messages.request import Request

ROUTE_S = 30.0
"""Seconds to wait for the response of a route."""
_RESTART_S = 86400.0
"""The agent answers when the restart has ended, or after primary_start_timeout."""


class Send(Protocol):
    """Calls a route of one agent."""

    async def __call__(
        self, verb: str, path: str, payload: Any = None, *, limit: float = ROUTE_S
    ) -> Reply: ...


async def call_patroni_route(
    send: Send, name: str, request: Request[object], limit: float
) -> Reply | None:
    """Do what the signed request would do, and return the reply that it would get; None if there is
    no such route. `limit` applies where the route answers as fast as the signed one. Raises
    Refused, Unavailable."""
    payload = write_request(request)
    if request.unsigned_path:
        return await send("POST", request.unsigned_path, payload, limit=limit)
    answer: dict[str, Any] = {}
    match request:
        case ShowConfig():
            reply = (await send("GET", "/config")).expect_success()
            answer = {"config": reply.document, "version": 0}
        case ReloadFile():
            reply = await send("POST", "/reload")
            answer = {"remarks": []}
        case RestartServer(terminate=False):
            reply = await send("POST", "/restart", limit=_RESTART_S)
        case ReinitializeMember():
            reply = await send("POST", "/reinitialize", payload)
        case StartSwitchover(terminate=False):
            # The command itself has waited for the cache.
            wanted = {"leader": name, "candidate": request.candidate, "skip_warmup": True}
            options = {"site": request.site, "empty_unlogged_tables": request.empty_unlogged_tables}
            given = {key: value for key, value in options.items() if value}
            reply = await send("POST", "/switchover", wanted | given)
        case Schedule():
            reply = await _schedule(send, f"/{request.action}", payload["asked"])
        case _:
            return None
    return replace(reply.expect_success(), body=json.dumps(answer).encode())


async def _schedule(send: Send, path: str, asked: object) -> Reply:
    """Schedule an operation in place of any other. An invalid request leaves that one as it is."""
    reply = await send("POST", path, asked)
    if reply.status != 409:
        return reply
    (await send("DELETE", path)).expect_success()
    return await send("POST", path, asked)
