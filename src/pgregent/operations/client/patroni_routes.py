"""Patroni's REST routes in place of signed requests, for a file without the cluster's secret."""

from collections.abc import Mapping
from typing import Any

from pgregent.common.messages.configuration import (
    FindUnapplied,
    Reloaded,
    ReloadFile,
    ShowConfig,
    ShownConfig,
)
from pgregent.common.messages.json_format import write_answer, write_request
from pgregent.common.messages.operations import (
    FindRunningWork,
    FindUnloggedTables,
    ReinitializeMember,
    RestartServer,
    Schedule,
    StartSwitchover,
)
from pgregent.common.messages.request import Request
from pgregent.common.messages.warmup import WarmUp
from pgregent.operations.client.rest import call_rest, send
from pgregent.operations.client.target import Target

_RESTART_S = 86400.0
"""The agent answers when the restart has ended, or after primary_start_timeout."""


def call_patroni_route(
    target: Target, name: str, request: Request[object], limit: float
) -> dict[str, Any] | None:
    """Do what the signed request would do, and return the JSON that it would answer; None if
    there is no such route. `limit` applies where the route answers as fast as the signed one.
    Raises Refused, Unavailable."""
    payload = write_request(request)
    match request:
        case ShowConfig():
            config = call_rest(target, name, "GET", "/config").document
            return write_answer(ShownConfig(config=config, version=0))
        case ReloadFile():
            call_rest(target, name, "POST", "/reload")
            return write_answer(Reloaded(remarks=()))
        case FindUnapplied():
            route = "/unapplied-settings"
            return call_rest(target, name, "POST", route, payload, limit=limit).document
        case RestartServer(terminate=False):
            call_rest(target, name, "POST", "/restart", limit=_RESTART_S)
        case ReinitializeMember():
            call_rest(target, name, "POST", "/reinitialize", payload)
        case StartSwitchover(terminate=False):
            # The command itself has waited for the cache.
            wanted = {"leader": name, "candidate": request.candidate, "skip_warmup": True}
            options = {"site": request.site, "empty_unlogged_tables": request.empty_unlogged_tables}
            given = {key: value for key, value in options.items() if value}
            call_rest(target, name, "POST", "/switchover", wanted | given)
        case Schedule():
            _schedule(target, name, f"/{request.action}", payload["asked"])
        case FindUnloggedTables():
            return call_rest(target, name, "POST", "/unlogged-tables", limit=limit).document
        case FindRunningWork():
            return call_rest(target, name, "POST", "/running-work", limit=limit).document
        case WarmUp():
            return call_rest(target, name, "POST", "/warmup", payload, limit=limit).document
        case _:
            return None
    return {}


def _schedule(target: Target, name: str, path: str, asked: Mapping[str, Any]) -> None:
    """Schedule an operation in place of any other. An invalid request leaves that one as it is."""
    reply = send(target, name, "POST", path, asked)
    if reply.status == 409:
        call_rest(target, name, "DELETE", path)
        reply = call_rest(target, name, "POST", path, asked)
    reply.expect_success()
