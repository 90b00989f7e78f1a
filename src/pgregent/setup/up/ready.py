"""What `up` waits for: a write of the application through the entry point, and then a standby that
could take over."""

import asyncio

import psycopg

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.status import Status
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.cluster_dir import APP, HOST, SUPERUSER, ClusterDir
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import roles as role_queries

_CONNECT_TIMEOUT_S = 2.0
_WRITE_TIMEOUT_S = 5.0
# A temporary table's catalog rows are WAL-logged, so the commit waits for synchronous standbys.
_WRITE = "CREATE TEMP TABLE pgregent_ready () ON COMMIT DROP"


def failover_obstacle(statuses: Statuses) -> str | None:
    """Return why no standby would take over from the primary now, or None if one would.

    The primary's agent and a standby's agent both have to report a candidate: the primary knows the
    newest synchronous standby set, but the standbys hold the election with what they know.
    """
    own = statuses.by_node.get(statuses.primary or "")
    if own is None:
        return "the agent of the primary does not answer"
    if not own.serving:
        return own.why
    if not own.candidates:
        return own.succession
    others = [s for name, s in statuses.by_node.items() if s and name != statuses.primary]
    if any(s.term == own.term and s.candidates for s in others):
        return None
    return "no standby has confirmed that it could take over"


async def make_writable(cluster: ClusterDir, statuses: Statuses) -> str | None:
    """Create the application's role and database if needed, and test a write through the entry
    point and a login to any pooler. Return None on success, else what is being waited for."""
    best = statuses.best
    if best is None:
        return "waiting for the agents to answer"
    if statuses.primary is None or not best.serving:
        return str(best.why or "waiting for a primary")
    try:
        try:
            await _write_as_app(cluster)
        except Refused, Unavailable:
            await _make_app(cluster, statuses.primary)
            await _write_as_app(cluster)
    except (Refused, Unavailable) as error:
        return f"waiting for a first write: {error}"
    return None if cluster.pooler_port is None else await _try_pooler(cluster, best)


async def _try_pooler(cluster: ClusterDir, status: Status) -> str | None:
    try:
        # Not sql.session: PgBouncer rejects its startup options.
        conninfo = cluster.dsn(show_password=True)
        timeout = round(time_limit(_CONNECT_TIMEOUT_S))
        conn = await psycopg.AsyncConnection.connect(conninfo, options="", connect_timeout=timeout)
        await conn.close()
    except psycopg.Error as error:
        return "waiting for the pooler: " + str(error).strip().partition("\n")[0]
    return None if status.poolers else "waiting for the pooler's watcher"


async def _make_app(cluster: ClusterDir, primary: str) -> None:
    server = sql.Server(HOST, cluster.node(primary).port)
    superuser = sql.Credentials(user=SUPERUSER, password=cluster.secret("superuser"))
    async with sql.session(server, superuser, timeout=_CONNECT_TIMEOUT_S) as conn:
        await role_queries.ensure_role(
            conn, sql.Credentials(user=APP, password=cluster.secret(APP))
        )
        await role_queries.ensure_database(conn, APP, APP)


async def _write_as_app(cluster: ClusterDir) -> None:
    server = sql.Server(HOST, cluster.entry_port)
    app = sql.Credentials(user=APP, password=cluster.secret(APP))
    async with sql.session(server, app, timeout=_CONNECT_TIMEOUT_S, dbname=APP) as conn:
        write = asyncio.ensure_future(conn.execute(_WRITE))
        timeout = time_limit(_WRITE_TIMEOUT_S)
        # Do not cancel a write that waits for standbys: the cancellation would wait as well.
        done, _ = await asyncio.wait({write}, timeout=timeout)
        if not done:
            raise Unavailable("entry", f"test write timed out after {timeout:g} s")
        try:
            write.result()
        except psycopg.Error as error:
            reason = str(error).strip().partition("\n")[0]
            raise Unavailable("entry", f"test write failed: {reason}") from None
