"""Runs a PgBouncer with the generated file directly in front of a server, without a watcher."""

import subprocess
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from pgregent.entry.pgbouncer import Pooler, render
from tests.rigs.cluster.plain import SUPERUSER, PlainServer, as_servers_user, own
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

HOST = "127.0.0.1"


@dataclass(frozen=True, slots=True)
class LonePooler:
    pid: int
    port: int
    conninfo: str
    """For the superuser."""


@contextmanager
def lone_pooler(server: PlainServer, program: str | Path, *settings: str) -> Generator[LonePooler]:
    """Start `program`. The `settings` are lines that override those of the generated file."""
    port = free_port()
    folder = server.root / f"pooler-{port}"
    folder.mkdir()
    own(folder)
    (folder / "userlist.txt").write_text(f'"{SUPERUSER}" "{server.password}"\n')
    pooler = Pooler(
        listen=HOST,
        port=port,
        socket_dir=".",
        entry_host=HOST,
        entry_port=server.port,
        hold_timeout=30,
        auth_file="userlist.txt",
    )
    (folder / "pgbouncer.ini").write_text("\n".join([render(pooler), *settings, ""]))
    log = folder / "log"
    command = [*as_servers_user(), program, "pgbouncer.ini"]
    with log.open("wb") as output, subprocess.Popen(command, cwd=folder, stderr=output) as process:
        try:
            until("PgBouncer", lambda: "process up" in log.read_text() or process.poll())
            assert process.poll() is None, log.read_text()
            yield LonePooler(process.pid, port, f"{server.conninfo} port={port}")
        finally:
            process.kill()
