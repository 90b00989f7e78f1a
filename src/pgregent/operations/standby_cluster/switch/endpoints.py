"""An agent's answers to `switch-cluster`."""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

from aiohttp import web

from pgregent.common.adapters import dns
from pgregent.common.ports.keyring import Key
from pgregent.common.ports.postgres import UnloggedTables, Upstream
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.booleans import is_off
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.gate_status import GateStatus
from pgregent.member.api.node import Node
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.slots.logical_copies import advance_to
from pgregent.member.server.standby import upstream_host
from pgregent.operations.standby_cluster.switch.decisions.answers import (
    ArchiveState,
    Progress,
    ServerState,
    Surroundings,
)
from pgregent.operations.standby_cluster.switch.messages import (
    CheckArchive,
    FindUpstreamUnlogged,
    LookAround,
    ReportProgress,
)
from pgregent.postgres.connections import sql
from pgregent.postgres.datadir import archive_status, slot_state
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.queries.unlogged import find_unlogged_tables
from pgregent.postgres.wal.records import shutdown_checkpoint_before
from pgregent.postgres.wal.timelines import wal_timeline_at

_CONNECT_S = 3.0


@dataclass(frozen=True, slots=True, kw_only=True)
class SignedSwitch:
    """`check_owner` returns why the archive counts as another cluster's."""

    node: Node
    key: Key
    server: LocalServer
    gates: Callable[[], tuple[GateStatus, ...]]
    check_owner: Callable[[], Awaitable[str]]

    def routes(self) -> list[web.RouteDef]:
        served = (
            Served(LookAround, self._look),
            Served(ReportProgress, self._progress),
            Served(CheckArchive, self._archive),
            Served(FindUpstreamUnlogged, self._unlogged),
        )
        return [signed_route(self.key, *served)]

    async def _look(self, request: LookAround) -> Surroundings:
        config = self.server.config
        listed = upstream_host.each_host(request.host, request.port)
        servers = (sql.Server(host, port) for host, port in listed if host)
        states = await asyncio.gather(*(_probe(config, server) for server in servers))
        return Surroundings(servers=states, gates=self.gates(), archive=_archive_of(config))

    async def _progress(self, request: ReportProgress) -> Progress:
        config = self.server.config
        saved = await asyncio.to_thread(slot_state.usable_logical_slots, config.data_dir)
        found = Progress(incarnation=self.node.state.me.id, slots=saved)
        if request.originals is not None:
            copies = self.node.state.postgres.logical_slots
            found = replace(found, slots={n: lsn for n, lsn in saved.items() if n in copies})
        with suppress(Unavailable):  # The slots of a stopped server count too.
            async with config.local_session() as conn:
                await _advance_copies(config, conn, found.slots, request.originals or {})
                found = await _with_positions(config, conn, found)
        return found

    async def _archive(self, _: CheckArchive) -> ArchiveState:
        config = self.server.config
        if not _archive_of(config):
            return ArchiveState()
        waiting = await asyncio.to_thread(archive_status.ready_files, config)
        return ArchiveState(waiting=len(waiting), foreign=await self.check_owner())

    async def _unlogged(self, _: FindUpstreamUnlogged) -> UnloggedTables:
        if self.node.state.settings.disposable_unlogged_tables:
            return UnloggedTables()
        config = self.server.config
        async with upstream_host.upstream_session(config) as conn:
            primary = sql.Server(conn.info.host, conn.info.port)
        return await find_unlogged_tables(config, primary)


def _archive_of(instance: Instance) -> str:
    parameters = instance.parameters
    command = parameters.get("archive_command") or parameters.get("archive_library")
    if not command or is_off(parameters.get("archive_mode")):
        return ""
    return hashlib.sha256(command.encode(errors="surrogateescape")).hexdigest()[:16]


async def _probe(config: ServerConfig, server: sql.Server) -> ServerState:
    """Log in as a standby cluster's member does."""
    found = ServerState(address=str(server))
    replication = config.replication.for_replication()
    try:
        upstream = Upstream(name="", host=server.host, port=server.port)
        async with config.remote_session(upstream) as conn:
            status = await status_queries.observe(conn)
        found = replace(found, written=0 if status.in_recovery else status.end_lsn)
        async with sql.session(server, replication, timeout=_CONNECT_S, dbname="replication"):
            return found
    except (Refused, Unavailable) as error:
        failure = error.reason if isinstance(error, Unavailable) else str(error)
        return replace(found, failure=failure, is_stopped=await _refuses_connections(server))


async def _refuses_connections(server: sql.Server) -> bool:
    """True only if each of the host's addresses says so. Silence may be a cut link."""
    with suppress(OSError):
        async with asyncio.timeout(time_limit(_CONNECT_S)):
            for address in await dns.addresses(server.host):
                with suppress(ConnectionRefusedError):
                    _, writer = await asyncio.open_connection(address, int(server.port))
                    writer.close()
                    return False
            return True
    return False


async def _advance_copies(
    instance: Instance,
    conn: sql.Connection,
    usable: Mapping[str, int],
    originals: Mapping[str, int],
) -> None:
    for name, copy in (await slot_queries.logical_slots(conn)).items():
        if name in usable and originals.get(name, 0) > copy.confirmed_lsn:
            with suppress(Refused):  # The regular update may be using the copy.
                await advance_to(instance, copy, originals[name])


async def _with_positions(dirs: Directories, conn: sql.Connection, found: Progress) -> Progress:
    running = await slot_queries.logical_slots(conn)
    usable = (one for one in running.values() if one.name in found.slots and not one.lost)
    found = replace(found, slots={one.name: one.confirmed_lsn for one in usable})
    waits = await status_queries.is_waiting_for_wal(conn)
    status = await status_queries.observe(conn)
    if not status.in_recovery:
        return found
    replayed = status.replay_lsn
    timeline = await asyncio.to_thread(wal_timeline_at, dirs.data_dir, replayed) or 0
    shutdown = await asyncio.to_thread(
        shutdown_checkpoint_before, dirs.data_dir, timeline, replayed
    )
    return replace(
        found,
        timeline=timeline,
        received=status.end_lsn,
        replayed=replayed,
        has_replayed_all=waits,
        shutdown_lsn=shutdown,
    )
