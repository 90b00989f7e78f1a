"""After a clean stop of a whole real cluster, the archive alone restores the last acknowledged
row."""

import signal
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest
from psycopg.conninfo import make_conninfo

from pgregent.common.adapters import faults
from pgregent.core.timing import RESTART_TIME
from pgregent.member.server.archive.saved_state import FILE
from tests.member.server.archive.archive_at_stop_helpers import write
from tests.operations.backups.restore.slow_archive import SlowArchive
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.nodes import execute
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.slow

NEWEST = "SELECT max(i) FROM rows"
ARCHIVER = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'archiver'"
BACKLOG = 3


class Archiving(ConfiguredCluster):
    """Has small segments, which are cheap to archive."""

    def __init__(self, bin_dir: Path, names: Sequence[str], **dynamic: Any) -> None:
        super().__init__(bin_dir, names, {"synchronous_mode": True, **dynamic})
        self.archive = SlowArchive(bin_dir, self.base / "archive")
        self.use({"archive_mode": "on", "archive_command": self.archive.command})

    def use(self, parameters: Mapping[str, str], **postgresql: object) -> None:
        self.postgresql = {"parameters": parameters, **postgresql}

    def write_file(self, name: str, **sections: object) -> None:
        bootstrap = {"dcs": self.dynamic, "initdb": [{"wal-segsize": "1"}]}
        super().write_file(name, bootstrap=bootstrap, **sections)

    def create(self) -> None:
        primary = self.start().wait_healthy()
        self.sql(primary, "CREATE TABLE rows (i serial)")
        self.archive.take_backup(make_conninfo(self.direct(primary), user="standby"))

    def resume(self) -> str:
        """Start what is stopped, and return the primary once it could hand over."""
        self.start_stopped()
        primary = self.wait_healthy()
        if len(self.names) > 1:
            until("a standby could take over", lambda: self.can_fail_over(primary))
        return primary

    def signal(self, number: signal.Signals, *names: str) -> None:
        for name in names:
            self._managers[name].send_signal(number)

    def exit_codes(self, *names: str) -> set[int]:
        return {self._managers[name].wait(LIMIT_S) for name in names or self.names}


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Archiving]:
    with Archiving(bin_dir, ("n1", "n2", "n3")) as found:
        found.create()
        yield found


def others(cluster: Archiving, *names: str) -> list[str]:
    return [name for name in cluster.names if name not in names]


def wait_for_successor(cluster: Archiving, primary: str) -> str:
    def chosen() -> str | None:
        name = cluster.status(others(cluster, primary)[0]).get("primary")
        return name if name != primary else None

    return until(f"{primary} hands over", chosen, every=0.01)


def interrupt_all(cluster: Archiving, primary: str) -> None:
    cluster.signal(signal.SIGINT, *cluster.names)


def terminate_all(cluster: Archiving, primary: str) -> None:
    cluster.signal(signal.SIGTERM, primary, *others(cluster, primary))


def stop_successor_when_chosen(cluster: Archiving, primary: str) -> None:
    cluster.signal(signal.SIGTERM, primary)
    wait_for_successor(cluster, primary)
    cluster.signal(signal.SIGTERM, *others(cluster, primary))


def stop_successor_when_promoted(cluster: Archiving, primary: str) -> None:
    cluster.signal(signal.SIGTERM, primary)
    successor = wait_for_successor(cluster, primary)
    until("the promotion", lambda: cluster.in_recovery(successor) is False, every=0.01)
    cluster.signal(signal.SIGTERM, *others(cluster, primary))


def stop_standbys_first(cluster: Archiving, primary: str) -> None:
    for name in (*others(cluster, primary), primary):
        cluster.stop(name)


@pytest.mark.parametrize(
    "stop",
    [
        interrupt_all,
        terminate_all,
        stop_successor_when_chosen,
        stop_successor_when_promoted,
        stop_standbys_first,
    ],
)
def test_a_slow_archive_gets_the_backlog(
    cluster: Archiving, stop: Callable[[Archiving, str], None]
) -> None:
    primary = cluster.resume()
    with cluster.archive.that("is-slow"):
        last = write(cluster, primary, BACKLOG)
        stop(cluster, primary)
        codes = cluster.exit_codes()
    assert cluster.archive.restored(NEWEST) == last
    assert codes == {0}


