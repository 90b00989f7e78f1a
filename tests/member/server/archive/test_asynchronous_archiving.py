"""With the options of `pgregent init`, pgBackRest archives asynchronously. Whatever happens to the
cluster, pgBackRest alone must then restore the last acknowledged row."""

import gzip
import shutil
import signal
import subprocess
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.utilities.atomic_files import write_file
from pgregent.common.utilities.timeline_history import history_name
from pgregent.common.utilities.wal_names import segment_name, segment_number
from pgregent.member.server.archive import spool
from pgregent.postgres.programs.installation import service_owner
from pgregent.setup.hosts import pgbackrest_defaults
from tests.member.server.archive.archive_at_stop_helpers import write
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.waiting import LIMIT_S, until

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("pgbackrest")]

BACKLOG = 6
SEGMENT_SIZE = 1 << 20
LONG_S = 400


class Asynchronous(ConfiguredCluster):
    """The members share a machine, so each has its own file for pgBackRest."""

    def __init__(self, bin_dir: Path) -> None:
        super().__init__(bin_dir, ("a", "b"), {"synchronous_mode": True})
        self.repository = self.base / "repository"
        self.repository.mkdir()
        own(self.repository)
        self._untuned = set(self.names)

    def use_defaults(self, *names: str) -> None:
        """Give these members the options of `init`, and the others those of earlier releases."""
        self._untuned = set(self.names) - set(names)
        for name in self.names:
            self.write_file(name)

    def call(self, name: str) -> list[str]:
        return ["pgbackrest", f"--config={self.base / name}/pgbackrest.conf", "--stanza=main"]

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        text = (
            f"[global]\nrepo1-path={self.repository}\nlock-path={place}/lock\nlog-level-file=off\n"
            "start-fast=y\nrepo1-retention-full=9\n"
            f"[main]\npg1-user=postgres\npg1-path={place}/data\n"
            f"pg1-socket-path={place}\npg1-port={self.ports[name]}\n"
        )
        if name not in self._untuned:
            text = pgbackrest_defaults.prepend(text, "main", place / "data")
        # An archiver may be reading the file.
        write_file(place / "pgbackrest.conf", text, service_owner(), durably=False)
        hosts = (f"host {what} all 127.0.0.1/32 scram-sha-256" for what in ("all", "replication"))
        self.postgresql = {
            "pg_hba": ["local all all trust", *hosts],
            "parameters": {
                "unix_socket_directories": str(place),
                "archive_mode": "on",
                "archive_command": f"{' '.join(self.call(name))} archive-push %p",
            },
        }
        bootstrap = {"dcs": self.dynamic, "initdb": [{"wal-segsize": "1"}]}
        return super()._document(name, place) | {"bootstrap": bootstrap}

    def as_postgres(self, *argv: str | Path, typed: str = "") -> str:
        command = [*as_servers_user(), *argv]
        return subprocess.check_output(command, text=True, cwd="/", input=typed, timeout=LONG_S)

    def run(self, *arguments: str) -> None:
        ended = self.cli(*arguments, timeout=LONG_S)
        assert ended.code == 0, ended.message

    def settle(self) -> str:
        """Start what is stopped, and return the primary once it could hand over."""
        self.start_stopped()
        primary = self.wait_healthy(LONG_S)
        until("a standby could take over", lambda: self.can_fail_over(primary))
        return primary

    @contextmanager
    def repository_away(self) -> Generator[None]:
        away = self.repository.with_name("away")
        (self.repository / "archive").rename(away)
        yield
        away.rename(self.repository / "archive")

    def stop_and_restore(self) -> list[tuple[int]]:
        """Stop all members at once, and return the newest row that the first backup leads to."""
        for name in self.names:
            self._managers[name].send_signal(signal.SIGTERM)
        assert [self._managers[name].wait(LIMIT_S) for name in self.names] == [0, 0]
        copy = self.base / "a/copy"
        first = min(self.repository.glob("backup/main/*F")).name
        self.as_postgres(*self.call("a"), f"--pg1-path={copy}", f"--set={first}", "restore")
        single = [self.bin_dir / "postgres", "--single", "-D", copy, "--archive_mode=off"]
        query = f"COPY (SELECT max(i) FROM rows) TO '{copy}/newest'\n"
        self.as_postgres(*single, "postgres", typed=query)
        newest = int((copy / "newest").read_text())
        shutil.rmtree(copy)
        return [(newest,)]


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Asynchronous]:
    """Its first backup and WAL are compressed with gzip."""
    with Asynchronous(bin_dir) as found:
        primary = found.start().wait_healthy()
        found.sql(primary, "CREATE TABLE rows (i serial)")
        found.as_postgres(*found.call(primary), "stanza-create")
        found.as_postgres(*found.call(primary), "--compress-level=1", "backup")
        found.use_defaults(*found.names)
        yield found


