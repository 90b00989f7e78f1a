"""`pgregent restore` takes a real cluster to the major version of a backup, and back."""

import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.member.server.archive.wal_archive_helpers import write_program
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.cluster.servers import bin_dir_of, copy_programs
from tests.rigs.postgresql.pg import servers_of
from tests.rigs.waiting import until

LONG_S = 300.0
STATE = "SELECT current_setting('server_version_num')::int / 10000, sum(i)::int FROM t"


class Pair(ConfiguredCluster):
    """`pinned` are the members whose files have postgresql.bin_dir."""

    def __init__(self, bin_dir: Path, **parameters: str) -> None:
        shared = {"shared_buffers": "16MB", **parameters}
        super().__init__(bin_dir, ("a", "b"), {"postgresql": {"parameters": shared}})
        self.pinned = set(self.names)

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        document = super()._document(name, place)
        if name not in self.pinned:
            del document["postgresql"]["bin_dir"]
        return document

    def run(self, *arguments: str, code: int = 0) -> str:
        ended = self.cli(*arguments, timeout=LONG_S)
        assert ended.code == code, ended.message
        return ended.message

    def write(self, statement: str) -> None:
        self.sql(self.wait_healthy(), statement)

    def wait_state(self, major: int, total: int) -> None:
        self.wait_healthy()
        for name in self.names:
            self.wait_sql(name, STATE, [(major, total)])

    def cut_power(self) -> None:
        for name in self.names:
            self.kill(name)
        self.start()

    def state_of_copy(self, *options: str) -> list[tuple[Any, ...]]:
        """Make a copy, read it, and stop it with the command that was printed."""
        copy = self.base / "copy"
        said = self.run("restore", "--copy", str(copy), *options)
        try:
            return execute(f"host={copy} port=5432 user=postgres", STATE)
        finally:
            (removal,) = (line for line in said.splitlines() if "pg_ctl" in line)
            subprocess.run(removal, shell=True, check=True, cwd="/")


class WithPgbackrest(Pair):
    def _document(self, name: str, place: Path) -> dict[str, Any]:
        (place / "pgbackrest.conf").write_text(
            f"[global]\nrepo1-path={self.base}/repository\nrepo1-bundle=y\nrepo1-retention-full=9\n"
            f"compress-type=lz4\nstart-fast=y\nlock-path={place}/lock\nlog-level-file=off\n"
            f"[main]\npg1-user=postgres\npg1-path={place}/data\npg1-socket-path={place}\n"
            f"pg1-port={self.ports[name]}\n"
        )
        call = f"pgbackrest --config={place}/pgbackrest.conf --stanza=main"
        hosts = (f"host {what} all 127.0.0.1/32 scram-sha-256" for what in ("all", "replication"))
        self.postgresql = {
            "pg_hba": ["local all all trust", *hosts],
            "parameters": {
                "unix_socket_directories": str(place),
                "archive_mode": "on",
                "archive_command": f"{call} archive-push %p",
            },
        }
        return super()._document(name, place)


@pytest.mark.needs("pgbackrest")
@pytest.mark.postgresql(14)
def test_a_backup_from_before_an_upgrade_is_copied_and_restored(bin_dir: Path) -> None:
    # PostgreSQL 14 does not know this parameter.
    with WithPgbackrest(bin_dir, recovery_prefetch="off") as cluster:
        (cluster.base / "repository").mkdir()
        own(cluster.base / "repository")
        cluster.start().write("CREATE TABLE t AS SELECT 1 AS i")
        cluster.run("backup", "run")
        cluster.write("INSERT INTO t VALUES (2)")
        ((before,),) = cluster.sql("a", "SELECT clock_timestamp()::text")
        cluster.write("INSERT INTO t VALUES (4)")
        cluster.run("upgrade", "--to", str(bin_dir_of(15)), "--force")
        cluster.write("INSERT INTO t VALUES (8)")
        cluster.run("backup", "run")
        cluster.run("backup", "test")
        assert cluster.state_of_copy("--time", before) == [(14, 3)]

        cluster.run("restore", "--time", before, "--member", cluster.primary(), "--force")
        cluster.wait_state(14, 3)
        cluster.run("upgrade", "--finish", "--force")
        cluster.cut_power()
        cluster.write("INSERT INTO t VALUES (16)")
        cluster.wait_state(14, 19)
        cluster.run("backup", "run")
        cluster.run("backup", "test")
        # The standby's host is replaced, and the DCS still has the upgrade.
        (standby,) = cluster.standbys()
        cluster.stop(standby)
        for name in ("data", "data.pgregent"):
            shutil.rmtree(cluster.base / standby / name)
        cluster.start(standby).wait_state(14, 19)

        cluster.run("restore", "--undo", "--force")
        cluster.wait_state(15, 15)
        cluster.cut_power()
        cluster.wait_state(15, 15)
        assert cluster.sql("a", "SHOW recovery_prefetch") == [("off",)]


