"""Tests real members whose operator moves their files to another disk, rightly or wrongly."""

import shutil
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest

from pgregent.core.types.problem_kinds import STALE_TABLESPACE, STORAGE_SUSPECT
from pgregent.member.server.storage.inspection import STATE_FILE
from tests.failover.missing_disks_helpers import (
    add_rows,
    assert_waits,
    start_with_tablespace,
    wait_recorded,
    wait_rows,
)
from tests.rigs.cluster.disks import DiskCluster
from tests.rigs.hosts.page import recipe
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("namespaces")


@contextmanager
def _with_tablespace(bin_dir: Path) -> Generator[DiskCluster]:
    with DiskCluster(bin_dir) as cluster:
        start_with_tablespace(cluster)
        wait_recorded(cluster, has_data=True)
        yield cluster


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[DiskCluster]:
    with _with_tablespace(bin_dir) as found:
        yield found


@pytest.fixture(scope="class")
def shared(bin_dir: Path) -> Iterator[DiskCluster]:
    with _with_tablespace(bin_dir) as found:
        yield found


def tablespace_link(cluster: DiskCluster, name: str) -> Path:
    (link,) = (cluster.base / name / "data/pg_tblspc").iterdir()
    return link


def reclone(cluster: DiskCluster, name: str) -> None:
    done = cluster.cli("reinit", name, "--force", "--wait")
    assert done.code == 0, done.message
    cluster.wait_healthy()


def follow(cluster: DiskCluster, name: str, commands: str, large: Path) -> None:
    """Run the manual's commands on a member's host, with the paths of this cluster."""
    stop, *script, start = commands.splitlines()
    assert (stop, start) == ("systemctl stop pgregent", "systemctl start pgregent")
    text = "\n".join(script)
    for theirs, ours in (
        ("16384", tablespace_link(cluster, name).name),
        ("pgregent", name),
        ("main", "data"),
        ("/var/lib/postgresql", cluster.base),
        ("/mnt/large", large),
    ):
        text = text.replace(theirs, str(ours))
    cluster.stop(name)
    cluster.run_on(name, "sh", "-c", text)
    cluster.start(name).wait_healthy()


def take_over(cluster: DiskCluster, name: str, rows: int) -> None:
    """Kill the primary a, and check that this member has all rows as its successor."""
    cluster.stop("c")
    cluster.wait_json("a", "/pgregent/status", "candidates", [name])
    cluster.kill("a")
    cluster.wait_passing("/primary", name)
    cluster.start("a", "c").wait_healthy()
    add_rows(cluster, name)
    wait_rows(cluster, rows + 1000, *cluster.names)


def test_the_manual_moves_everything_before_and_after_a_reclone(cluster: DiskCluster) -> None:
    moves = (
        recipe("disks.md", "Move a tablespace"),
        recipe("disks.md", "Move pg_wal"),
        recipe("disks.md", "Move the data directory"),
    )
    host, rows = cluster.base / "b", 1000
    for disk in ("large", "larger"):
        large = cluster.directory(disk)
        data = (host / "data/PG_VERSION").stat().st_mtime_ns
        for commands in moves:
            follow(cluster, "b", commands, large)
            add_rows(cluster, "a")
            wait_rows(cluster, rows := rows + 1000, "b")
        assert (host / "data/PG_VERSION").stat().st_mtime_ns == data, "b was cloned"
        for path in (host / "data", host / "data/pg_wal", tablespace_link(cluster, "b")):
            assert path.resolve().is_relative_to(large)
        cluster.run_on("b", "rm", "-r", host / "pg_wal.old", cluster.base / "b.old")
        if disk == "large":
            reclone(cluster, "b")
    take_over(cluster, "b", rows)


def test_a_whole_location_that_is_moved_after_a_reclone_loses_no_rows(cluster: DiskCluster) -> None:
    reclone(cluster, "b")
    add_rows(cluster, "a")
    cluster.stop("b")
    link, large = tablespace_link(cluster, "b"), cluster.directory("large")
    live = large / link.readlink().name
    cluster.run_on("b", "cp", "-a", f"{cluster.volume}/.", large)
    cluster.run_on("b", "ln", "-sfn", large, link)
    cluster.start("b")
    assert_waits(cluster, "b", live)
    assert cluster.cli("disks", "--trust", "b", "--force").code != 0
    cluster.run_on("b", "ln", "-sfn", live, link)
    cluster.wait_healthy()
    take_over(cluster, "b", 2000)


