"""Lets the agent of a standby cluster's leader read the upstream. It does so over SQL, and so the
upstream may be any PostgreSQL server."""

import asyncio
import time
from collections import deque
from dataclasses import dataclass, field, replace
from typing import LiteralString

from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.conf import remote_files
from pgregent.member.server.server_config import ServerConfig, UpstreamCluster
from pgregent.member.server.slots.logical_rules import slots_to_preserve
from pgregent.member.server.standby import upstream_host
from pgregent.operations.comparison.member import DescribedMember
from pgregent.operations.standby_cluster.decisions.lag import Progress, find_lag
from pgregent.operations.standby_cluster.decisions.readiness import (
    PATRONI,
    PGREGENT,
    LogicalSlot,
    StreamingSlot,
    UpstreamFacts,
)
from pgregent.postgres.connections import sql
from pgregent.postgres.formats.conf_format import HEADER
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries import status as status_queries

_QUERY_S = 2.0
_REMEMBERED = 1000
"""The number of the upstream's positions that are kept: more than a day of regular checks."""
_PATRONI_HEADER = "# It will be overwritten by Patroni!"
_PROGRESS: LiteralString = """
SELECT extract(epoch FROM clock_timestamp())::float8 AS clock,
       pg_snapshot_xmin(snapshot)::text::int8 AS oldest_open_xid,
       pg_snapshot_xmax(snapshot)::text::int8 AS next_xid,
       extract(epoch FROM current_setting('recovery_min_apply_delay')::interval)::float8
       AS apply_delay
FROM pg_current_snapshot() snapshot
"""


@dataclass(slots=True)
class UpstreamReader:
    described: DescribedMember
    _earlier: deque[Progress] = field(default_factory=lambda: deque(maxlen=_REMEMBERED))

    async def read(self, limit: float) -> UpstreamFacts:
        """Give the upstream `limit` seconds. Raises Refused and Unavailable only for a failure of
        this member's own server."""
        config = self.described.server.config
        has_host = bool(config.upstream_cluster and config.upstream_cluster.host)
        facts = UpstreamFacts(has_host=has_host)
        theirs = None
        async with config.local_session() as local:
            system_id = (await status_queries.observe(local, timeout=_QUERY_S)).system_identifier
            try:
                if has_host:
                    async with asyncio.timeout(time_limit(limit)):
                        facts, theirs = await self._ask(config, system_id)
            except TimeoutError:
                facts = replace(facts, failure=f"no answer within {time_limit(limit):g} s")
            except (Refused, Unavailable) as error:
                facts = replace(facts, failure=sql.server_message(error))
            own = await _progress(local, await status_queries.observe(local, timeout=_QUERY_S))
        lag = find_lag(own, theirs, self._earlier)
        if theirs is not None and not facts.is_standby:
            self._earlier.append(theirs)
        return replace(facts, lag=lag)

    async def _ask(self, config: ServerConfig, system_id: int) -> tuple[UpstreamFacts, Progress]:
        """The position comes first, so that WAL that is merely on its way arrives meanwhile."""
        async with upstream_host.upstream_session(config) as conn:
            status = await status_queries.observe(conn, timeout=_QUERY_S)
            if status.system_identifier != system_id:
                raise Refused("standby_cluster.host names a server with another system identifier")
            progress = await _progress(conn, status)
            slots = slots_to_preserve(config.slots, await slot_queries.logical_slots(conn))
            facts = UpstreamFacts(
                setup=(await self.described.describe_upstream(conn)).setup,
                is_standby=status.in_recovery,
                program=await _program(conn),
                logical_slots=tuple(
                    LogicalSlot(
                        name=name,
                        database=slot.database,
                        plugin=slot.plugin,
                        is_listed=name in config.slots.logical_slots,
                    )
                    for name, slot in sorted(slots.items())
                ),
                streaming_slot=await _streaming_slot(conn, config.upstream_cluster),
            )
        return facts, progress


async def _progress(conn: sql.Connection, status: status_queries.PgStatus) -> Progress:
    at = time.monotonic()
    (row,) = await sql.fetch(conn, _PROGRESS, timeout=_QUERY_S)
    return Progress(
        at=at, timeline=status.timeline, lsn=status.end_lsn, last_commit=status.replayed_at, **row
    )


async def _streaming_slot(
    conn: sql.Connection, upstream_cluster: UpstreamCluster | None
) -> StreamingSlot | None:
    if upstream_cluster is None or not (name := upstream_cluster.slot):
        return None
    query = t"""
        SELECT count(*) > 0 AS exists, count(*) FILTER (WHERE wal_status = 'lost') > 0 AS is_lost,
               current_setting('max_slot_wal_keep_size') <> '-1' AS is_limited
        FROM pg_replication_slots WHERE slot_name = {name}
    """
    (row,) = await sql.fetch(conn, query, timeout=_QUERY_S)
    return StreamingSlot(name=name, **row)


async def _program(conn: sql.Connection) -> str:
    path = (await remote_files.locations(conn))["config_file"]
    text = await remote_files.RemoteFiles(conn).read(path) or ""
    if text.startswith(HEADER):
        return PGREGENT
    return PATRONI if _PATRONI_HEADER in text else ""