def test_a_rolling_change_of_the_options(cluster: Asynchronous) -> None:
    """Both members archive the backlog of the switchover, each with its own compression."""
    old = cluster.settle()
    [new] = cluster.standbys()
    cluster.use_defaults(new)
    with cluster.repository_away():
        write(cluster, old, BACKLOG)
        cluster.run("switchover", "--force")
    cluster.settle()
    cluster.use_defaults(old, new)
    last = write(cluster, new, BACKLOG)
    cluster.as_postgres(*cluster.call(new), "--type=diff", "backup")
    assert {".gz", ".zst"} <= {file.suffix for file in cluster.repository.glob("archive/**/0*")}
    # If they do so at the same moment, the segment is stored twice.
    segment = max(cluster.repository.glob("archive/**/*.zst"))
    fetched = cluster.base / new / "segment"
    cluster.as_postgres(*cluster.call(new), "archive-get", segment.name[:24], fetched)
    segment.with_suffix(".gz").write_bytes(gzip.compress(fetched.read_bytes()))
    assert cluster.stop_and_restore() == last


def test_a_failover_with_a_backlog_and_a_rewind(cluster: Asynchronous) -> None:
    old = cluster.settle()
    [new] = cluster.standbys()
    with cluster.repository_away():
        write(cluster, old, BACKLOG)
        cluster.kill(old)
        cluster.wait_passing("/primary", new)
        write(cluster, new, BACKLOG)
    cluster.settle()
    cluster.run("switchover", "--force")
    last = write(cluster, cluster.settle(), BACKLOG)
    assert cluster.stop_and_restore() == last


def test_the_spool_of_earlier_data_is_not_believed(cluster: Asynchronous) -> None:
    """The standby's host was once the primary of another cluster, which had the same names."""
    old = cluster.settle()
    [new] = cluster.standbys()
    [(current,)] = cluster.sql(old, "SELECT pg_walfile_name(pg_current_wal_lsn())")
    timeline = int(current[:8], 16)
    first = segment_number(current, SEGMENT_SIZE)
    # The first file without a .ok would make pgBackRest remove the others.
    names = [history_name(timeline + 1)]
    for number in range(first, first + 30):
        before = segment_name(timeline, number, SEGMENT_SIZE)
        names += (before, f"{before}.partial", segment_name(timeline + 1, number, SEGMENT_SIZE))
    stale = spool.directory(cluster.base / new / "data") / "archive/main/out"
    cluster.as_postgres("mkdir", "-p", stale)
    cluster.as_postgres("touch", *(stale / f"{name}.ok" for name in names))
    cluster.run("reinit", new, "--force", "--wait")
    cluster.settle()
    cluster.run("switchover", "--force")
    last = write(cluster, cluster.settle(), BACKLOG)
    assert cluster.stop_and_restore() == last


def test_a_restore(cluster: Asynchronous) -> None:
    primary = cluster.settle()
    cluster.sql(primary, "SELECT pg_create_restore_point('before')")
    write(cluster, primary, BACKLOG)
    cluster.sql(primary, "INSERT INTO rows VALUES (1000000)")
    cluster.run("restore", "--name=before", "--force")
    last = write(cluster, cluster.settle(), BACKLOG)
    assert cluster.stop_and_restore() == last
