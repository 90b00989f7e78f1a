"""Patroni's REST routes in place of signed requests, for a file without the cluster's secret."""

import json
from collections.abc import Mapping
from typing import Any

from pgregent.client.rest import call_rest, send
from pgregent.client.target import Target
from pgregent.messages import signing

_RESTART_S = 86400.0
"""The agent answers when the restart has ended, or after primary_start_timeout."""


def call_patroni_route(
    target: Target, name: str, path: str, payload: Mapping[str, Any], limit: float
) -> dict[str, Any] | None:
    """Do what the signed request to `path` would do, and return what it would answer; None if
    there is no such route. `limit` applies where the route answers as fast as the signed one.
    Raises Refused, Unavailable."""
    if payload.get("terminate"):
        return None
    match path:
        case signing.SHOW_CONFIG:
            return {"config": call_rest(target, name, "GET", "/config").document, "version": 0}
        case signing.RELOAD:
            call_rest(target, name, "POST", "/reload")
            return {"remarks": []}
        case signing.UNAPPLIED:
            route = "/unapplied-settings"
            return call_rest(target, name, "POST", route, payload, limit=limit).document
        case signing.RESTART:
            call_rest(target, name, "POST", "/restart", limit=_RESTART_S)
        case signing.REINITIALIZE:
            call_rest(target, name, "POST", "/reinitialize", payload)
        case signing.SWITCHOVER:
            wanted = {"leader": name, "candidate": payload["candidate"]}
            site = {"site": payload["site"]} if payload.get("site") else {}
            call_rest(target, name, "POST", "/switchover", wanted | site)
        case signing.SCHEDULE:
            _schedule(target, name, f"/{payload['action']}", payload["asked"])
        case signing.UNLOGGED_TABLES:
            return call_rest(target, name, "POST", "/unlogged-tables", limit=limit).document
        case _:
            return None
    return {}


def _schedule(target: Target, name: str, path: str, asked: Mapping[str, Any]) -> None:
    """Schedule an operation in place of any other. An invalid request leaves that one as it is."""
    reply = send(target, name, "POST", path, body=json.dumps(asked).encode())
    if reply.code == 409:
        call_rest(target, name, "DELETE", path)
        reply = call_rest(target, name, "POST", path, asked)
    reply.expect_success()
