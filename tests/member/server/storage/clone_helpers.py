"""Helpers that test_clone.py shares with other tests."""

import os
from collections.abc import Mapping
from pathlib import Path

from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.trio import RealTrio, label

NOBODY = placeholder_names()


def member(trio: RealTrio, name: str) -> LocalServer:
    server = trio.servers[name]
    assert isinstance(server, LocalServer)
    return server


def configure(server: LocalServer, parameters: Mapping[str, str], *basebackup: str) -> None:
    """Set parameters for the member's next start, and options for its next clone."""
    given = {**server.config.parameters, **parameters}
    server.config = config_with(server.config, parameters=given, basebackup=basebackup)


async def session(trio: RealTrio, name: str) -> sql.Connection:
    address = sql.Server("127.0.0.1", member(trio, name).config.port)
    return await sql.connect(address, pg.ADMIN, timeout=5, settings={"search_path": "public"})


async def follow(trio: RealTrio, name: str, of: str) -> None:
    """Start it as a standby, and wait until it streams."""
    server = member(trio, name)
    await server.start(label(name), NOBODY, trio.upstream(of), True, trio.deadline)

    async def streams() -> bool:
        # A walreceiver shows as streaming before the upstream has accepted it.
        query = (
            "SELECT FROM pg_stat_replication WHERE application_name = %s"
            " AND state IN ('catchup', 'streaming')"
        )
        async with member(trio, of).config.local_session() as conn:
            is_accepted = (await conn.execute(query, (label(name),))).rowcount > 0
        return (await server.observe()).streaming and is_accepted

    await pg.eventually(f"{name} streams", streams)


def directory(trio: RealTrio, name: str) -> Path:
    """An empty one that belongs to PostgreSQL's user, beside the members' own."""
    config = member(trio, "n1").config
    path = config.data_dir.parent.parent / name
    path.mkdir(mode=0o700)
    if config.owner is not None:
        os.chown(path, config.owner.uid, config.owner.gid)
    return path
