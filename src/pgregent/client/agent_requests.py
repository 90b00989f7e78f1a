"""Sends signed requests to agents."""

import json
from collections.abc import Mapping
from typing import Any

from pgregent.client.patroni_routes import call_patroni_route
from pgregent.client.rest import send
from pgregent.client.target import Target
from pgregent.core.errors import Refused
from pgregent.messages.signing import HEADER, sign

TIMEOUT_S = 5.0
"""Seconds to wait for an agent to accept a request that only starts an operation."""


def call_agent(
    target: Target, name: str, path: str, payload: Mapping[str, object], limit: float = TIMEOUT_S
) -> dict[str, Any]:
    """POST `payload` to `path` on the agent of member `name`, and return its answer within `limit`
    seconds. Without the cluster's secret, use Patroni's route if there is one. Raises Refused with
    the agent's reason, and Unavailable."""
    if not target.has_secret:
        answer = call_patroni_route(target, name, path, payload, limit)
        if answer is not None:
            return answer
    body = json.dumps(payload).encode()
    header = f"{HEADER}: {sign(target.key(), path, body)}\r\n"
    reply = send(target, name, "POST", path, body=body, headers=header, limit=limit)
    if reply.code == 401 and not target.has_secret:
        raise Refused(
            f"{target.origin}: this request must be signed; add the members' `pgregent.key`, or if "
            "they have none, their `postgresql.authentication.replication.password`",
            "no_key",
        )
    return reply.expect_success(
        "check that the file belongs to this cluster and has its current password"
    ).document
