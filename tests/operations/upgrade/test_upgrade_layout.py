"""Tests a major upgrade on a real asynchronous cluster whose settings and directories differ from
the defaults."""

import shutil
from pathlib import Path
from typing import Any

import pytest
from psycopg import sql

from tests.rigs.cluster.plain import PlainCluster, own
from tests.rigs.cluster.upgrades import DIGEST, UpgradeCluster
from tests.rigs.suites.postgresql import reachable
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(14)


class UnusualCluster(UpgradeCluster):
    def _document(self, name: str, place: Path) -> dict[str, Any]:
        document = super()._document(name, place)
        for folder in ("my config", "real data", "wal"):
            (place / folder).mkdir(mode=0o700, exist_ok=True)
            own(place / folder)
        if not (place / "data").exists():
            (place / "data").symlink_to("real data")
        document["bootstrap"]["initdb"] = [
            *("allow-group-access", {"wal-segsize": "4"}, {"encoding": "LATIN1"}, {"locale": "C"})
        ]
        document["postgresql"] |= {"config_dir": str(place / "my config"), "use_unix_socket": True}
        document["tags"] = {"replicatefrom": "b"} if name == "c" else {}
        return document

    def wait_healthy(self, *_: float, **__: float) -> str:
        self.wait_passing("/replica", "b", "c")
        self.wait_sql("c", "SELECT sender_port FROM pg_stat_wal_receiver", [(self.ports["b"],)])
        self.wait_json("a", "/pgregent/status", "candidates", ["b", "c"])
        return "a"


def test_links_settings_cascades_and_subscribers_are_kept(
    bin_dir: Path, plain: PlainCluster
) -> None:
    with UnusualCluster(bin_dir, synchronous_mode=False) as cluster:
        cluster.start("a").wait_passing("/primary")
        cluster.sql("a", "CREATE TABLE sent (i int); CREATE PUBLICATION p FOR TABLE sent")
        with plain.servers[0].connect() as subscriber:
            subscriber.execute("CREATE TABLE sent (i int)")
            source = sql.quote(cluster.dsn)
            subscriber.execute(f"CREATE SUBSCRIPTION s CONNECTION {source} PUBLICATION p".encode())

            def receives(number: int, through: str) -> None:
                cluster.sql(through, f"INSERT INTO sent VALUES ({number})")
                query, rows = "SELECT i FROM sent ORDER BY 1", [(i,) for i in range(number + 1)]
                until("the rows", lambda: subscriber.execute(query).fetchall() == rows)

            receives(0, "a")
            digest = cluster.fill("b", "c")
            cluster.stop("b")
            wal = cluster.base / "b" / "data" / "pg_wal"
            wal.symlink_to(shutil.move(wal, cluster.base / "b" / "wal"))
            cluster.start("b")
            cluster.wait_sql(
                "b", "SELECT 1 FROM pg_replication_slots WHERE slot_name = 's'", [(1,)]
            )
            cluster.wait_sql(
                "c", "SELECT 1 FROM pg_replication_slots WHERE slot_name = 's'", [(1,)]
            )
            cluster.wait_passing("/replica", "b", "c")

            upgrade = ("upgrade", "--to", str(reachable(17)), "--force")
            cluster.sql("a", r'CREATE DATABASE U&"caf\00e9"')
            assert "is not in UTF-8: rename it" in cluster.cli(*upgrade).message
            cluster.sql("a", r'ALTER DATABASE U&"caf\00e9" RENAME TO cafe')

            done = cluster.cli(*upgrade, timeout=200)

            assert done.code == 0 and "cloned" not in done.out, done.message + cluster.tail()
            receives(1, "a")
            assert cluster.cli("switchover", "--candidate", "b", "--force").code == 0
            receives(2, "b")

        assert cluster.cli("upgrade", "--finish", "--force").code == 0
        shown = "SELECT current_setting('wal_segment_size'), current_setting('server_encoding')"
        for name in cluster.names:
            cluster.wait_sql(name, DIGEST, digest)
            assert cluster.sql(name, shown) == [("4MB", "LATIN1")]
            data = cluster.base / name / "data"
            assert data.is_symlink() and (data / "global" / "pg_control").stat().st_mode & 0o040
            assert not list(data.parent.glob("*.upgrade*")) + list(data.parent.glob("*.aside*"))
        assert [wal.resolve()] == list((cluster.base / "b" / "wal").iterdir())
