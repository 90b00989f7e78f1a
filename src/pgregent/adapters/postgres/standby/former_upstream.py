"""Asks a standby cluster's upstream what it does now, over replication connections, which its
pg_hba.conf must admit anyway."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass

from psycopg.sql import SQL, Literal

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.standby.upstream_host import each_host
from pgregent.core.errors import Refused, Unavailable

_TIMEOUT_S = 3.0


@dataclass(frozen=True, slots=True, kw_only=True)
class UpstreamServer:
    address: str
    accepts_writes: bool
    history: bytes
    """The history file of the timeline that was asked about, if the server has reached that."""


async def ask(
    config: ServerConfig, host: str, port: str, timeline: int = 0
) -> list[UpstreamServer]:
    """Return the servers that answer, of these lists of hosts and ports."""
    servers = (sql.Server(*one) for one in each_host(host, port) if host)
    answers = await asyncio.gather(*(_ask_one(config, server, timeline) for server in servers))
    return [answer for answer in answers if answer is not None]


async def _ask_one(
    config: ServerConfig, server: sql.Server, timeline: int
) -> UpstreamServer | None:
    role = config.replication.for_replication()
    with suppress(Refused, Unavailable):
        async with sql.session(server, role, timeout=_TIMEOUT_S, dbname="replication") as conn:
            history = b""
            [system] = await sql.fetch(conn, "IDENTIFY_SYSTEM", timeout=_TIMEOUT_S)
            if 0 < timeline <= int(system["timeline"]):
                query = SQL("TIMELINE_HISTORY {}").format(Literal(timeline))
                with suppress(Refused, Unavailable):
                    [file] = await sql.fetch(conn, query, timeout=_TIMEOUT_S)
                    history = str(file["content"]).encode()
            return UpstreamServer(
                address=str(server),
                accepts_writes=conn.info.parameter_status("in_hot_standby") == "off",
                history=history,
            )
    return None