@pytest.mark.needs("pgbackrest")
@pytest.mark.postgresql(14)
def test_a_member_joins_without_the_version_that_a_restore_has_left(bin_dir: Path) -> None:
    with WithPgbackrest(bin_dir) as cluster:
        (cluster.base / "repository").mkdir()
        own(cluster.base / "repository")
        cluster.start().write("CREATE TABLE t AS SELECT 1 AS i")
        cluster.run("backup", "run")
        ((before,),) = cluster.sql("a", "SELECT clock_timestamp()::text")
        cluster.write("INSERT INTO t VALUES (2)")
        newer = copy_programs(bin_dir_of(15), cluster.base / "newer")
        cluster.run("upgrade", "--to", str(newer), "--force")
        cluster.run("restore", "--time", before, "--member", cluster.primary(), "--force")
        cluster.wait_state(14, 1)

        (standby,) = cluster.standbys()
        cluster.stop(standby)
        shutil.rmtree(newer)
        for name in ("data", "data.pgregent"):
            shutil.rmtree(cluster.base / standby / name)
        cluster.start(standby).wait_state(14, 1)


@pytest.mark.postgresql(15)
def test_a_new_cluster_takes_the_version_of_a_lost_one(bin_dir: Path) -> None:
    """Without postgresql.bin_dir, a new cluster gets Debian's 15, and can find the wheel's 18."""
    with servers_of(bin_dir) as place:
        archive, backup = place.root / "archive", place.root / "backup"
        archive.mkdir(mode=0o700)
        own(archive)
        push = f"{write_program(place)} wal-archive push --archive {archive} %p"
        with Pair(bin_dir_of(18), archive_mode="on", archive_command=push) as lost:
            lost.start("a").wait_passing("/primary", "a")
            lost.sql("a", "CREATE TABLE t AS SELECT 1 AS i")
            program = [*as_servers_user(), lost.bin_dir / "pg_basebackup", "-c", "fast", "-N"]
            subprocess.run([*program, "-d", lost.direct("a"), "-D", backup], check=True)
            lost.sql("a", "INSERT INTO t VALUES (2)")
            ((last,),) = lost.sql("a", "SELECT pg_walfile_name(pg_switch_wal())")
            until("the archive", lambda: list(archive.glob(f"*/{last}")))

        source = ("--backup", str(backup), "--archive", str(archive))
        restore = ("restore", *source, "--member", "a", "--original-is-gone", "--force")
        with Pair(bin_dir) as new:
            new.pinned = {"b"}
            new.start().write("CREATE TABLE t AS SELECT 100 AS i")
            assert "postgresql.bin_dir" in new.run(*restore, code=2)
            assert not list(new.base.glob("*/data.*restor*"))
            new.pinned = set()
            new.stop("b")
            new.start("b").wait_state(15, 100)

            new.run(*restore)
            new.wait_state(18, 3)
            new.cut_power()
            new.wait_state(18, 3)
            new.run("restore", "--undo", "--force")
            new.wait_state(15, 100)
