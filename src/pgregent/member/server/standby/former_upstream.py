"""Asks a standby cluster's upstream what it does now, over replication connections, which its
pg_hba.conf must admit anyway."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass

from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby.upstream_host import each_host
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance

_TIMEOUT_S = 3.0


@dataclass(frozen=True, slots=True, kw_only=True)
class UpstreamServer:
    server: sql.Server
    accepts_writes: bool
    history: bytes
    """The history file of the timeline that was asked about, if the server has reached that."""


async def ask(
    replication: sql.Credentials, host: str, port: str, timeline: int = 0
) -> list[UpstreamServer]:
    """Return the servers that answer, of these lists of hosts and ports."""
    servers = (sql.Server(*one) for one in each_host(host, port) if host)
    answers = await asyncio.gather(*(_ask_one(replication, server, timeline) for server in servers))
    return [answer for answer in answers if answer is not None]


async def ask_with_senders(
    config: ServerConfig, host: str, port: str
) -> tuple[list[UpstreamServer], bool]:
    """Like `ask`, and also ask the servers from which these stream: the primary may be unlisted.
    Also return whether there are servers, and all have answered."""
    found: dict[sql.Server, UpstreamServer] = {}
    asked = {sql.Server(*one) for one in each_host(host, port) if host}
    servers = await ask(config.replication, host, port)
    while new := {one.server: one for one in servers if one.server not in found}:
        found |= new
        senders = await asyncio.gather(*(_sender_of(config, server) for server in new))
        unknown = {one for one in senders if one is not None and one not in found}
        asked |= unknown
        answers = await asyncio.gather(*(_ask_one(config.replication, one, 0) for one in unknown))
        servers = [answer for answer in answers if answer is not None]
    return list(found.values()), bool(asked) and asked <= found.keys()


async def _sender_of(instance: Instance, server: sql.Server) -> sql.Server | None:
    query = "SELECT sender_host, sender_port FROM pg_stat_wal_receiver WHERE status = 'streaming'"
    with suppress(Refused, Unavailable):
        async with sql.session(
            server, instance.superuser, timeout=_TIMEOUT_S, superuser=True
        ) as conn:
            for row in await sql.fetch(conn, query, timeout=_TIMEOUT_S):
                return sql.Server(row["sender_host"], str(row["sender_port"]))
    return None


async def _ask_one(
    replication: sql.Credentials, server: sql.Server, timeline: int
) -> UpstreamServer | None:
    role = replication.for_replication()
    with suppress(Refused, Unavailable):
        async with sql.session(server, role, timeout=_TIMEOUT_S, dbname="replication") as conn:
            history = b""
            [system] = await sql.fetch(conn, "IDENTIFY_SYSTEM", timeout=_TIMEOUT_S)
            if 0 < timeline <= int(system["timeline"]):
                query = t"TIMELINE_HISTORY {timeline:l}"
                with suppress(Refused, Unavailable):
                    [file] = await sql.fetch(conn, query, timeout=_TIMEOUT_S)
                    history = str(file["content"]).encode()
            return UpstreamServer(
                server=server,
                accepts_writes=conn.info.parameter_status("in_hot_standby") == "off",
                history=history,
            )
    return None
