"""Tests on a real cluster that a former primary with the tag `nostream` is rewound, and then reads
the archive."""

from pathlib import Path

import psycopg

from pgregent.common.adapters import faults
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import own
from tests.rigs.waiting import until


def test_replicatefrom_does_not_keep_it_from_the_archive(bin_dir: Path) -> None:
    tags: dict[str, dict[str, object]] = {"n3": {"nofailover": True}}
    dynamic = {"synchronous_mode": "quorum", "postgresql": {"use_pg_rewind": True}}
    with ConfiguredCluster(bin_dir, ("n1", "n2", "n3"), dynamic, tags) as cluster:
        archive = cluster.base / "archive"
        archive.mkdir()
        own(archive)
        cluster.postgresql = {
            "parameters": {"archive_mode": "on", "archive_command": f"cp %p {archive}/%f"},
            "recovery_conf": {"restore_command": f"cp {archive}/%f %p"},
        }
        cluster.start("n1").wait_passing("/primary")
        cluster.sql("n1", "CREATE TABLE rows (i int)")
        cluster.start("n2", "n3").wait_passing("/replica", "n2", "n3")
        until("n2 could take over", lambda: cluster.can_fail_over("n1"))
        senders = [pid for (pid,) in cluster.sql("n1", "SELECT pid FROM pg_stat_replication")]
        with faults.frozen(senders):
            cluster.sql("n1", "SET synchronous_commit = local; INSERT INTO rows VALUES (0)")
            faults.kill_at_once(sorted(cluster.all_processes_of("n1")))
            cluster.kill("n1")
        cluster.wait_passing("/primary", "n2")

        tags["n1"] = {"nostream": True, "replicatefrom": "n3"}
        cluster.start("n1")
        with psycopg.connect(cluster.superuser("n2"), autocommit=True) as busy:

            def is_rewound() -> bool:
                """With these writes, n1 needs WAL that pg_rewind has not copied."""
                busy.execute("INSERT INTO rows VALUES (1)")
                return "pg_rewind" in (cluster.base / "n1/data/backup_label.old").read_text()

            until("n1 is rewound", is_rewound, every=0.01, ignoring=FileNotFoundError)
        cluster.wait_json("n1", "/pgregent/status", "state_code", "streaming")
        for value in (2, 3):  # The second one reaches a server that is open.
            cluster.sql("n2", f"INSERT INTO rows VALUES ({value})")
            cluster.sql("n2", "SELECT pg_switch_wal()")
            cluster.wait_sql("n1", "SELECT min(i), max(i) FROM rows", [(1, value)])
