"""Helpers that test_adopt_one_host.py shares with other tests."""

import asyncio
import json
from base64 import b64decode
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner

from pgregent.cli import main as program
from pgregent.core.codec import decode
from pgregent.core.types.register import Register
from tests.rigs.cluster.command import Finished, run_cli
from tests.rigs.cluster.processes import kill_all_of
from tests.rigs.dcs import etcd_servers
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg

BASE = "/service/demo"
CONFIG = {
    "synchronous_mode": True,
    "pause": True,
    "loop_wait": 10,
    "postgresql": {"parameters": {"synchronous_commit": "local", "work_mem": "8MB"}},
}


def _run_in_process(*command: str) -> Finished:
    """Run the command in this process, which is faster."""
    done = CliRunner().invoke(program.main, command)
    assert isinstance(done.exception, SystemExit | None), done.exc_info
    return Finished(done.exit_code, done.stdout, done.stderr)


class Host:
    """A member's host: its server, its configuration file, and the DCS."""

    def __init__(self, etcd: EtcdServer, server: pg.Pg) -> None:
        self.etcd, self.server = etcd, server
        self.data_dir = server.data_dir
        self.state_dir = server.data_dir.with_name(f"{server.name}.pgregent")
        self.file = server.data_dir.with_name(f"{server.name}.yml")
        self.write()

    def write(self, **changes: Any) -> None:
        content = {
            "scope": "demo",
            "name": self.server.name,
            "restapi": {"listen": f"127.0.0.1:{free_port()}"},
            "etcd3": {"host": self.etcd.host},
            "postgresql": {
                "listen": f"127.0.0.1:{self.server.port}",
                "data_dir": str(self.data_dir),
                "bin_dir": str(self.server.bin_dir),
                "authentication": {
                    "superuser": {"username": pg.SUPERUSER, "password": pg.PASSWORD},
                    "replication": {"username": pg.SUPERUSER, "password": pg.PASSWORD},
                },
                "parameters": {"fsync": True},
            },
            **changes,
        }
        self.file.write_text(yaml.safe_dump(content))

    def put(self, **keys: object) -> None:
        for key, value in keys.items():
            text = value if isinstance(value, str) else json.dumps(value)
            etcd_servers.put(self.etcd, f"{BASE}/{key.replace('__', '/')}", text.encode())

    def remove(self, key: str) -> None:
        self.etcd.ask("kv/deleterange", {"key": etcd_servers.to_base64(f"{BASE}/{key}")})

    def value(self, key: str) -> bytes | None:
        message = {"key": etcd_servers.to_base64(f"{BASE}/{key}")}
        found = self.etcd.ask("kv/range", message).get("kvs", [])
        return b64decode(found[0]["value"]) if found else None

    def register(self) -> Register | None:
        found = self.value("pgregent/register")
        return decode(Register, found, "the DCS") if found is not None else None

    def revision(self) -> str:
        """Return the DCS revision, which grows with every write."""
        return self.etcd.ask("kv/range", {"key": etcd_servers.to_base64("x")})["header"]["revision"]

    async def run(self, *command: str) -> Finished:
        asked = run_cli if command == ("agent",) else _run_in_process
        done = await asyncio.to_thread(asked, *command, str(self.file))
        assert "Traceback" not in done.message
        assert pg.PASSWORD not in done.message
        return done

    async def assert_refused(self, command: str, why: str) -> None:
        """Assert that the command fails with this reason and changes nothing."""
        before = self.revision(), self._files(), self.server.process and self.server.process.pid
        done = await self.run(*command.split())
        assert (done.code, done.out) == (2, ""), done.message
        assert why in done.err, done.err
        assert before[:2] == (self.revision(), self._files())
        assert self.server.process is None or self.server.process.poll() is None

    def _files(self) -> dict[Path, bytes]:
        """Return the files that do not belong to the server itself."""
        found: dict[Path, bytes] = {}
        for folder in (self.state_dir, self.data_dir):
            for path in folder.glob("*") if folder.exists() else ():
                if path.is_file() and path.suffix in (".conf", ".signal", ".json"):
                    with suppress(FileNotFoundError):
                        found[path] = path.read_bytes()
        return found


@pytest.fixture
def etcd() -> Iterator[EtcdServer]:
    shared = etcd_servers.shared()
    yield shared


@pytest.fixture
def servers(bin_dir: Path) -> Iterator[pg.Servers]:
    with pg.servers_of(bin_dir) as made:
        try:
            yield made
        finally:
            made.close()
            # An agent that started when it should not have leaves a guard behind.
            kill_all_of(made.root)


@pytest.fixture
async def host(etcd: EtcdServer, servers: pg.Servers) -> Host:
    """Patroni's primary, after Patroni was stopped."""
    made = Host(etcd, await servers.primary("a"))
    status = await made.server.status()
    made.put(
        initialize=str(status.system_identifier),
        config=CONFIG,
        sync={"leader": "a", "sync_standby": "b"},
        status={"optime": status.flush_lsn},
        history=[],
    )
    return made
