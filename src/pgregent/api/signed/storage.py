"""The signed request of `pgregent disks --accept-loss`."""

from typing import Protocol

from aiohttp import web

from pgregent.api.node import Node
from pgregent.api.signed.route import Served, signed_route
from pgregent.api.status import require_same_run
from pgregent.core.errors import Refused
from pgregent.core.storage.plan import storage_loss_refusal
from pgregent.core.types.observation import PgState
from pgregent.messages.operations import (
    AcceptStorage,
    StorageAccepted,
)
from pgregent.ports.keyring import Key


class AcceptLoss(Protocol):
    async def __call__(self, *, is_primary: bool) -> None: ...


def routes(node: Node, key: Key, accept_loss: AcceptLoss) -> list[web.RouteDef]:
    """The route responds once the member may run on the storage that it has."""

    async def post(request: AcceptStorage) -> StorageAccepted:
        state = node.state
        require_same_run(state, request.started_at)
        if refusal := storage_loss_refusal(state):
            raise Refused(refusal)
        await accept_loss(is_primary=state.is_primary and state.postgres.state is PgState.PRIMARY)
        return StorageAccepted()

    return [signed_route(key, Served(AcceptStorage, post))]
