"""Runs a PgBouncer and its watcher, set up with the commands of docs/pgbouncer.md."""

import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Self

import psycopg
from psycopg.rows import dict_row

from pgregent.setup.up.pooler import find_pgbouncer
from tests.rigs import preloaded
from tests.rigs.cluster.command import COMMAND, clean_environment, run_cli
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.cluster.processes import kill_all_of
from tests.rigs.places import make_directory
from tests.rigs.ports import free_port
from tests.rigs.waiting import LIMIT_S, until

HOST = "127.0.0.1"


class Pooler:
    """A context manager that runs PgBouncer and `pgregent pgbouncer watch`.

    `files` are the members' configuration files. `passwords` has each user's password, and the
    first user may use the admin console.
    """

    def __init__(
        self, files: Sequence[Path], entry_port: int, passwords: Mapping[str, str], port: int = 0
    ) -> None:
        self.base, self.port = make_directory("pgregent-pooler-"), port or free_port()
        self.name = f"pooler-{self.port}"
        self._words = [*map(str, files), "--port", str(self.port), "--socket-dir", str(self.base)]
        self._entry_port, self._passwords = entry_port, passwords
        self._processes: list[preloaded.Process] = []

    def __enter__(self) -> Self:
        try:
            own(self.base)
            users = self.base / "userlist.txt"
            users.write_text("".join(f'"{u}" "{p}"\n' for u, p in self._passwords.items()))
            options = "--listen", HOST, "--entry-port", str(self._entry_port), "--auth-file"
            done = run_cli("pgbouncer", "config", *self._words, *options, str(users))
            assert done.code == 0, done.message
            admin = f"admin_users = {next(iter(self._passwords))}\n"
            (self.base / "pgbouncer.ini").write_text(done.out + admin)
            self.start_pgbouncer()
            self.start_watcher()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        kill_all_of(self.base)
        for process in self._processes:
            process.wait(LIMIT_S)
        shutil.rmtree(self.base)

    def spawn(self, name: str, command: Sequence[str]) -> preloaded.Process:
        """Start a process that ends with this pooler, and writes to NAME.log."""
        with (self.base / f"{name}.log").open("ab") as log:
            process = preloaded.start(command, clean_environment(), log, cwd=self.base)
        self._processes.append(process)
        return process

    def start_pgbouncer(self) -> None:
        starts = self.log("pgbouncer").count("process up")
        command = [*as_servers_user(), find_pgbouncer(), "pgbouncer.ini"]
        self.pgbouncer = self.spawn("pgbouncer", command)
        until("PgBouncer", lambda: self.log("pgbouncer").count("process up") > starts)

    def start_watcher(self) -> None:
        command = [*COMMAND, "pgbouncer", "watch", *self._words, "--name", self.name]
        self.watcher = self.spawn("watcher", command)

    def log(self, name: str) -> str:
        file = self.base / f"{name}.log"
        return file.read_text() if file.exists() else ""

    def conninfo(self, dbname: str) -> str:
        user, password = next(iter(self._passwords.items()))
        return f"host={HOST} port={self.port} user={user} password='{password}' dbname={dbname}"

    def console(self, command: str) -> list[dict[str, Any]]:
        """Run a command in the admin console, as an operator does."""
        with psycopg.connect(self.conninfo("pgbouncer"), autocommit=True) as conn:
            found = psycopg.ClientCursor(conn, row_factory=dict_row).execute(command.encode())
            return found.fetchall() if found.description else []
