"""Serves the signed request of `pgregent claim-archive`."""

from aiohttp import web

from pgregent.common.ports.keyring import Key
from pgregent.core.errors import Refused
from pgregent.member.api.node import Node
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.member.api.status import require_same_run
from pgregent.operations.backups.ownership.guard import ArchiveGuard
from pgregent.operations.backups.ownership.messages import ArchiveClaimed, ClaimArchive


def routes(node: Node, key: Key, guard: ArchiveGuard) -> list[web.RouteDef]:
    async def claim(request: ClaimArchive) -> ArchiveClaimed:
        require_same_run(node.state, request.started_at)
        if not node.serving:
            raise Refused(f"{node.state.me.name} is not a running primary", "not_primary")
        await guard.claim()
        return ArchiveClaimed()

    return [signed_route(key, Served(ClaimArchive, claim))]
