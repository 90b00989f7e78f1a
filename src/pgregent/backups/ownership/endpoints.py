"""Serves the signed request of `pgregent claim-archive`."""

from aiohttp import web

from pgregent.api.node import Node
from pgregent.api.signed.route import Served, signed_route
from pgregent.api.status import require_same_run
from pgregent.backups.ownership.guard import ArchiveGuard
from pgregent.backups.ownership.messages import ArchiveClaimed, ClaimArchive
from pgregent.core.errors import Refused
from pgregent.ports.keyring import Key


def routes(node: Node, key: Key, guard: ArchiveGuard) -> list[web.RouteDef]:
    async def claim(request: ClaimArchive) -> ArchiveClaimed:
        require_same_run(node.state, request.started_at)
        if not node.serving:
            raise Refused(f"{node.state.me.name} is not a running primary", "not_primary")
        await guard.claim()
        return ArchiveClaimed()

    return [signed_route(key, Served(ClaimArchive, claim))]
