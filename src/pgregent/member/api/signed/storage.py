"""The signed requests of `pgregent disks`."""

from typing import Protocol

from aiohttp import web

from pgregent.common.messages.operations import AcceptStorage, StorageAccepted, TrustDisks
from pgregent.common.ports.keyring import Key
from pgregent.core.errors import Refused
from pgregent.core.storage.plan import storage_loss_refusal
from pgregent.core.storage.trust import trust_refusal
from pgregent.core.types.observation import PgState
from pgregent.member.api.node import Node
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.member.api.status import require_same_run


class Disks(Protocol):
    async def accept_loss(self, *, is_primary: bool) -> None: ...

    async def trust(self) -> None: ...


def routes(node: Node, key: Key, disks: Disks) -> list[web.RouteDef]:
    """Return the routes that let a member run on the storage that it has, and wait for that."""

    async def accept_loss(request: AcceptStorage) -> StorageAccepted:
        state = node.state
        require_same_run(state, request.started_at)
        if refusal := storage_loss_refusal(state):
            raise Refused(refusal)
        is_primary = state.is_primary and state.postgres.state is PgState.PRIMARY
        await disks.accept_loss(is_primary=is_primary)
        return StorageAccepted()

    async def trust(request: TrustDisks) -> StorageAccepted:
        require_same_run(node.state, request.started_at)
        if refusal := trust_refusal(node.state.postgres, request.texts):
            raise Refused(refusal)
        await disks.trust()
        return StorageAccepted()

    return [
        signed_route(key, Served(AcceptStorage, accept_loss)),
        signed_route(key, Served(TrustDisks, trust)),
    ]
