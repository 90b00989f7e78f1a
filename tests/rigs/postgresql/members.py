"""Runs real servers that are configured from a member's file, as its agent would configure them."""

import os
import time
from pathlib import Path
from typing import LiteralString

import yaml

from pgregent.common.ports.postgres import Upstream
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.member.agent.settings import build_server_config, load_custom_conf
from pgregent.member.config.load import check_config
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.datadir import roles
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql
from pgregent.postgres.datadir import server_log
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import server_alone
from tests.rigs.postgresql.trio import SERVERS_END_AFTER, label

NOBODY = placeholder_names()

SMALL = {
    "fsync": "off",
    "shared_buffers": "16MB",
    "max_wal_size": "256MB",
    "unix_socket_directories": "",
}


class Members:
    """Runs members' servers through the PostgreSQL adapter, without agents. It starts with none."""

    def __init__(self, root: Path, bin_dir: Path) -> None:
        self.bin_dir, self.template, self.owner = pg.template_of(bin_dir)
        self.root = root
        self.made: list[LocalServer] = []
        self.configs: dict[str, AgentConfig] = {}
        self.deadline = time.clock_gettime(time.CLOCK_BOOTTIME) + SERVERS_END_AFTER

    async def add(
        self,
        name: str,
        *,
        postgresql: dict[str, object] | None = None,
        bootstrap: dict[str, object] | None = None,
    ) -> LocalServer:
        """Add a member with these configuration sections, and start its guard."""
        place = self.root / name
        for folder in (place, place / "log"):
            folder.mkdir(mode=0o711)
            if self.owner is not None:
                os.chown(folder, self.owner.uid, self.owner.gid)
        (place / "data.pgregent").mkdir(mode=0o711)
        content = {
            "scope": "demo",
            "name": name,
            "restapi": {"listen": "127.0.0.1:1"},
            "local": {"path": str(self.root / "dcs.sqlite")},
            "bootstrap": bootstrap or {},
            "postgresql": {
                "listen": f"127.0.0.1:{free_port()}",
                "data_dir": str(place / "data"),
                "authentication": {
                    "superuser": {"username": pg.SUPERUSER, "password": pg.PASSWORD},
                    "replication": {"username": "replicator", "password": "r'e p"},
                },
                "parameters": SMALL,
                **(postgresql or {}),
            },
        }
        config, found = check_config(yaml.safe_dump(content), {})
        assert config is not None, found
        self.configs[name] = config
        server = server_alone(
            build_server_config(
                config, config.bootstrap.dcs, self.bin_dir, load_custom_conf(config)
            )
        )
        self.made.append(server)
        await server.open(lambda why, **_: None)
        return server

    async def start_primary(self, server: LocalServer) -> None:
        pg.copy_tree(self.template, server.config.data_dir)
        roles.request_creation(server.config.data_dir, self.owner)
        await server.start("", "", None, False, self.deadline)
        await server.ensure_roles()

    async def start_standby(self, server: LocalServer, of: LocalServer) -> None:
        """Clone `server` from the server `of`, start it, and wait until it streams."""
        await server.clone(upstream(of))
        await self.restart_standby(server, of)

    async def restart_standby(self, server: LocalServer, of: LocalServer) -> None:
        """Start `server` as a standby of the server `of`, and wait until it streams."""
        await server.start(label(server.config.name), NOBODY, upstream(of), True, self.deadline)
        await streams(server)


def upstream(of: LocalServer) -> Upstream:
    return Upstream(name=of.config.name, host="127.0.0.1", port=of.config.port)


async def streams(server: LocalServer) -> None:
    async def now() -> bool:
        return (await server.observe()).streaming

    try:
        await pg.eventually(f"{server.config.name} streams", now)
    except AssertionError as error:
        error.add_note(server_log.read_end(server.config).text)
        raise


async def shown(server: LocalServer, query: LiteralString) -> list[tuple[object, ...]]:
    conn = await sql.connect(sql.Server("127.0.0.1", server.config.port), pg.ADMIN, timeout=5)
    try:
        return [tuple(row.values()) for row in await (await conn.execute(query)).fetchall()]
    finally:
        await sql.close(conn)


async def run(server: LocalServer, *statements: str) -> None:
    async with sql.session(server.config.local, server.config.superuser, timeout=5) as conn:
        for statement in statements:
            await conn.execute(statement.encode())