def test_a_lost_marker_needs_no_clone(cluster: DiskCluster) -> None:
    cluster.stop("b")
    (marker,) = cluster.disk("b").glob("pgsql_tmp*[0-9a-f]")
    marker.unlink()
    cluster.start("b")
    assert_waits(cluster, "b", Path(marker.name))
    add_rows(cluster, "a")
    _, *words = recipe("disks.md", "A marker is lost").replace("db2", "b").split()
    assert cluster.cli_of("a", *words, typed="n\n").code != 0 and not marker.exists()
    assert cluster.cli(*words, "--accept-loss", "--force").code != 0 and not marker.exists()
    done = cluster.cli(*words, "--force")
    assert done.code == 0, done.message
    cluster.wait_healthy()
    take_over(cluster, "b", 2000)
    assert not cluster.was_cloned("b")


class TestWarnings:
    """The tests share a cluster, and each changes only its own standby."""

    def test_a_logged_statement_causes_only_a_warning(self, shared: DiskCluster) -> None:
        """Without the markers and their records, the files are those of an earlier release."""
        (directory,) = shared.disk("b").glob("PG_*")
        path = f"pg_tblspc/{tablespace_link(shared, 'b').name}/{directory.name}"
        with pytest.raises(psycopg.errors.InvalidTextRepresentation):
            shared.sql("b", f"SELECT '{path}'::int")
        shared.stop("b")
        host = shared.base / "b"
        for file in (*shared.disk("b").glob("pgsql_tmp*"), *host.glob("data/global/pgsql_tmp*")):
            file.unlink()
        (host / "data.pgregent" / STATE_FILE).unlink()
        shared.start("b").wait_healthy()
        shared.wait_problem("b", STORAGE_SUSPECT)
        listed = shared.cli("disks")
        assert listed.code == 0 and str(shared.volume) in listed.out
        assert shared.cli("disks", "--trust", "b", "--force").code == 0
        until("the warning ends", lambda: STORAGE_SUSPECT not in shared.problems("b"))
        assert not shared.was_cloned("b")

    def test_the_old_data_directory_starts_and_its_tablespace_is_not_forgotten(
        self, shared: DiskCluster
    ) -> None:
        reclone(shared, "c")
        shared.stop("c")
        data = shared.base / "c/data"
        (aside,) = data.parent.glob("data.aside-*")
        orphan = shared.disk("c") / tablespace_link(shared, "c").readlink().name
        shutil.rmtree(data)
        aside.rename(data)
        shared.start("c")
        wait_rows(shared, 1000, "c")
        assert not shared.was_cloned("c")
        shared.wait_problem("c", STALE_TABLESPACE)
        assert orphan.name in shared.cli("disks").out
        shutil.rmtree(orphan)
        until("the warning ends", lambda: STALE_TABLESPACE not in shared.problems("c"))


def test_a_clone_does_not_replay_the_creation_of_its_tablespace(bin_dir: Path) -> None:
    """A standby's base backup begins at its last restartpoint. Replaying CREATE TABLESPACE would
    link the tablespace to another directory than the one that has the clone's marker."""
    with DiskCluster(bin_dir) as cluster:
        cluster.set_tags("c", clonefrom=True)
        start_with_tablespace(cluster)
        cluster.sql("c", "CHECKPOINT")
        later = cluster.volume / "later"
        for name in cluster.names:
            cluster.directory(f"disk-{name}", later.name)
        cluster.sql("a", f"CREATE TABLESPACE later LOCATION '{later}'")
        cluster.sql("a", "CREATE TABLE recent TABLESPACE later AS SELECT 1")
        cluster.wait_sql("c", "SELECT count(*) FROM recent", [(1,)])
        reclone(cluster, "b")
        links = (cluster.base / "b/data/pg_tblspc").iterdir()
        assert {link.readlink().parent for link in links} == {cluster.volume, later}
        assert "BACKUP FROM: primary" in (cluster.base / "b/data/backup_label.old").read_text()

        cluster.sql("c", "CHECKPOINT")
        reclone(cluster, "b")
        assert "BACKUP FROM: standby" in (cluster.base / "b/data/backup_label.old").read_text()
        take_over(cluster, "b", 1000)
