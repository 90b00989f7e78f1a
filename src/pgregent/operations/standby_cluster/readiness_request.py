"""The request with which a command learns how ready a standby cluster's member is, and the agent's
answer to it."""

from dataclasses import dataclass

from aiohttp import web

from pgregent.common.messages import signing
from pgregent.common.messages.request import Request
from pgregent.common.ports.keyring import Key
from pgregent.member.api.node import Node
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.operations.comparison.decisions.setup import Setup
from pgregent.operations.standby_cluster.decisions.readiness import UpstreamFacts
from pgregent.operations.standby_cluster.readiness_facts import UpstreamReader

UPSTREAM_S = 15.0
"""Seconds that the agent waits for the upstream."""


@dataclass(frozen=True, kw_only=True)
class MemberReadiness:
    setup: Setup
    logical_slots: tuple[str, ...] = ()
    """The slots of which the member has a usable copy."""
    upstream: UpstreamFacts | None = None
    """Only the leader reads the upstream."""


@dataclass(frozen=True, kw_only=True)
class ShowReadiness(Request[MemberReadiness]):
    path = signing.READINESS


def routes(key: Key, node: Node, reader: UpstreamReader) -> list[web.RouteDef]:
    async def show(_: ShowReadiness) -> MemberReadiness:
        return MemberReadiness(
            setup=await reader.described.describe(),
            upstream=await reader.read(UPSTREAM_S) if node.state.is_standby_leader else None,
            logical_slots=node.state.postgres.logical_slots,
        )

    return [signed_route(key, Served(ShowReadiness, show))]
