"""Tests `pgregent upgrade` on a real cluster while clients use it."""

import json
import signal
import time
from pathlib import Path

import psycopg
import pytest

from pgregent.operations.drill.verdict import lost_or_repeated
from pgregent.operations.drill.writers import Pace
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.processes import send
from tests.rigs.cluster.upgrades import DIGEST, ODD_DATABASE, UpgradeCluster
from tests.rigs.cluster.writers import CREATE, Writers
from tests.rigs.suites.postgresql import on, reachable
from tests.rigs.waiting import until

_FILE_OF_ITEMS = "SELECT pg_relation_filepath('items')"
_ANALYZED = "SELECT DISTINCT tablename FROM pg_stats WHERE tablename IN ('items', 'parts')"
_OWN_FILES = ("notes.txt", "pg_hosts.conf")


def _inodes(cluster: UpgradeCluster) -> list[int]:
    paths = (
        cluster.base / n / "data" / cluster.sql(n, _FILE_OF_ITEMS)[0][0] for n in cluster.names
    )
    return [path.stat().st_ino for path in paths]


@pytest.mark.parametrize("majors", [on(18, (16, 18), "to-"), on(19, (18, 19), "to-")])
def test_a_major_upgrade_keeps_data_files_and_redundancy(majors: tuple[int, int]) -> None:
    old, major = majors
    new = str(reachable(major))
    with UpgradeCluster(reachable(old)) as cluster:
        wal_disk = cluster.base / "wal"
        cluster.postgresql = {
            "parameters": {"io_method": "sync"},  # New in 18.
            "basebackup": [{"waldir": str(wal_disk)}],
        }
        digest, primary = cluster.fill(), cluster.wait_healthy()
        for name in cluster.names:
            cluster.wait_sql(name, DIGEST, digest)
            for own in _OWN_FILES:
                (cluster.base / name / "data" / own).write_text(f"# {name}")
        cluster.sql("b", "ALTER SYSTEM SET work_mem = '5MB'")
        with (cluster.base / primary / "data" / "postgresql.base.conf").open("a") as base:
            base.write("data_directory = '/before/it/was/moved'\n")
        inodes = _inodes(cluster)

        with Writers(cluster.dsn, through_entry=2) as writers:
            done = cluster.cli("upgrade", "--to", new, "--force", timeout=200)
            assert done.code == 0, done.message + cluster.tail()
            began = time.monotonic()
            until("writes", lambda: writers.acknowledged_since(began))

        assert "writes will wait for about" in done.out
        assert cluster.wait_healthy() == primary
        assert cluster.versions() == {major}
        assert _inodes(cluster) == inodes, "no member has copied its tables"
        assert not lost_or_repeated(writers.history, cluster.keys(primary))
        for name in cluster.names:
            assert cluster.sql(name, DIGEST) == digest
            for own in _OWN_FILES:
                assert (cluster.base / name / "data" / own).read_text() == f"# {name}"
        assert cluster.sql(primary, "SHOW io_method") == [("sync",)]
        assert cluster.sql("b", "SHOW work_mem") == [("5MB",)]
        assert cluster.sql(primary, "SELECT * FROM scratch") == [(1,)]
        assert sorted(cluster.sql(primary, _ANALYZED)) == [("items",), ("parts",)]
        assert (ODD_DATABASE,) in cluster.sql(primary, "SELECT datname FROM pg_database")
        events = (cluster.base / primary / "data.pgregent" / "events.jsonl").read_text()
        assert "wait for no standby" not in events.partition(f"upgraded to PostgreSQL {major}")[2]
        assert cluster.leftovers() == [f"{name}/data.upgrade-old" for name in cluster.names]
        too_late = cluster.cli("upgrade", "--abort")
        assert too_late.code == 2 and "too late" in too_late.message

        # After a power cut, the members' files still name the old version.
        # All stop first, or the last ones would have time for an election.
        send([pid for n in cluster.names for pid in cluster.all_processes_of(n)], signal.SIGSTOP)
        for name in cluster.names:
            cluster.kill(name)
        cluster.start(*(name for name in cluster.names if name != primary))
        successor = cluster.wait_passing("/primary")
        cluster.sql(
            successor, "INSERT INTO scratch VALUES (2); INSERT INTO items (body) VALUES ('')"
        )
        cluster.start(primary).wait_healthy()
        assert cluster.versions() == {major}
        assert not lost_or_repeated(writers.history, cluster.keys(successor))

        assert "upgrade_unfinished" in cluster.cli("doctor").out
        assert cluster.cli("upgrade", "--finish", "--force").code == 0
        assert "upgrade_unfinished" not in cluster.cli("doctor").out
        assert cluster.leftovers() == []
        assert cluster.sql(successor, "SELECT count(*) FROM items") == [(4287,)]
        cloned = (
            cluster.base / name / "data" / "pg_wal" for name in cluster.names if name != primary
        )
        assert {wal.resolve() for wal in cloned} == set(wal_disk.iterdir())


@pytest.mark.postgresql(16)
@pytest.mark.needs("pgbouncer")
def test_up_upgrades_without_a_failed_transaction_and_resumes(bin_dir: Path) -> None:
    with Cluster(bin_dir, 2, ["--pooler"]) as cluster:
        cluster.wait_healthy()
        dsn, pace = cluster.with_password(), Pace(rate=20, connect_timeout=60, query_timeout=60)
        with psycopg.connect(dsn) as conn:
            conn.execute(CREATE.encode())
        with Writers(dsn, through_entry=3, pace=pace) as writers:
            done = cluster.cli("upgrade", "--to", str(reachable(18)), "--force", timeout=200)
            assert done.code == 0, done.message
            began = time.monotonic()
            until("writes", lambda: writers.acknowledged_since(began))
        assert {attempt.outcome for attempt in writers.history} == {"ok"}

        assert cluster.stop() == 0
        cluster.start()

        with psycopg.connect(cluster.with_password()) as conn:
            assert conn.info.server_version // 10000 == 18
        stored = json.loads((cluster.dir / "cluster.json").read_text())
        assert stored["postgresql"]["version"].startswith("18.")
