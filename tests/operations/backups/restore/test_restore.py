"""`pgregent restore` runs on a real cluster, and a client of the gate checks the restored rows."""

import subprocess
from pathlib import Path
from typing import Any

import pytest
from psycopg.conninfo import make_conninfo

from pgregent.common.adapters import faults
from tests.member.server.archive.wal_archive_helpers import write_program
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.postgresql.pg import servers_of
from tests.rigs.waiting import until


def _sql(dsn: str, query: str) -> list[Any]:
    return [row[0] for row in execute(dsn, query)]


def _rows(cluster: Cluster, **login: str) -> list[int]:
    return _sql(make_conninfo(cluster.dsn, **login), "SELECT i FROM t ORDER BY i")


def _insert(cluster: Cluster, row: int) -> str:
    """Return a time just after the commit."""
    _sql(cluster.dsn, f"INSERT INTO t VALUES ({row})")
    return _sql(cluster.dsn, "SELECT clock_timestamp()::text")[0]


def _run(cluster: Cluster, *words: str) -> str:
    done = cluster.cli(*words, "--force", timeout=240.0)
    assert done.code == 0 and "WARNING" not in done.err, done.message + cluster.tail(40)
    return done.out


def _archive_all(cluster: Cluster, archive: Path, primary: str = "") -> None:
    """Complete a segment, which also wakes an archiver that has failed, and wait for it."""
    superuser = cluster.superuser(primary or cluster.primary())
    _sql(superuser, "CREATE TABLE later (); DROP TABLE later")
    (last,) = _sql(superuser, "SELECT pg_walfile_name(pg_switch_wal())")
    until("the archive", lambda: list(archive.glob(f"*/{last}")))


@pytest.mark.slow
def test_restores_an_undo_a_failover_and_new_hosts(bin_dir: Path) -> None:
    with servers_of(bin_dir) as place:
        archive, backups = place.root / "archive", place.root / "backups"
        for folder in (archive, backups):
            folder.mkdir(mode=0o700)
            own(folder)
        push = f"archive_command={write_program(place)} wal-archive push --archive {archive} %p"
        source = ("--backup", str(backups))
        with Cluster(bin_dir, 2) as cluster:
            _run(cluster, "edit-config", "--pg", "archive_mode=on", "--pg", push)
            _run(cluster, "restart")
            for name in cluster.members:  # A copy must not take this from the backup either.
                _sql(cluster.superuser(name), "ALTER SYSTEM SET archive_mode = on")
            _sql(cluster.dsn, "CREATE TABLE t AS SELECT 1 AS i")
            password = (cluster.dir / "secrets" / "replication").read_text().strip()
            direct = cluster.direct(cluster.wait_healthy())
            primary = make_conninfo(direct, user="replicator", password=password)
            program = [*as_servers_user(), place.bin_dir / "pg_basebackup", "-c", "fast"]
            subprocess.run([*program, "-d", primary, "-D", backups / "first"], check=True)
            _restore_twice_and_undo(cluster, source, archive)

            old = cluster.wait_healthy()
            faults.kill_at_once(sorted(cluster.postgres_processes(old)))
            until("a failover", lambda: cluster.wait_healthy() != old)
            _insert(cluster, 7)
            assert _rows(cluster) == [1, 2, 5, 7]
            password_of_app = (cluster.dir / "secrets" / "app").read_text().strip()
            _archive_all(cluster, archive)

        with Cluster(bin_dir, 1) as new:
            source = (*source, "--archive", str(archive))
            _make_copy(new, source, push, archive)
            _run(new, "restore", *source, "--original-is-gone")
            # The application's role has the backup's password.
            assert _rows(new, password=password_of_app) == [1, 2, 5, 7]
            _archive_all(new, archive, *new.members)


def _make_copy(new: Cluster, source: tuple[str, ...], push: str, archive: Path) -> None:
    before, (name,) = set(archive.glob("*/*")), new.members
    _run(new, "edit-config", "--pg", "archive_mode=on", "--pg", push)
    refused = new.cli("restore", *source, "--force", timeout=240.0)
    assert refused.code == 2 and "--original-is-gone" in refused.err, refused.message
    _run(new, "edit-config", "--pg", "archive_mode=off")
    for _ in range(2):  # The second time, the copy has the original's system identifier.
        done = new.cli("restore", *source, "--force", timeout=240.0)
        assert done.code == 0, done.message
        assert _sql(new.superuser(name), "SHOW archive_mode") == ["off"]
    assert set(archive.glob("*/*")) == before


def _restore_twice_and_undo(cluster: Cluster, source: tuple[str, ...], archive: Path) -> None:
    _sql(cluster.dsn, "CREATE UNLOGGED TABLE tickets (id serial)")
    after_2, after_3 = _insert(cluster, 2), _insert(cluster, 3)
    _insert(cluster, 4)
    (standby,) = cluster.standbys()
    _run(cluster, "restore", *source, "--time", after_2)
    assert (_rows(cluster), cluster.primary()) == ([1, 2], standby)
    assert _sql(cluster.dsn, "SELECT nextval('tickets_id_seq')") == [1]
    _sql(cluster.dsn, "CREATE UNLOGGED TABLE cache AS SELECT 1")
    _insert(cluster, 5)

    _run(cluster, "restore", *source, "--time", after_3, "--member", standby)
    assert _rows(cluster) == [1, 2, 3]
    _insert(cluster, 6)

    assert "UNLOGGED" in _run(cluster, "restore", "--undo", "--check")
    assert cluster.cli("restore", *source, "--time", "", "--force").code == 2

    # Scripts must notice that the restored cluster does not archive.
    [folder] = archive.iterdir()
    folder.chmod(0o500)
    assert cluster.cli("restore", "--undo", "--force", timeout=240.0).code == 1
    folder.chmod(0o700)
    # The standby's new clone lacks the segment that was rejected, so no failover may come first.
    _archive_all(cluster, archive)
    assert _rows(cluster) == [1, 2, 5]
    assert cluster.cli("restore", "--undo", "--force").code == 2
    kept = [
        len(list(m.data_dir.parent.glob("*.before-restore-*"))) for m in cluster.members.values()
    ]
    assert sorted(kept) == [2, 3]
