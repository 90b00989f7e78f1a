"""All endpoints of an agent, besides the channel between agents. docs/openapi.yaml lists them."""

from aiohttp import web

from pgregent.api import configuration, server, status
from pgregent.api.cluster import Cluster
from pgregent.api.configuration import Stored
from pgregent.api.node import Node
from pgregent.api.restart import Maintenance
from pgregent.api.signed.config import SignedConfig
from pgregent.api.signed.drill import Drill
from pgregent.api.signed.operations import Operate
from pgregent.api.signed.schedule import SignedSchedule
from pgregent.api.signed.wal import WalParts
from pgregent.api.status import Processes
from pgregent.api.switchover import Actions
from pgregent.api.ui.site import Site


def routes(
    node: Node,
    processes: Processes,
    stored: Stored,
    actions: Actions,
    operate: Operate,
    *,
    maintenance: Maintenance,
    signed_config: SignedConfig,
    signed_schedule: SignedSchedule,
    cluster: Cluster,
    wal: WalParts,
    site: Site,
    drill: Drill,
) -> list[web.RouteDef]:
    """What the agent's web application mounts."""
    return [
        *status.routes(node, processes),
        *server.routes(node),
        *cluster.routes(),
        *configuration.routes(stored),
        *actions.routes(),
        *operate.routes(),
        *maintenance.routes(),
        *signed_config.routes(),
        *signed_schedule.routes(),
        *wal.routes(),
        *site.routes(),
        *drill.routes(),
    ]
