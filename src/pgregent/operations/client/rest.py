"""Finds the agent of a member for a command, and calls Patroni's routes there."""

import asyncio
import json
from collections.abc import Mapping

from pgregent.core.errors import Unavailable
from pgregent.member.api.exchange import Endpoint, Reply
from pgregent.operations.client.target import Target

_TIMEOUT_S = 30.0


def endpoint_of(target: Target, name: str) -> Endpoint:
    """Return the port of this member's agent. Raises Unavailable."""
    if name not in target.agents:
        raise Unavailable(
            f"agent {name}", "neither the DCS nor another agent knows its address; start it"
        )
    return Endpoint(name, target.agents[name], target.tls)


def send(
    target: Target,
    name: str,
    verb: str,
    path: str,
    payload: Mapping[str, object] | None = None,
    *,
    limit: float = _TIMEOUT_S,
) -> Reply:
    """Call one of Patroni's routes, and return the response. Raises Unavailable."""
    body = b"" if payload is None else json.dumps(payload).encode()
    agent = endpoint_of(target, name)
    login = target.login()
    return asyncio.run(agent.send(verb, path, limit, body=body, headers=login))


def call_rest(
    target: Target,
    name: str,
    verb: str,
    path: str,
    payload: Mapping[str, object] | None = None,
    *,
    limit: float = _TIMEOUT_S,
) -> Reply:
    """Like `send`, but also raises Refused with the agent's reason."""
    return send(target, name, verb, path, payload, limit=limit).expect_success()
