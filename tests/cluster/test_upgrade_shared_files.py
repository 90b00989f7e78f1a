"""What members do between the start of an upgrade and its finish, with a tablespace and with WAL on
another disk. The old and the new version share the files of the tables."""

import hashlib
import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pytest

from pgregent.adapters.faults import frozen
from tests.cluster.plain import own
from tests.cluster.site import HOST, PASSWORD
from tests.cluster.upgrades import UpgradeSite
from tests.suites.postgresql import reachable

pytestmark = [pytest.mark.postgresql(14), pytest.mark.needs("namespaces")]

OLD, NEW = 14, 17
_BIND = 'mount --bind "$1" "$2" && shift 2 && exec "$@"'
_ROWS = "SELECT count(*), sum(i) FROM spaced"


class Hosts(UpgradeSite):
    """Each member sees its own directory `space` at the tablespace's location."""

    rows = 0

    def _launch(
        self, name: str, log_name: str, command: Sequence[str], variables: Mapping[str, str]
    ) -> None:
        for folder in (self.base / "space", self._write(name) / "space"):
            folder.mkdir(mode=0o700, exist_ok=True)
            own(folder)
        paths = (str(self.base / name / "space"), str(self.base / "space"))
        bound = ["unshare", "-m", "sh", "-c", _BIND, "sh", *paths, *command]
        super()._launch(name, log_name, bound, variables)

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
        self.wait_for("/primary", standby)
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
def hosts(bin_dir: Path) -> Iterator[Hosts]:
    with Hosts(bin_dir) as site:
        site.start("a").wait_for("/primary")
        site.start("b", "c").wait_healthy()
        for name in ("b", "c"):
            site.stop(name)
            wal = site.base / name / "data" / "pg_wal"
            wal.symlink_to(shutil.move(wal, site.base / name / "wal"))
            site.start(name)
        site.wait_healthy()
        site.run("switchover", "--candidate", "b")
        site.wait_healthy()
        site.sql("b", f"CREATE TABLESPACE space LOCATION '{site.base}/space'")
        site.sql("b", "CREATE EXTENSION amcheck")
        site.sql("b", "CREATE TABLE spaced (i int) TABLESPACE space")
        site.sql("b", "CREATE INDEX ON spaced (i) TABLESPACE space")
        site.insert("b")
        yield site


@pytest.mark.timeout(600)
def test_rows_survive_abort_rewinds_clones_rollback_and_finish(hosts: Hosts) -> None:
    with frozen([hosts.process(name, "checkpointer") for name in ("a", "c")]):
        hosts.begin_upgrade(reachable(NEW))
        linked = hosts.base / "b" / "data" / "global" / "pg_control.old"
        hosts.until("pg_upgrade links the files", linked.exists)
        assert hosts.cli("upgrade", "--abort").code == 0
    hosts.until("the files are removed", lambda: not hosts.leftovers())
    hosts.check(OLD, *hosts.names)
    assert not list(hosts.base.glob(f"*/space/PG_{NEW}_*")) + list(hosts.base.glob("*/wal.*"))
    assert hosts.wait_healthy() == "b"

    hosts.upgrade_keeping_c()
    kept, before = hosts.files("c"), hosts.rows
    # A clone has no links. Its rewind would copy the old version's files, and b's overwrite them.
    hosts.run("reinit", "site", "a", "--wait")
    hosts.wait_json("b", "/pgregent/status", "candidates", ["a"])
    hosts.run("switchover", "--candidate", "a")
    hosts.crash_with_unsent_wal("a", "b")
    hosts.insert("b")
    hosts.crash_with_unsent_wal("b", "a")
    assert (hosts.asides("a"), hosts.asides("b")) == ([NEW], []), "both were rewound"
    assert hosts.cli("reinit", "site", "c", "--force").code == 2
    assert hosts.sql("a", "SELECT slot_name FROM pg_replication_slots") == [("b",)]
    assert hosts.files("c") == kept

    assert hosts.cli("upgrade", "--rollback").code == 1, "nobody has confirmed it"
    hosts.check(NEW, "a", "b")
    hosts.run("upgrade", "--rollback")
    hosts.rows = before
    assert hosts.wait_healthy() == "c"
    hosts.insert("c")
    hosts.check(OLD, *hosts.names)
    assert hosts.asides("a")[-1:] == hosts.asides("b") == [NEW]
    hosts.until("the files are removed", lambda: not hosts.leftovers())

    hosts.run("switchover", "--candidate", "b")
    hosts.wait_healthy()
    hosts.upgrade_keeping_c()
    hosts.insert("b")
    hosts.run("upgrade", "--finish")
    hosts.wait_healthy()
    hosts.check(NEW, *hosts.names)
    assert hosts.leftovers() == [] and hosts.asides("c") == [OLD]
    assert not [path for name in "ab" for path in (hosts.base / name).rglob(f"*PG_{OLD}_*")]
    assert hosts.cli("upgrade", "--rollback", "--force").code == 2


@pytest.mark.needs("micromamba")
def test_links_that_another_upgrade_has_left_prevent_a_rewind() -> None:
    with Hosts(reachable(NEW)) as site:
        site.start("a").wait_for("/primary")
        site.start("b").wait_for("/replica", "b")
        site.sql("a", f"CREATE TABLESPACE space LOCATION '{site.base}/space'")
        site.sql("a", "CREATE EXTENSION amcheck; CREATE TABLE spaced (i int) TABLESPACE space")
        site.insert("a")
        file = site.sql("a", "SELECT pg_relation_filepath('spaced')")[0][0].split("/", 2)[2]
        for name in "ab":
            (site.base / name / "space" / "PG_13_1").mkdir()
        os.link(site.base / "a" / "space" / file, site.base / "a" / "space" / "PG_13_1" / "1")
        (site.base / "b" / "space" / "PG_13_1" / "1").touch()

        site.crash_with_unsent_wal("a", "b")

        assert site.asides("a") == [NEW]
