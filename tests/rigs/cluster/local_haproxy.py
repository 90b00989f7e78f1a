"""Runs HAProxy and its watcher for a cluster on this host."""

import subprocess
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.rigs.cluster.command import COMMAND, clean_environment, run_cli
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.ports import free_ports
from tests.rigs.waiting import LIMIT_S


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalHaproxy:
    port: int
    read_only_port: int
    watcher_pid: int


@contextmanager
def running(log: Path, *command: str | Path) -> Generator[int]:
    """Run a program, and yield its pid."""
    with log.open("wb") as out:
        process = subprocess.Popen(command, env=clean_environment(), stdout=out, stderr=out)
    try:
        yield process.pid
    finally:
        process.terminate()
        process.wait(LIMIT_S)


@contextmanager
def local_haproxy(cluster: ConfiguredCluster) -> Generator[LocalHaproxy]:
    ports = free_ports(4)
    options = ("--port", "--ro-port", "--stats-port", "--check-port")
    chosen = (f"{option}={port}" for option, port in zip(options, ports, strict=True))
    file = cluster.base / "haproxy.cfg"
    common = (f"--socket={cluster.base}/admin.sock", *(str(cluster.file(n)) for n in cluster.names))
    assert run_cli("haproxy", "config", *chosen, f"--output={file}", *common).code == 0
    master = ("-W", "-S", cluster.base / "master.sock")
    with (
        running(cluster.base / "haproxy.log", "haproxy", *master, "-db", "-f", file),
        running(cluster.base / "watcher.log", *COMMAND, "haproxy", "watch", *common) as watcher,
    ):
        yield LocalHaproxy(port=ports[0], read_only_port=ports[1], watcher_pid=watcher)
