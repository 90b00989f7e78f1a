"""A major upgrade of an asynchronous cluster that differs from the defaults wherever it can."""

import shutil
from pathlib import Path
from typing import Any

import pytest
from psycopg import sql

from tests.cluster.plain import PlainCluster, own
from tests.cluster.upgrades import DIGEST, UpgradeSite
from tests.suites.postgresql import reachable

pytestmark = pytest.mark.postgresql(14)


class OddSite(UpgradeSite):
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

    def wait_healthy(self) -> str:
        self.wait_for("/replica", "b", "c")
        self.wait_sql("c", "SELECT sender_port FROM pg_stat_wal_receiver", [(self.ports["b"],)])
        self.wait_json("a", "/pgregent/status", "candidates", ["b", "c"])
        return "a"


def test_links_settings_cascades_and_subscribers_are_kept(
    bin_dir: Path, plain: PlainCluster
) -> None:
    with OddSite(bin_dir, synchronous_mode=False) as site:
        site.start("a").wait_for("/primary")
        site.sql("a", "CREATE TABLE sent (i int); CREATE PUBLICATION p FOR TABLE sent")
        with plain.servers[0].connect() as subscriber:
            subscriber.execute("CREATE TABLE sent (i int)")
            source = sql.quote(site.dsn)
            subscriber.execute(f"CREATE SUBSCRIPTION s CONNECTION {source} PUBLICATION p".encode())

            def receives(number: int, through: str) -> None:
                site.sql(through, f"INSERT INTO sent VALUES ({number})")
                query, rows = "SELECT i FROM sent ORDER BY 1", [(i,) for i in range(number + 1)]
                site.until("the rows", lambda: subscriber.execute(query).fetchall() == rows)

            receives(0, "a")
            digest = site.fill("b", "c")
            site.stop("b")
            wal = site.base / "b" / "data" / "pg_wal"
            wal.symlink_to(shutil.move(wal, site.base / "b" / "wal"))
            site.start("b")
            site.wait_sql("b", "SELECT 1 FROM pg_replication_slots WHERE slot_name = 's'", [(1,)])
            site.wait_sql("c", "SELECT 1 FROM pg_replication_slots WHERE slot_name = 's'", [(1,)])
            site.wait_for("/replica", "b", "c")

            upgrade = ("upgrade", "--to", str(reachable(17)), "--force")
            site.sql("a", r'CREATE DATABASE U&"caf\00e9"')
            assert "is not in UTF-8: rename it" in site.cli(*upgrade).message
            site.sql("a", r'ALTER DATABASE U&"caf\00e9" RENAME TO cafe')

            done = site.cli(*upgrade, timeout=200)

            assert done.code == 0 and "cloned" not in done.out, done.message + site.tail()
            receives(1, "a")
            assert site.cli("switchover", "--candidate", "b", "--force").code == 0
            receives(2, "b")

        assert site.cli("upgrade", "--finish", "--force").code == 0
        shown = "SELECT current_setting('wal_segment_size'), current_setting('server_encoding')"
        for name in site.names:
            site.wait_sql(name, DIGEST, digest)
            assert site.sql(name, shown) == [("4MB", "LATIN1")]
            data = site.base / name / "data"
            assert data.is_symlink() and (data / "global" / "pg_control").stat().st_mode & 0o040
            assert not list(data.parent.glob("*.upgrade*")) + list(data.parent.glob("*.aside*"))
        assert [wal.resolve()] == list((site.base / "b" / "wal").iterdir())
