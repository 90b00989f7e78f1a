"""Destroys a cluster's hosts, and counts the rows that are left. Only PostgreSQL and pgBackRest are
asked, never pgregent."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import psycopg

from tests.monitoring.promise.production import LONG_S, Production, directory
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.processes import kill_all_of
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

_COUNT = "SELECT count(*) FROM orders"


class BrokenPromise(AssertionError):
    """The cluster did not survive, although no alert had warned of that."""


def destroy_and_count(cluster: Production) -> None:
    """Destroy the primary's host, and then the others. Raise BrokenPromise unless a standby takes
    over with all rows, and each repository alone restores all archived rows.

    The repositories are copied before the first loss. So they are restored as if all hosts had been
    lost at once, and a new primary cannot repair them in between.
    """
    cluster.commit_and_archive()
    archived = cluster.rows
    saved = directory(cluster.base / "saved")
    subprocess.run(["cp", "-al", *cluster.repositories, saved], check=True)
    cluster.commit()
    primary, standbys = cluster.primary(), cluster.standbys()

    cluster.destroy_host(primary)
    _require_rows("the new primary", _count_after_failover(cluster, standbys), cluster.rows)

    for name in standbys:
        cluster.destroy_host(name)
    for repository in sorted(saved.iterdir()):
        host = directory(cluster.base / f"new-{repository.name}")
        with restored(cluster, host, only=repository) as conninfo:
            ((count,),) = execute(conninfo, _COUNT)
        _require_rows(f"the restore from the repository {repository.name}", count, archived)


def _require_rows(where: str, count: int, expected: int) -> None:
    print(f"{where} has {count} of {expected} rows")
    if count != expected:
        raise BrokenPromise(f"{where} has {count} of {expected} rows")


def _count_after_failover(cluster: Production, standbys: list[str]) -> int:
    """Wait until a standby accepts a commit, and the other one has that too."""

    def commit() -> list[str]:
        for name in (writable := cluster.writable(standbys)):
            cluster.sql(name, "CREATE TABLE IF NOT EXISTS survived ()")
        return writable

    try:
        (successor,) = until("a new primary commits", commit, every=0.5, ignoring=psycopg.Error)
        for name in standbys:
            cluster.wait_sql(name, "TABLE survived", [])
    except AssertionError as error:
        raise BrokenPromise(f"the cluster did not survive its primary's host: {error}") from None
    return cluster.sql(successor, _COUNT)[0][0]


@contextmanager
def restored(cluster: Production, host: Path, only: Path | None = None) -> Iterator[str]:
    """Recover to the end of the archive on a new host, and yield the server's connection string.
    Unless it is given `only` one repository, the server archives into both, as the cluster does."""
    port = free_port()
    cluster.write_pgbackrest_file(host, port, only)
    done = cluster.run_on(host, "pgbackrest", "--stanza=main", "restore")
    if done.returncode:
        raise BrokenPromise(f"pgBackRest could not restore on {host.name}: {done.stdout}")
    (host / "hba.conf").write_text("local all all trust\n")
    (host / "server.conf").write_text(
        f"port = {port}\nlisten_addresses = ''\nunix_socket_directories = '{host}'\n"
        f"hba_file = '{host}/hba.conf'\nhot_standby = off\nshared_buffers = 16MB\n"
        f"archive_mode = {'off' if only else 'on'}\n"
        "archive_command = 'pgbackrest --stanza=main archive-push %p'\n"
    )
    conninfo = f"host={host} port={port} user=postgres"

    def has_recovered() -> object:
        if not (host / "data/postmaster.pid").exists():
            raise BrokenPromise(f"the recovery failed: {(host / 'server.log').read_text()}")
        return execute(conninfo, "SELECT 1")

    options = ("-l", "server.log", "-o", f"-c config_file={host}/server.conf", "-t", int(LONG_S))
    cluster.run_on(host, cluster.bin_dir / "pg_ctl", "start", "-D", host / "data", *options)
    until("the recovery ends", has_recovered, timeout=LONG_S, ignoring=psycopg.OperationalError)
    yield conninfo
    kill_all_of(host)
