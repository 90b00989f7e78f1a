"""Chooses among the hosts of an upstream: standby_cluster.host may list several."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from dataclasses import replace

from pgregent.common.ports.postgres import FOLLOWED, Upstream
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import status as status_queries


@contextlib.asynccontextmanager
async def session(config: ServerConfig, source: Upstream) -> AsyncGenerator[sql.Connection]:
    """Open a session on the host that `choose` picks. Raises Unavailable."""
    async with config.remote_session(await choose(config, source)) as conn:
        yield conn


def upstream_session(
    config: ServerConfig,
) -> contextlib.AbstractAsyncContextManager[sql.Connection]:
    """Open a session on a standby cluster's upstream. Raises Refused, Unavailable."""
    if (cluster := config.upstream_cluster) is None or not cluster.host:
        raise Refused("standby_cluster.host is unset, so there is no upstream to ask")
    return session(config, Upstream(name=FOLLOWED, host=cluster.host, port=cluster.port))


def each_host(hosts: str, ports: str) -> list[tuple[str, str]]:
    """Split libpq's lists, in which one port may stand for all hosts."""
    names = [name.strip() for name in hosts.split(",")]
    numbers = ports.split(",")
    return list(zip(names, numbers * len(names) if len(numbers) == 1 else numbers, strict=False))


async def choose(config: ServerConfig, source: Upstream) -> Upstream:
    """Return `source` with a single host: the primary, or else the standby with the most WAL.
    Raises Unavailable if there are several hosts and none answers."""
    if "," not in source.host:
        return source
    hosts = (replace(source, host=h, port=p) for h, p in each_host(source.host, str(source.port)))
    queries = [asyncio.create_task(_query_status(config, one)) for one in hosts]
    standbys: list[tuple[Upstream, status_queries.PgStatus]] = []
    reason = ""
    try:
        for answer in asyncio.as_completed(queries):
            one, status = await answer
            if isinstance(status, str):
                reason = max(reason, status)  # Independent of the order of the answers.
            elif status.in_recovery:
                standbys.append((one, status))
            else:
                return one
    finally:
        for query in queries:
            query.cancel()
    if not standbys:
        raise Unavailable("postgres", reason)
    return max(standbys, key=lambda found: (found[1].timeline, found[1].end_lsn))[0]


async def _query_status(
    config: ServerConfig, one: Upstream
) -> tuple[Upstream, status_queries.PgStatus | str]:
    """Return the host with its status, or with the error."""
    try:
        async with session(config, one) as conn:
            return one, await status_queries.observe(conn)
    except Unavailable as error:
        return one, error.reason
