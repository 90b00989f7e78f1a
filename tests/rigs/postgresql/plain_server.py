"""A server as a user without pgregent has it, and the file of the member that it is to become."""

import subprocess
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import psycopg
import yaml
from psycopg.conninfo import make_conninfo

from pgregent.common.utilities.atomic_files import write_file
from pgregent.common.utilities.root_safety import run_as
from pgregent.member.agent.dynamic_config import merge_patch
from pgregent.postgres.conf.setting_lines import format_settings
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.cluster.processes import kill_all_of
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.waiting import LIMIT_S, until

RULES = "host all,replication all 127.0.0.0/8 scram-sha-256\n"


class PlainServer:
    """The server is stopped at first. `dsn` logs in as its superuser."""

    def __init__(self, servers: pg.Servers, name: str, conf_dir: Path | None = None) -> None:
        self._servers = servers
        self.name = name
        self.port = free_port()
        self.data_dir = servers.root / name
        self.conf_dir = conf_dir or self.data_dir
        self.file = servers.root / f"{name}.yml"
        self.dsn = make_conninfo(
            host="127.0.0.1",
            port=self.port,
            user=pg.SUPERUSER,
            password=pg.PASSWORD,
            dbname="postgres",
        )
        pg.copy_tree(servers.template, self.data_dir)
        if conf_dir is not None:
            for file in ("postgresql.conf", "pg_hba.conf", "pg_ident.conf"):
                (self.data_dir / file).unlink()
        settings = {**pg.SMALL, "port": self.port, "data_directory": str(self.data_dir)}
        settings |= {"hba_file": str(self.conf_dir / "pg_hba.conf")}
        self.write("postgresql.conf", format_settings(settings))
        self.write("pg_hba.conf", RULES)
        self.write_member_file()

    def write(self, name: str, text: str) -> None:
        write_file(self.conf_dir / name, text, self._servers.owner)

    def append(self, name: str, text: str) -> None:
        self.write(name, (self.conf_dir / name).read_text() + text)

    def write_member_file(self, **changes: Any) -> None:
        """Write the member's file, with `changes` merged into it."""
        content = {
            "scope": "demo",
            "name": self.name,
            "restapi": {"listen": f"127.0.0.1:{free_port()}"},
            "local": {"path": str(self._servers.root / f"{self.name}.sqlite")},
            "bootstrap": {"dcs": {"synchronous_mode": "quorum"}},
            "postgresql": {
                "listen": f"127.0.0.1:{self.port}",
                "data_dir": str(self.data_dir),
                "bin_dir": str(self._servers.bin_dir),
                "authentication": {
                    "superuser": {"username": pg.SUPERUSER, "password": pg.PASSWORD},
                    "replication": {"username": "replicator", "password": "copy"},
                },
            },
        }
        self.file.write_text(yaml.safe_dump(merge_patch(content, changes)))

    def pg_ctl(self, *arguments: str) -> None:
        program = self._servers.bin_dir / "pg_ctl"
        log = self.data_dir.with_suffix(".log")
        config_file = f"--config_file={self.conf_dir / 'postgresql.conf'}"
        command = (program, "-D", self.data_dir, "-l", log, "-o", config_file, "-s", *arguments)
        who = run_as(program, self._servers.owner)
        subprocess.run(command, check=True, cwd="/", timeout=LIMIT_S, **who)

    def sql(self, query: str) -> Any:
        """Return the first value of the result, if there is one."""
        with psycopg.connect(self.dsn, autocommit=True) as conn:
            rows = conn.execute(query.encode())
            return (rows.fetchone() or [None])[0] if rows.description else None

    @contextmanager
    def agent(self) -> Generator[None]:
        """Run the member's agent, and wait until its own PostgreSQL accepts the superuser."""
        log = self.data_dir.with_suffix(".agent.log")
        with log.open("ab") as output:
            command = (*COMMAND, "agent", str(self.file))
            process = subprocess.Popen(command, stderr=output, env=clean_environment())

        def serves() -> bool:
            assert process.poll() is None, log.read_text()
            return "primary (term" in log.read_text()

        try:
            until("the agent's server is the primary", serves)
            yield
        finally:
            process.terminate()
            process.wait(LIMIT_S)


@contextmanager
def plain_servers(bin_dir: Path) -> Generator[pg.Servers]:
    """Like `servers_of`, but also end the processes that pg_ctl and agents have started."""
    with pg.servers_of(bin_dir) as servers:
        try:
            yield servers
        finally:
            kill_all_of(servers.root)
