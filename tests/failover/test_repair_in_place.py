"""Tests `pgregent reinit --in-place` on real members with a tablespace, and with pgBackRest."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.core.types.problem_kinds import WORK_FAILING
from tests.rigs.cluster.disks import DiskCluster
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("namespaces", "pgbackrest")

ROWS = "SELECT (SELECT count(*) FROM orders), (SELECT count(*) FROM unchanged)"


class BackedUpCluster(DiskCluster):
    """The members archive with pgBackRest, as `pgregent init` configures it."""

    def __init__(self, bin_dir: Path) -> None:
        super().__init__(bin_dir)
        self.repository = self.directory("repository")
        self.conf = self.base / "pgbackrest.conf"
        self.conf.write_text(
            f"[global]\nrepo1-path={self.repository}\nlock-path={self.directory('lock')}\n"
            "log-level-file=off\ncompress-type=none\nstart-fast=y\n"
        )
        call = f"pgbackrest --config={self.conf} --stanza=demo"
        archive = {
            "archive_mode": "on",
            "archive_command": f"{call} --pg1-path=. archive-push %p",
            "unix_socket_directories": str(self.directory("sockets")),
        }
        self.postgresql = {
            **self.postgresql,
            "parameters": {**archive},
            "recovery_conf": {"restore_command": f"{call} archive-get %f %p"},
            "pg_hba": [
                "local all all trust",
                "host all all 127.0.0.1/32 scram-sha-256",
                "host replication all 127.0.0.1/32 scram-sha-256",
            ],
        }

    def _document(self, name: str, place: Path) -> dict[str, object]:
        document = super()._document(name, place)
        parameters = dict(document["postgresql"]["parameters"])
        parameters["archive_command"] = parameters["archive_command"].replace(
            "=. ", f"={place}/data "
        )
        document["postgresql"]["parameters"] = parameters
        return document

    def pgbackrest(self, name: str, action: str) -> None:
        server = (
            f"--pg1-path={self.data(name)}",
            f"--pg1-port={self.ports[name]}",
            f"--pg1-socket-path={self.base}/sockets",
            "--pg1-user=postgres",
        )
        call = ("pgbackrest", f"--config={self.conf}", "--stanza=demo", *server, action)
        subprocess.run([*self._mounts(name), *as_servers_user(), *call], check=True)

    def data(self, name: str) -> Path:
        return self.members[name].data_dir

    def file_of(self, name: str, table: str) -> Path:
        """Return the file of a table in the tablespace, as it is seen outside of the member."""
        [(path,)] = self.sql(name, f"SELECT pg_relation_filepath('{table}')")
        _, oid, inside = path.split("/", 2)
        location = (self.data(name) / "pg_tblspc" / oid).readlink()
        return self.disk(name) / location.relative_to(self.volume) / inside


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[BackedUpCluster]:
    with BackedUpCluster(bin_dir) as cluster:
        cluster.start("a").wait_passing("/primary")
        cluster.pgbackrest("a", "stanza-create")
        cluster.sql("a", f"CREATE TABLESPACE big LOCATION '{cluster.volume}'")
        for table in ("orders", "unchanged"):
            cluster.sql("a", f"CREATE TABLE {table} TABLESPACE big AS SELECT generate_series(1, 9)")
        cluster.sql("a", "VACUUM FREEZE")
        cluster.start("b", "c").wait_healthy()
        yield cluster


def takes_over_with(cluster: BackedUpCluster, name: str, rows: int) -> None:
    switched = cluster.cli("switchover", "--candidate", name, "--force", "--skip-warmup")
    assert switched.code == 0, switched.message
    cluster.wait_sql(name, ROWS, [(rows, 9)])
    cluster.wait_healthy()
    assert cluster.cli("disks").code == 0


def test_pgbackrest_fetches_only_the_files_that_differ(cluster: BackedUpCluster) -> None:
    cluster.pgbackrest("a", "backup")
    cluster.sql("a", "INSERT INTO orders VALUES (10)")
    cluster.wait_sql("b", ROWS, [(10, 9)])
    intact, damaged = cluster.file_of("b", "unchanged"), cluster.file_of("b", "orders")
    stale = damaged.with_name("999999")
    stale.touch()
    cluster.sql("b", "CHECKPOINT")
    damaged.write_bytes(b"x" * 8192)
    inode = intact.stat().st_ino
    with intact.open("rb") as original:
        repaired = cluster.cli("reinit", "b", "--in-place", "--wait", "--force")
        assert repaired.code == 0, repaired.message
        assert Path(f"/proc/self/fd/{original.fileno()}").stat().st_nlink == 1
    assert cluster.file_of("b", "unchanged").stat().st_ino == inode
    assert "pgBackRest" in (cluster.data("b") / "backup_label.old").read_text()
    assert not cluster.was_cloned("b") and not stale.exists()
    cluster.wait_healthy()
    takes_over_with(cluster, "b", 10)

    # Recovery would create a later tablespace at the primary's path, so all files are copied.
    later = cluster.volume / "later"
    for name in cluster.names:
        cluster.directory(f"disk-{name}", later.name)
    cluster.sql("b", f"CREATE TABLESPACE later LOCATION '{later}'")
    cluster.sql("b", "CREATE TABLE recent TABLESPACE later AS SELECT 1")
    cluster.wait_sql("c", "SELECT count(*) FROM recent", [(1,)])
    repaired = cluster.cli("reinit", "c", "--in-place", "--wait", "--force")
    assert repaired.code == 0, repaired.message
    assert "pgBackRest" not in (cluster.data("c") / "backup_label.old").read_text()
    cluster.wait_sql("c", "SELECT count(*) FROM recent", [(1,)])


def test_keep_data_leaves_other_directories_alone(cluster: BackedUpCluster) -> None:
    """The backup's link for pg_wal names a directory that has other files on the repaired host."""
    wal = cluster.volume / "wal"
    cluster.stop("c")
    (cluster.data("c") / "pg_wal").rename(cluster.disk("c") / wal.name)
    (cluster.data("c") / "pg_wal").symlink_to(wal)
    cluster.start("c").wait_healthy()
    takes_over_with(cluster, "c", 9)
    cluster.pgbackrest("c", "backup")
    notes = cluster.directory("disk-b", wal.name) / "notes"
    notes.write_text("mine")
    own(notes)
    call = f"pgbackrest --config {cluster.conf} --stanza=demo --link-all --db-include postgres"
    method = {"command": f"{call} --delta restore", "keep_data": True, "no_params": True}
    cluster.postgresql = {
        **cluster.postgresql,
        "create_replica_methods": ["delta"],
        "delta": method,
    }
    cluster.stop("b")
    cluster.start("b").wait_healthy()
    repaired = cluster.cli("reinit", "b", "--wait", "--force")
    assert repaired.code == 0, repaired.message
    assert notes.exists() and not cluster.was_cloned("b")
    cluster.wait_healthy()
    takes_over_with(cluster, "b", 9)