def test_a_switchover_interrupts_no_copy_and_the_hosts_take_turns(cluster: Archiving) -> None:
    primary = cluster.resume()
    cluster.archive.take_overlaps()
    with cluster.archive.that("is-slow"):
        write(cluster, primary, 2 * BACKLOG)
        assert cluster.cli("switchover", "--force", "--skip-warmup").code == 0
        successor = cluster.wait_healthy()
        last = write(cluster, successor)
        ((segment,),) = cluster.sql(successor, "SELECT pg_walfile_name(pg_switch_wal())")
        until("the archive catches up", (cluster.archive.wal / segment).exists, timeout=2 * LIMIT_S)
    cluster.stop(*others(cluster, successor), successor)
    assert cluster.archive.take_overlaps() == []
    assert cluster.archive.restored(NEWEST) == last


def test_each_primary_leaves_its_backlog_to_the_next(cluster: Archiving) -> None:
    """Only the last one finds the archive working, and it also needs the history files."""
    first = cluster.resume()
    with cluster.archive.that("fails"):
        write(cluster, first, 40)
        cluster.stop(first)
        second = cluster.wait_passing("/primary")
        until("a standby could take over", lambda: cluster.can_fail_over(second))
        write(cluster, second, BACKLOG)
        cluster.stop(second)
        third = cluster.wait_passing("/primary")
        last = write(cluster, third)
    cluster.stop(third)
    assert cluster.archive.restored(NEWEST) == last
    assert cluster.exit_codes() == {0}


@pytest.mark.postgresql(15, 18)
def test_the_successor_does_not_wait_for_an_archive_that_hangs(cluster: Archiving) -> None:
    primary = cluster.resume()
    with cluster.archive.that("hangs"):
        write(cluster, primary, 1)
        cluster.signal(signal.SIGTERM, primary)
        successor = wait_for_successor(cluster, primary)
        cluster.wait_passing("/primary", successor)
        last = write(cluster, successor)
        assert cluster.node(primary).agent, "the command must not be terminated in mid-file"
    cluster.stop(*others(cluster, primary))
    assert cluster.exit_codes() == {0}
    assert cluster.archive.restored(NEWEST) == last


def test_the_next_agent_ends_a_shutdown_that_waits_for_the_archiver(bin_dir: Path) -> None:
    with Archiving(bin_dir, ("n1", "n2"), postgresql={"pg_ctl_timeout": 10}) as pair:
        pair.create()
        primary = pair.resume()
        with pair.archive.that("hangs"):
            last = write(pair, primary, 1)
            pair.signal(signal.SIGTERM, primary)
            pair.wait_passing("/primary", wait_for_successor(pair, primary))
            pair.signal(signal.SIGKILL, primary)
            pair.restart_agent(primary)
            pair.wait_passing("/replica", primary, timeout=RESTART_TIME * 3)
        pair.stop(*pair.names)
        assert pair.archive.restored(NEWEST) == last


def test_a_successor_that_is_stopped_before_its_promotion_inherits_nothing(bin_dir: Path) -> None:
    with Archiving(bin_dir, ("n1", "n2")) as pair:
        pair.postgresql = {**pair.postgresql, "pre_promote": "sleep 3600"}
        pair.create()
        primary = pair.resume()
        with pair.archive.that("is-slow"):
            last = write(pair, primary, BACKLOG)
            stop_successor_when_chosen(pair, primary)
            codes = pair.exit_codes()
        assert pair.archive.restored(NEWEST) == last
        assert codes == {0}


