"""All routes of an agent except the peer channel. docs/openapi.yaml lists them."""

import ssl
from collections.abc import Callable, Mapping

from aiohttp import web

from pgregent.api import cluster, configuration, server, stalls, status, unlogged
from pgregent.api.route_stream import RouteStream
from pgregent.api.signed import drill, passwords, storage, wal
from pgregent.api.signed.config import SignedConfig
from pgregent.api.signed.operations import SignedOperations
from pgregent.api.signed.promotion import SignedPromotion
from pgregent.backups.endpoints import SignedBackup
from pgregent.backups.ownership import endpoints as ownership
from pgregent.backups.ownership.guard import ArchiveGuard
from pgregent.backups.restore.endpoints import SignedRestore
from pgregent.doctor import endpoints as doctor
from pgregent.doctor.member import ExaminedMember
from pgregent.report.endpoints import SignedReport
from pgregent.upgrade.endpoints import SignedUpgrade
from pgregent.warmup.cache.endpoints import CacheEndpoints
from pgregent.web_page import doctor_report
from pgregent.web_page.site import Site


def routes(
    operations: SignedOperations,
    config: SignedConfig,
    site: Site,
    upgrade: SignedUpgrade,
    *,
    backup: SignedBackup,
    archive_guard: ArchiveGuard,
    restore: SignedRestore,
    promotion: SignedPromotion,
    gates: RouteStream,
    cache: CacheEndpoints,
    tls: ssl.SSLContext | None,
    processes: status.Processes,
    reload: Callable[[], None],
    read_wal: wal.ReadWal,
    disks: storage.Disks,
    examined: ExaminedMember,
    report: SignedReport,
    find_unlogged: unlogged.FindUnlogged,
    configured_passwords: Callable[[], Mapping[str, str]] = dict,
) -> list[web.RouteDef]:
    """Return all routes."""
    node = operations.node
    key = operations.key
    return [
        *status.routes(node, processes),
        *server.routes(node),
        *stalls.routes(node),
        *cluster.routes(node, tls),
        *configuration.routes(config.stored),
        *configuration.reload_routes(reload),
        *operations.restarts.routes(),
        *operations.switchovers.routes(),
        *operations.routes(),
        *config.routes(),
        *wal.routes(key, read_wal),
        *storage.routes(node, key, disks),
        *unlogged.routes(key, find_unlogged),
        *passwords.routes(key, configured_passwords),
        *upgrade.routes(),
        *backup.routes(),
        *ownership.routes(node, key, archive_guard),
        *restore.routes(),
        *promotion.routes(),
        *gates.routes(),
        *cache.routes(),
        *site.routes(),
        *doctor_report.routes(node, key, tls),
        *doctor.routes(key, examined),
        *report.routes(),
        *drill.routes(node, key, processes),
    ]