def test_without_a_backup_the_old_files_make_room_for_a_clone(cluster: BackedUpCluster) -> None:
    old = cluster.file_of("b", "orders")
    repaired = cluster.cli("reinit", "b", "c", "--in-place", "--force")
    assert repaired.code == 0, repaired.message
    assert cluster.sql("b", ROWS) == [(9, 9)], "c was given up before b had its data again"
    cluster.wait_healthy()
    assert not old.exists() and len(list(cluster.disk("b").iterdir())) == 1
    assert not cluster.was_cloned("b")
    takes_over_with(cluster, "b", 9)


def test_an_interrupted_repair_waits_for_its_disk_and_continues(cluster: BackedUpCluster) -> None:
    cluster.pgbackrest("a", "backup")
    [manifest] = cluster.repository.glob("backup/demo/2*/backup.manifest")
    info = cluster.repository / "backup/demo"
    info.chmod(0)
    refused = cluster.cli("reinit", "b", "--in-place", "--force")
    assert refused.code != 0 and "--from-leader" in refused.message
    cluster.wait_healthy()
    info.chmod(0o750)

    # pgBackRest waits for this file, once it has begun to overwrite the data.
    stored = manifest.parent / "pg_data/base/1/1259"
    content = stored.rename(stored.with_name("kept"))
    subprocess.run([*as_servers_user(), "mkfifo", stored], check=True)
    (cluster.data("b") / "base/1/1259").write_bytes(b"damaged")
    started = cluster.cli("reinit", "b", "--in-place", "--force")
    assert started.code == 0, started.message
    in_repair = cluster.base / "b" / "data.in-repair"
    until("pgBackRest has begun", lambda: not (in_repair / "global/pg_control").exists())
    cluster.kill("b")
    content.rename(stored)

    cluster.unmount("b")
    cluster.start("b").wait_problem("b", WORK_FAILING)
    assert cluster.node("b").postmaster is None and not any(cluster.mount_point("b").iterdir())
    cluster.sql("a", "INSERT INTO orders VALUES (10)")
    cluster.mount("b")
    cluster.wait_healthy()
    assert "pgBackRest" in (cluster.data("b") / "backup_label.old").read_text()
    takes_over_with(cluster, "b", 10)


def test_a_tablespace_that_only_the_map_names_keeps_its_rows(cluster: BackedUpCluster) -> None:
    """A backup in tar format has no links. Replay would silently create a tablespace that is
    missing, with only the rows that were added during the repair."""
    work = cluster.directory("work")
    script = cluster.base / "from-tar"
    script.write_text(
        f"""#!/bin/sh -e
        for a; do case $a in --connstring=*) from="${{a#*=}}";; esac; done
        {cluster.bin_dir}/pg_basebackup -c fast -Ft -X none -d "$from" -D {work}/backup
        rm "$PGDATA"/pg_tblspc/*
        tar -C "$PGDATA" -xf {work}/backup/base.tar
        while read oid place; do
            mkdir -p $place; tar -C $place -xf {work}/backup/$oid.tar
        done < "$PGDATA/tablespace_map"
        touch {work}/copied
        until test -e {work}/go; do sleep 0.1; done
        """
    )
    script.chmod(0o755)
    method = {"command": str(script), "keep_data": True}
    cluster.postgresql = {**cluster.postgresql, "create_replica_methods": ["tar"], "tar": method}
    takes_over_with(cluster, "b", 9)
    cluster.stop("a")
    cluster.start("a").wait_healthy()
    cluster.sql("b", "CHECKPOINT")
    assert cluster.cli("reinit", "a", "--force").code == 0
    until("the backup is unpacked", (work / "copied").exists)
    cluster.sql("b", "INSERT INTO orders VALUES (10)")
    (work / "go").touch()
    until("a is repaired", (cluster.data("a") / "backup_label.old").exists)
    cluster.wait_healthy()
    takes_over_with(cluster, "a", 10)
