"""Tests real members between the start of a major upgrade and `--finish`, while both versions share
the files of the tables. The members have a tablespace, and keep their WAL on another disk."""

import hashlib
import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from pgregent.common.adapters.faults import frozen
from tests.rigs.cluster.configured import HOST, PASSWORD
from tests.rigs.cluster.plain import own
from tests.rigs.cluster.upgrades import UpgradeCluster
from tests.rigs.suites.postgresql import reachable
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(14), pytest.mark.needs("namespaces")]

OLD, NEW = 14, 17
_BIND = 'mount --bind "$1" "$2" && shift 2 && exec "$@"'
_ROWS = "SELECT count(*), sum(i) FROM spaced"


class TablespaceCluster(UpgradeCluster):
    """Each member sees its own directory `space` at the tablespace's location."""

    rows = 0

    def _mounts(self, name: str) -> Sequence[str]:
        for folder in (self.base / "space", self.base / name / "space"):
            folder.mkdir(mode=0o700, exist_ok=True)
            own(folder)
        paths = (str(self.base / name / "space"), str(self.base / "space"))
        return ["unshare", "-m", "sh", "-c", _BIND, "sh", *paths]

    def insert(self, primary: str) -> None:
        """Add rows of which no later WAL has an image."""
        self.sql(primary, f"INSERT INTO spaced SELECT {self.rows} + generate_series(1, 10000)")
        for statement in ("VACUUM spaced", "CHECKPOINT", "CHECKPOINT"):
            self.sql(primary, statement)
        self.rows += 10000

    def check(self, version: int, *names: str) -> None:
        """These members have all rows, and pg_amcheck finds no damage."""
        for name in names:
            self.wait_sql(name, _ROWS, [(self.rows, self.rows * (self.rows + 1) // 2)])
            self.wait_sql(name, "SELECT left(version(), 13)", [(f"PostgreSQL {version}",)])
            server = ("-h", HOST, "-p", str(self.ports[name]), "-U", "postgres", "-d", "postgres")
            program = reachable(version) / "pg_amcheck"
            checks = ("--table=spaced", "--heapallindexed")
            subprocess.run([program, *server, *checks], env={"PGPASSWORD": PASSWORD}, check=True)

    def run(self, *command: str) -> str:
        done = self.cli(*command, "--force", timeout=200)
        assert done.code == 0, done.message + self.tail()
        return done.out

    def crash_with_unsent_wal(self, primary: str, standby: str) -> None:
        """The standby takes over, and the primary comes back."""
        self.wait_json(primary, "/pgregent/status", "candidates", [standby])
        self.wait_sql(primary, "SELECT sync_state FROM pg_stat_replication", [("quorum",)])
        with frozen([pid for (pid,) in self.sql(primary, "SELECT pid FROM pg_stat_replication")]):
            self.sql(primary, "SET synchronous_commit = local; INSERT INTO spaced VALUES (0)")
            self.kill(primary)
        self.wait_passing("/primary", standby)
        self.start(primary)
        self.check(NEW, primary)

    def files(self, name: str) -> dict[Path, str]:
        """The digest of each file of a member's cluster."""
        folders = (self.base / name / folder for folder in ("data", "space", "wal"))
        paths = (path for folder in folders for path in folder.rglob("*") if path.is_file())
        return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in paths}

    def asides(self, name: str) -> list[int]:
        """The versions of the data directories that a member has set aside."""
        found = sorted((self.base / name).glob("data.aside-*/PG_VERSION"))
        return [int(path.read_text()) for path in found]

    def upgrade_keeping_c(self) -> None:
        self.run("upgrade", "--to", str(reachable(NEW)), "--keep", "c")
        self.wait_json("c", "/pgregent/status", "state", "stopped")


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[TablespaceCluster]:
    with TablespaceCluster(bin_dir) as cluster:
        cluster.start("a").wait_passing("/primary")
        cluster.start("b", "c").wait_healthy()
        for name in ("b", "c"):
            cluster.stop(name)
            wal = cluster.base / name / "data" / "pg_wal"
            wal.symlink_to(shutil.move(wal, cluster.base / name / "wal"))
            cluster.start(name)
        cluster.wait_healthy()
        cluster.run("switchover", "--candidate", "b")
        cluster.wait_healthy()
        cluster.sql("b", f"CREATE TABLESPACE space LOCATION '{cluster.base}/space'")
        cluster.sql("b", "CREATE EXTENSION amcheck")
        cluster.sql("b", "CREATE TABLE spaced (i int) TABLESPACE space")
        cluster.sql("b", "CREATE INDEX ON spaced (i) TABLESPACE space")
        cluster.insert("b")
        yield cluster


def test_rows_survive_abort_rewinds_clones_rollback_and_finish(cluster: TablespaceCluster) -> None:
    with frozen([cluster.process(name, "checkpointer") for name in ("a", "c")]):
        cluster.begin_upgrade(reachable(NEW))
        linked = cluster.base / "b" / "data" / "global" / "pg_control.old"
        until("pg_upgrade links the files", linked.exists)
        assert cluster.cli("upgrade", "--abort").code == 0
    until("the files are removed", lambda: not cluster.leftovers())
    cluster.check(OLD, *cluster.names)
    assert not list(cluster.base.glob(f"*/space/PG_{NEW}_*")) + list(cluster.base.glob("*/wal.*"))
    assert cluster.wait_healthy() == "b"

    cluster.upgrade_keeping_c()
    kept, before = cluster.files("c"), cluster.rows
    # A clone has no links. Its rewind would copy the old version's files, and b's overwrite them.
    cluster.run("reinit", cluster.scope, "a", "--wait")
    cluster.wait_json("b", "/pgregent/status", "candidates", ["a"])
    cluster.run("switchover", "--candidate", "a")
    cluster.crash_with_unsent_wal("a", "b")
    cluster.insert("b")
    cluster.crash_with_unsent_wal("b", "a")
    assert (cluster.asides("a"), cluster.asides("b")) == ([NEW], []), "both were rewound"
    assert cluster.cli("reinit", cluster.scope, "c", "--force").code == 2
    assert cluster.sql("a", "SELECT slot_name FROM pg_replication_slots") == [("b",)]
    assert cluster.files("c") == kept

    assert cluster.cli("upgrade", "--rollback").code == 1, "nobody has confirmed it"
    cluster.check(NEW, "a", "b")
    cluster.run("upgrade", "--rollback")
    cluster.rows = before
    assert cluster.wait_healthy() == "c"
    cluster.insert("c")
    cluster.check(OLD, *cluster.names)
    assert cluster.asides("a")[-1:] == cluster.asides("b") == [NEW]
    assert list((cluster.base / "b").glob("data.aside-*.lost-commits"))
    until("the files are removed", lambda: not cluster.leftovers())

    cluster.run("switchover", "--candidate", "b")
    cluster.wait_healthy()
    cluster.upgrade_keeping_c()
    cluster.insert("b")
    cluster.run("upgrade", "--finish")
    cluster.wait_healthy()
    cluster.check(NEW, *cluster.names)
    assert cluster.leftovers() == [] and cluster.asides("c") == [OLD]
    assert not [path for name in "ab" for path in (cluster.base / name).rglob(f"*PG_{OLD}_*")]
    assert cluster.cli("upgrade", "--rollback", "--force").code == 2


@pytest.mark.needs("micromamba")
def test_links_that_another_upgrade_has_left_prevent_a_rewind() -> None:
    with TablespaceCluster(reachable(NEW)) as cluster:
        cluster.start("a").wait_passing("/primary")
        cluster.start("b").wait_passing("/replica", "b")
        cluster.sql("a", f"CREATE TABLESPACE space LOCATION '{cluster.base}/space'")
        cluster.sql("a", "CREATE EXTENSION amcheck; CREATE TABLE spaced (i int) TABLESPACE space")
        cluster.insert("a")
        file = cluster.sql("a", "SELECT pg_relation_filepath('spaced')")[0][0].split("/", 2)[2]
        for name in "ab":
            (cluster.base / name / "space" / "PG_13_1").mkdir()
        os.link(cluster.base / "a" / "space" / file, cluster.base / "a" / "space" / "PG_13_1" / "1")
        (cluster.base / "b" / "space" / "PG_13_1" / "1").touch()

        cluster.crash_with_unsent_wal("a", "b")

        assert cluster.asides("a") == [NEW]