@pytest.mark.parametrize("fault", ["fails", "hangs"])
def test_a_single_member_names_what_is_missing(bin_dir: Path, fault: Any) -> None:
    with Archiving(bin_dir, ("n1",)) as single:
        single.postgresql = {**single.postgresql, "pg_ctl_timeout": 5}
        single.create()
        with single.archive.that(fault):
            last = write(single, "n1")
            ((segment,),) = single.sql("n1", "SELECT pg_walfile_name(pg_current_wal_lsn())")
            single.stop("n1")
        assert single.exit_codes() == {1}
        assert segment in (single.base / "n1/agent.log").read_text().splitlines()[-1]
        single.resume()
        single.stop("n1")
        assert single.exit_codes() == {0}
        assert single.archive.restored(NEWEST) == last


def test_a_mistake_in_the_servers_files_does_not_stop_archiving(bin_dir: Path) -> None:
    with Archiving(bin_dir, ("n1",)) as single:
        single.create()
        until("the agent knows the settings", (single.base / "n1/data.pgregent" / FILE).exists)
        with single.archive.that("is-slow"):
            last = write(single, "n1", BACKLOG)
            (single.members["n1"].data_dir / "postgresql.auto.conf").write_text("not a valid line")
            single.stop("n1")
        assert single.archive.restored(NEWEST) == last


def test_a_standby_cluster_archives_what_it_has_received(bin_dir: Path) -> None:
    """With archive_mode = always, both of its members copy the same files at once."""
    with Archiving(bin_dir, ("a1",)) as first:
        first.use({"wal_keep_size": "64MB"})
        first.start().wait_healthy()
        follows = {"host": HOST, "port": first.ports["a1"]}
        with Archiving(bin_dir, ("b1", "b2"), standby_cluster=follows) as second:
            second.use({"archive_mode": "always", "archive_command": second.archive.command})
            first.sql("a1", "CREATE TABLE rows (i serial)")
            second.start().wait_passing("/health", "b1", "b2")
            second.archive.take_backup(make_conninfo(first.direct("a1"), user="standby"))
            with second.archive.that("is-slow"):
                ((beyond,),) = write(first, "a1", BACKLOG)
                for name in second.names:
                    second.wait_sql(name, NEWEST, [(beyond,)])
                second.stop(*second.names)
            # No standby archives the segment that its upstream is still writing.
            assert second.archive.restored(NEWEST) == [(beyond - 1,)]
            assert second.exit_codes() == {0}


def test_an_archive_library_gets_the_backlog(bin_dir: Path) -> None:
    with Archiving(bin_dir, ("n1", "n2")) as pair:
        library = {"archive_library": "basic_archive", "archive_mode": "on"}
        pair.use(library | {"basic_archive.archive_directory": str(pair.archive.wal)})
        pair.create()
        primary = pair.resume()
        pair.follow_events()
        ((archiver,),) = pair.sql(primary, ARCHIVER)
        with faults.frozen([archiver]):
            last = write(pair, primary, BACKLOG)
            terminate_all(pair, primary)
            pair.events.wait_named("archiving", member=primary)
        pair.exit_codes()
        assert pair.archive.restored(NEWEST) == last
        assert pair.exit_codes(primary) == {0}


def test_up_waits_for_the_archive_and_reports_its_failure(bin_dir: Path) -> None:
    with Cluster(bin_dir, 1) as up:
        archive, (name,) = SlowArchive(bin_dir, up.base / "archive"), up.members
        settings = ("--pg", "archive_mode=on", "--pg", f"archive_command={archive.command}")
        assert up.cli("edit-config", *settings, "--force").code == 0
        assert up.cli("restart", "--force").code == 0
        execute(up.superuser(name), "CREATE TABLE rows (i serial)")
        password = (up.dir / "secrets" / "replication").read_text().strip()
        archive.take_backup(make_conninfo(up.direct(name), user="replicator", password=password))
        with archive.that("fails"):
            write(up, name)
            ((segment,),) = up.sql(name, "SELECT pg_walfile_name(pg_current_wal_lsn())")
            assert up.stop() == 1
        assert segment in up.events.wait_named("stopped").body["why"]
        up.start()
        with archive.that("is-slow"):
            last = write(up, name, 1)
            assert up.stop() == 0
        assert up.events.wait_named("archiving")
        assert archive.restored(NEWEST) == last
