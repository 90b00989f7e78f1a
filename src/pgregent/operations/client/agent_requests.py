"""Sends signed requests to agents."""

import asyncio
from typing import Any

from pgregent.common.messages.request import Request
from pgregent.core.errors import Refused
from pgregent.member.api.exchange import parse_answer
from pgregent.operations.client.patroni_routes import call_patroni_route
from pgregent.operations.client.rest import endpoint_of
from pgregent.operations.client.target import Target

TIMEOUT_S = 5.0
"""Seconds to wait for an agent to accept a request that only starts an operation."""


def ask_agent[A](target: Target, name: str, request: Request[A], limit: float = TIMEOUT_S) -> A:
    """Send a request to the agent of member `name`, and return its answer within `limit` seconds.
    Without the cluster's secret, use Patroni's route if there is one. Raises Refused with the
    agent's reason, and Unavailable."""
    document = None if target.has_secret else call_patroni_route(target, name, request, limit)
    if document is None:
        document = _send_signed(target, name, request, limit)
    return parse_answer(name, request, document)


def _send_signed(
    target: Target, name: str, request: Request[object], limit: float
) -> dict[str, Any]:
    reply = asyncio.run(endpoint_of(target, name).post(target.key(), request, limit))
    if reply.status == 401 and not target.has_secret:
        raise Refused(
            f"{target.origin}: this request must be signed; add the members' `pgregent.key`, or if "
            "they have none, the superuser's and replication passwords in "
            "`postgresql.authentication`",
            "no_key",
        )
    return reply.expect_success().document
