"""Disturbs a major upgrade in pods while pg_upgrade runs."""

import signal
import subprocess
from collections.abc import Generator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from tests.rigs.cluster import processes
from tests.rigs.waiting import until
from tests.setup.kubernetes.cluster import SLOW_S, Cluster
from tests.setup.kubernetes.release import Release

Ended = subprocess.CompletedProcess[str]
_VOLUME = "450m"


def upgrade(pg: Release, pod: str, *options: str) -> Ended:
    command = ("pgregent", "upgrade", "--to=/usr/lib/postgresql/18/bin", "--force", *options)
    return pg.cluster.run("kubectl", "-n", pg.namespace, "exec", pod, "--", *command)


@contextmanager
def during_pg_upgrade(pg: Release, pod: str) -> Generator[Future[Ended]]:
    """Begin an upgrade by a command in this pod, and suspend pg_upgrade for the block. Afterwards,
    wait for the command."""

    def find_pg_upgrade() -> set[int]:
        assert not command.done(), command.result()
        inside = pg.cluster.processes_of(primary)
        # The rehearsal has another directory.
        return processes.titled(processes.titled(inside, "bin/pg_upgrade"), "main.upgrade-new")

    primary = pg.uids()[pg.healthy()["name"]]
    with ThreadPoolExecutor() as pool:
        command = pool.submit(upgrade, pg, pod)
        held = until("pg_upgrade runs", find_pg_upgrade, timeout=SLOW_S, every=0.2)
        processes.send(held, signal.SIGSTOP)
        try:
            yield command
        finally:
            processes.send(held, signal.SIGCONT)


def limit_volumes(cluster: Cluster, paths: list[Path]) -> None:
    """Give each of these empty volumes a small file system."""
    for path in paths:
        cluster.output(
            *_on_node(cluster), "mount", "-t", "tmpfs", f"-osize={_VOLUME}", "small", path
        )


@contextmanager
def full_volume(pg: Release, pod: str, *, free_mb: int = 0) -> Generator[None]:
    claim = pg.get(f"persistentvolumeclaims/data-{pod}")["spec"]["volumeName"]
    volume = pg.cluster.get(f"/api/v1/persistentvolumes/{claim}")["spec"]["local"]["path"]
    fill = f"""
    [ "$(findmnt -no SOURCE "$1")" = small ]
    cat /dev/zero >"$1/filler" || truncate --size=-{free_mb}M "$1/filler"
    """
    pg.cluster.output(*_on_node(pg.cluster), "sh", "-ec", fill, "sh", volume)
    try:
        yield
    finally:
        pg.cluster.output(*_on_node(pg.cluster), "rm", f"{volume}/filler")


def _on_node(cluster: Cluster) -> tuple[str, ...]:
    return ("nsenter", "--target", str(cluster.pid), "--user", "--mount", "--pid")
