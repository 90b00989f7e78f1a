"""Runs HAProxy and PgBouncer in front of the active cluster, and checks that planned operations
fail no transaction that goes through them."""

import shutil
import time
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from pgregent.operations.drill.writers import Client, Pace, Writers
from tests.rigs.cluster.command import COMMAND, run_cli
from tests.rigs.cluster.configured import PASSWORD
from tests.rigs.cluster.pooler import HOST, Pooler
from tests.rigs.ports import free_port, free_ports
from tests.scenario.system import Cluster, System, say, wait_through_errors

_PATH = "pooler"
_PACE = Pace(rate=20, connect_timeout=60, query_timeout=100, pause_when_refused=0.2)


class PooledEntry(ExitStack):
    """A context manager for both proxies. PgBouncer keeps its port when the active cluster
    changes."""

    def __init__(self, system: System) -> None:
        super().__init__()
        self._system, self._port = system, free_port()
        self._cluster: Cluster | None = None
        self._pooler: Pooler | None = None

    def client(self, number: int) -> Client:
        login = f"user=postgres password='{PASSWORD}' dbname=postgres"
        return Client(
            number=number, conninfo=f"host={HOST} port={self._port} {login}", path=_PATH, pace=_PACE
        )

    def follow_active_cluster(self) -> Pooler:
        cluster = self._system.active
        if self._pooler is not None and self._cluster is cluster:
            return self._pooler
        self.close()
        # A host's processes are found by its path, so the watchers must not name that.
        links = Path(self.enter_context(TemporaryDirectory()))
        files, ports = [links / f"{name}.yml" for name in cluster.names], free_ports(4)
        for link in files:
            link.symlink_to(cluster.file(link.stem))
        pooler = self.enter_context(Pooler(files, ports[0], {"postgres": PASSWORD}, self._port))
        words = [*map(str, files), "--socket", str(pooler.base / "haproxy.sock")]
        names = ("--port", "--ro-port", "--stats-port", "--check-port")
        options = (f"{name}={port}" for name, port in zip(names, ports, strict=True))
        config = str(pooler.base / "haproxy.cfg")
        done = run_cli("haproxy", "config", *words, *options, "-o", config)
        assert done.code == 0, done.message
        pooler.spawn("haproxy", [shutil.which("haproxy") or "/usr/sbin/haproxy", "-f", config])
        pooler.spawn("haproxy-watcher", [*COMMAND, "haproxy", "watch", *words])
        self._cluster, self._pooler = cluster, pooler
        return pooler

    @contextmanager
    def no_failure(self, writers: Writers) -> Generator[None]:
        """Check that every transaction during the block commits, unless the primary failed."""
        system, name = self._system, self.follow_active_cluster().name
        wait_through_errors(
            "the primary knows the pooler", lambda: name in system.status().get("poolers", ())
        )
        began, term = self._wait_for_write(writers), system.status()["term"]
        yield
        self._wait_for_write(writers)
        attempts = [a for a in writers.since(began) if a.path == _PATH]
        failed = [attempt for attempt in attempts if attempt.outcome != "ok"]
        causes = [entry["why"] for entry in system.status()["history"] if entry["term"] > term]
        if failed and not all(why.startswith(("switchover", "upgraded")) for why in causes):
            say(f"    {len(failed)} transactions failed in a failover to {system.primary()}")
        else:
            assert not failed, f"{len(failed)} pooled transactions failed, such as {failed[0]}"

    def _wait_for_write(self, writers: Writers) -> float:
        began = time.monotonic()
        wait_through_errors(
            "a write through the pooler", lambda: writers.acknowledged_since(began, _PATH)
        )
        return time.monotonic()

    def keep_logs(self, to: Path) -> None:
        for log in self._pooler.base.glob("*.log") if self._pooler is not None else ():
            shutil.copy(log, to / f"pooler-{log.name}")
