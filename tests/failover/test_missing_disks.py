"""Tests real members that lack the disk of a tablespace, of pg_wal or of the data directory."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.core.types.problem_kinds import (
    STORAGE_INCOMPLETE,
    STORAGE_MISSING,
    STORAGE_SUSPECT,
    TABLESPACE_STALLED,
)
from pgregent.member.server.storage.markers import LIST_FILE
from tests.failover.missing_disks_helpers import (
    add_rows,
    assert_waits,
    start_with_tablespace,
    wait_recorded,
    wait_rows,
)
from tests.rigs import releases
from tests.rigs.cluster.disks import DiskCluster
from tests.rigs.cluster.processes import alive
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("namespaces")

WITHOUT_CHECK = "dff01be7"
"""The last release that starts PostgreSQL without its disks."""


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[DiskCluster]:
    with DiskCluster(bin_dir) as cluster:
        yield cluster


def copy(source: Path, target: Path) -> Path:
    subprocess.run(["cp", "-a", source, target], check=True)
    return target


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
def test_a_standby_waits_for_its_disk_and_takes_over_with_all_rows(cluster: DiskCluster) -> None:
    start_with_tablespace(cluster)
    cluster.stop("b")
    cluster.unmount("b")
    cluster.start("b")
    assert_waits(cluster, "b", cluster.volume)
    add_rows(cluster, "a")
    assert str(cluster.volume) in cluster.cli("why").out
    cluster.mount("b")
    cluster.wait_healthy()
    assert not any(cluster.mount_point("b").iterdir()) and not cluster.was_cloned("b")
    assert cluster.cli("disks").code == 0

    # The old primary is rewound, and must recognize its disk afterwards.
    cluster.stop("c")
    cluster.wait_json("a", "/pgregent/status", "candidates", ["b"])
    cluster.kill("a")
    cluster.wait_passing("/primary", "b")
    cluster.start("a", "c").wait_healthy()
    wait_rows(cluster, 2000, *cluster.names)
    assert not any(map(cluster.was_cloned, cluster.names))

    cluster.sql("b", "DROP TABLE orders")
    cluster.sql("b", "DROP TABLESPACE big")
    for name in cluster.names:
        until(f"{name} has left nothing", lambda name=name: not any(cluster.disk(name).iterdir()))
    assert cluster.cli("disks").code == 0


def test_another_disk_is_not_taken_for_the_members_own(cluster: DiskCluster) -> None:
    start_with_tablespace(cluster)
    wait_recorded(cluster, has_data=True)
    snapshot = copy(cluster.disk("b"), cluster.base / "snapshot")
    add_rows(cluster, "a")
    wait_rows(cluster, 2000, "b")
    cluster.stop("b")
    for disk in (snapshot, copy(cluster.disk("c"), cluster.base / "of-c")):
        cluster.mount("b", disk)
        cluster.start("b")
        assert_waits(cluster, "b", cluster.volume)
        cluster.stop("b")
        cluster.unmount("b")
    (link,) = (cluster.base / "b/data/pg_tblspc").iterdir()
    link.unlink()
    link.symlink_to(snapshot)
    cluster.start("b")
    assert_waits(cluster, "b", snapshot)
    link.unlink()
    link.symlink_to(copy(cluster.disk("b"), cluster.base / "larger-disk"))
    cluster.wait_healthy()
    wait_rows(cluster, 2000, "b")
    assert not cluster.was_cloned("b")


def test_a_disk_that_vanishes_under_a_running_server(cluster: DiskCluster) -> None:
    start_with_tablespace(cluster)
    cluster.unmount("b")
    add_rows(cluster, "a")
    assert_waits(cluster, "b", cluster.volume)
    cluster.mount("b")
    until("b is cloned", lambda: cluster.was_cloned("b"))
    cluster.wait_healthy()
    wait_rows(cluster, 2000, "b")

    cluster.unmount("a")
    assert_waits(cluster, "a", cluster.volume)
    add_rows(cluster, cluster.wait_passing("/primary"))
    cluster.mount("a")
    wait_rows(cluster, 3000, *cluster.names)


def test_a_lost_disk_needs_one_command(cluster: DiskCluster) -> None:
    start_with_tablespace(cluster)
    cluster.sql("a", "CREATE TABLE elsewhere AS SELECT 1")
    cluster.stop("c")
    cluster.mount("c", cluster.directory("new-disk-of-c"))
    cluster.start("c")
    assert_waits(cluster, "c", cluster.volume)
    assert cluster.cli("reinit", "c", "--force", "--wait").code == 0
    wait_rows(cluster, 1000, "c")

    # The command has to find a primary that is not the first member.
    cluster.wait_healthy()
    assert cluster.cli("switchover", "--candidate", "b", "--force").code == 0
    assert cluster.wait_healthy() == "b"
    cluster.stop("a")  # It must not take over while the others stop.
    cluster.set_tags("a", nofailover=True)
    cluster.stop("b", "c")
    for name in cluster.names:
        cluster.mount(name, cluster.directory(f"empty-{name}"))
    cluster.start()
    for name in cluster.names:
        assert_waits(cluster, name, cluster.volume)
    done = cluster.cli("disks", "--accept-loss", "--force", timeout=200)
    assert done.code == 0, done.message + cluster.tail()
    until("all storage is sound", lambda: cluster.cli("disks").code == 0, every=1.0)
    primary = cluster.wait_healthy()
    assert primary != "a"
    assert f"{primary}: runs as the primary" in done.out
    cluster.sql(primary, "TRUNCATE orders")
    add_rows(cluster, primary)
    wait_rows(cluster, 1000, *cluster.names)
    assert cluster.sql(primary, "TABLE elsewhere") == [(1,)]


@pytest.mark.needs("git")
@pytest.mark.parametrize(("setting", "boots"), [("ALTER ROLE postgres", 2), ("ALTER SYSTEM", 1)])
def test_a_tablespace_for_temporary_files_may_be_wiped(
    cluster: DiskCluster, setting: str, boots: int
) -> None:
    """Also at the first start after an upgrade, and on a member that was cloned. One boot shows
    that a setting is found."""
    old = releases.source_of(WITHOUT_CHECK)
    cluster.start("a", release=old).wait_passing("/primary")
    cluster.sql("a", f"CREATE TABLESPACE scratch LOCATION '{cluster.volume}'")
    cluster.sql("a", f"{setting} SET temp_tablespaces = scratch")
    cluster.start("b", "c", release=old).wait_healthy()
    for boot in range(boots):
        cluster.stop(*cluster.names)
        for name in cluster.names:
            cluster.mount(name, cluster.directory(f"wiped-{boot}-{name}"))
        cluster.start().wait_healthy()
        assert cluster.cli("switchover", "--force").code == 0
        cluster.sql(cluster.wait_healthy(), "CREATE TEMP TABLE t TABLESPACE scratch AS SELECT 1")
    assert not any(map(cluster.was_cloned, cluster.names))


@pytest.mark.needs("git")
def test_a_standby_that_ran_without_its_disk_under_an_earlier_release(cluster: DiskCluster) -> None:
    old = releases.source_of(WITHOUT_CHECK)
    start_with_tablespace(cluster, old)
    cluster.stop("b")
    cluster.unmount("b")
    cluster.start("b", release=old).wait_healthy()
    add_rows(cluster, "a")
    wait_rows(cluster, 2000, "b")
    cluster.stop("b", "c")
    cluster.stop("a")
    cluster.mount("b")
    cluster.start("a").start("b", "c").wait_healthy()
    cluster.wait_problem("b", STORAGE_SUSPECT)
    assert not any(map(cluster.was_cloned, cluster.names))
    assert cluster.cli("reinit", "b", "--force", "--wait").code == 0
    wait_rows(cluster, 2000, *cluster.names)
    cluster.stop("b")
    cluster.start("b").wait_healthy()
    assert not any(STORAGE_SUSPECT in cluster.problems(name) for name in cluster.names)


def start_with_link(cluster: DiskCluster, part: str) -> Path:
    """Start the member a alone, with this directory on its second disk. Return the link."""
    cluster.start("a").wait_passing("/primary")
    cluster.stop("a")
    link = cluster.base / "a" / part
    copy(link, cluster.disk("a") / link.name)
    shutil.rmtree(link)
    link.symlink_to(cluster.volume / link.name)
    cluster.directory("root-a", link.name)
    cluster.start("a").wait_passing("/primary")
    return link


def test_a_copy_of_pg_wal_from_after_the_last_checkpoint_is_refused(cluster: DiskCluster) -> None:
    """PostgreSQL would recover from it without an error, and no other member has the rows."""
    start_with_link(cluster, "data/pg_wal")
    cluster.sql("a", "CREATE TABLE orders (i int)")
    snapshot = copy(cluster.disk("a"), cluster.base / "snapshot")
    record = cluster.base / "a/data" / LIST_FILE
    for _ in range(2):  # The snapshot may already have the marker of the first new record.
        before = record.read_text()
        cluster.sql("a", "INSERT INTO orders SELECT generate_series(1, 1000)")
        until("the new WAL is recorded", lambda before=before: record.read_text() != before)
    cluster.kill("a")
    cluster.mount("a", snapshot)
    cluster.start("a")
    assert_waits(cluster, "a", cluster.volume)
    cluster.mount("a")
    wait_rows(cluster, 2000, "a")


def test_a_primary_is_stopped_when_its_pg_wal_vanishes(cluster: DiskCluster) -> None:
    """New sessions would write their commits to a second, incomplete file in the mount point."""
    start_with_link(cluster, "data/pg_wal")
    cluster.sql("a", "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS i")
    cluster.unmount("a")
    assert_waits(cluster, "a", cluster.volume)
    cluster.mount("a")
    cluster.wait_problem("a", STORAGE_INCOMPLETE)
    done = cluster.cli("disks", "--accept-loss", "--force")
    assert done.code == 0, done.message
    wait_rows(cluster, 1000, "a")


@pytest.mark.parametrize("part", ["data/pg_wal", "data"])
def test_a_primary_that_boots_without_a_linked_directory(cluster: DiskCluster, part: str) -> None:
    """The primary has committed alone, so the cluster has to wait for its disk."""
    link = start_with_link(cluster, part)
    cluster.start("b")
    cluster.sql("a", "CREATE TABLE orders (i int)")
    wait_rows(cluster, 0, "b")
    cluster.stop("b")
    add_rows(cluster, "a")
    cluster.stop("a")
    cluster.unmount("a")
    if part == "data":
        cluster.unmount("a")  # The mount point itself is a bind mount in this rig.
    cluster.start("a", "b")
    assert_waits(cluster, "a", link if part == "data" else cluster.volume)
    cluster.mount("a")
    cluster.wait_passing("/primary", "a")
    wait_rows(cluster, 1000, "a", "b")
    assert not cluster.was_cloned("a")


def start_with_empty_tablespace(cluster: DiskCluster) -> None:
    cluster.start("a").wait_passing("/primary")
    cluster.start("b", "c").wait_healthy()
    cluster.sql("a", f"CREATE TABLESPACE big LOCATION '{cluster.volume}'")
    wait_recorded(cluster, has_data=False)


def test_ordinary_work_causes_no_outage(cluster: DiskCluster) -> None:
    start_with_empty_tablespace(cluster)
    cluster.sql("a", "CREATE DATABASE old TABLESPACE big")
    wait_recorded(cluster, has_data=True)
    for name in cluster.names:
        (marker,) = cluster.disk(name).glob("pgsql_tmp*[0-9a-f]")
        marker.unlink()
        until(f"{name} marks its disk again", marker.exists)
    cluster.sql("a", "DROP DATABASE old")
    cluster.stop(*cluster.names)
    cluster.start().wait_healthy()
    assert not any(map(cluster.was_cloned, cluster.names))


def test_a_late_mount_hides_the_first_table_of_a_tablespace(cluster: DiskCluster) -> None:
    start_with_empty_tablespace(cluster)
    cluster.stop("b")
    cluster.unmount("b")
    cluster.sql("a", "CREATE TABLE orders (i int) TABLESPACE big")
    add_rows(cluster, "a")
    cluster.start("b")
    tables = cluster.mount_point("b").glob
    until("b replays into the mount point", lambda: any(tables("PG_*/*/[0-9]*")), every=0.01)
    cluster.mount("b")
    assert_waits(cluster, "b", cluster.volume)
    assert cluster.cli("reinit", "b", "--force", "--wait").code == 0
    wait_rows(cluster, 1000, "b")


def test_a_late_mount_hides_a_clone_and_its_state(cluster: DiskCluster) -> None:
    """Without an entry in fstab, the member takes itself for a new one."""

    def start_b() -> None:
        cluster.postgresql = {"data_dir": str(cluster.volume / "data")}
        cluster.start("b")
        cluster.postgresql = {}

    cluster.start("a").wait_passing("/primary")
    start_b()
    cluster.start("c").wait_healthy()
    cluster.sql("a", "CREATE TABLE orders (i int)")
    cluster.stop("b")
    cluster.unmount("b")
    start_b()
    add_rows(cluster, "a")
    wait_rows(cluster, 1000, "b")
    hidden = int((cluster.mount_point("b") / "data/postmaster.pid").read_text().split()[0])
    cluster.mount("b")
    cluster.wait_ended("b")
    assert not alive(hidden)
    start_b()
    add_rows(cluster, "a")
    wait_rows(cluster, 2000, "b")
    cluster.stop("b")


def test_a_new_member_waits_for_a_disk_that_fstab_lists(cluster: DiskCluster) -> None:
    cluster.start("a").wait_passing("/primary")
    cluster.unmount("b")
    cluster.unmount("b")  # The mount point itself is a bind mount in this rig.
    cluster.list_in_fstab("b")
    cluster.postgresql = {"data_dir": str(cluster.volume / "data")}
    cluster.start("b")
    cluster.wait_problem("b", STORAGE_MISSING)
    cluster.mount("b")
    cluster.restart_agent("b")
    cluster.wait_passing("/replica", "b")
    assert not (cluster.volume / "data").exists()
    cluster.stop("b")


def test_a_standby_with_a_read_only_tablespace_is_not_preferred(cluster: DiskCluster) -> None:
    start_with_empty_tablespace(cluster)
    cluster.make_read_only("b")
    cluster.wait_problem("b", TABLESPACE_STALLED)
    cluster.wait_json("a", "/pgregent/status", "candidates", ["c"])
    cluster.kill("a")
    cluster.wait_passing("/primary", "c")
