"""The signed request of `pgregent disks --accept-loss`."""

from typing import Protocol

from aiohttp import web

from pgregent.api.body import Body
from pgregent.api.node import Node
from pgregent.api.signed.route import signed_route
from pgregent.api.status import require_same_run
from pgregent.core.errors import Refused
from pgregent.core.storage.plan import storage_loss_refusal
from pgregent.core.types.observation import PgState
from pgregent.messages.signing import ACCEPT_STORAGE
from pgregent.ports.keyring import Key


class AcceptLoss(Protocol):
    async def __call__(self, *, is_primary: bool) -> None: ...


def routes(node: Node, key: Key, accept_loss: AcceptLoss) -> list[web.RouteDef]:
    """The route responds once the member may run on the storage that it has."""

    async def post(body: Body) -> web.Response:
        state = node.state
        require_same_run(state, body["started_at"])
        if refusal := storage_loss_refusal(state):
            raise Refused(refusal)
        await accept_loss(is_primary=state.is_primary and state.postgres.state is PgState.PRIMARY)
        return web.json_response({"accepted": True})

    return [signed_route(key, ACCEPT_STORAGE, post, started_at=str)]
