"""A member with a real server prepares restores from base backups and the archive of `pgregent
wal-archive`."""

import asyncio
import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod
from pgregent.common.utilities.atomic_files import write_file
from pgregent.common.utilities.typed_times import parse_time
from pgregent.core.errors import Refused
from pgregent.member.server.datadir import recovery
from pgregent.operations.backups.restore import prepare, workspace
from pgregent.postgres.connections import sql
from tests.operations.backups.restore.restore_preparation_helpers import cluster
from tests.operations.backups.restore.restores import REPLICATOR, ROWS, Cluster, Site
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.refusals import refused

__all__ = ["cluster"]

embedded = pytest.mark.postgresql(18)


@embedded
async def test_restores_follow_failovers_earlier_restores_and_an_undo(cluster: Cluster) -> None:
    root, config = cluster.servers.root, cluster.config
    cluster.sql(
        f"CREATE TABLESPACE s LOCATION '{root}/space'",
        "ALTER TABLE t SET TABLESPACE s",
        "CREATE ROLE replicator LOGIN PASSWORD 'the old one'",
        "CREATE SUBSCRIPTION sub CONNECTION 'host=/none' PUBLICATION p WITH (connect = false)",
        "UPDATE pg_subscription SET subenabled = true",
    )
    too_early = cluster.insert(1)
    cluster.insert(2)
    await cluster.back_up("plain", f"--tablespace-mapping={root}/space={root}/space-backup")
    after_3 = cluster.insert(3)
    cluster.insert(4)
    await cluster.fail_over()
    after_5 = cluster.insert(5)
    cluster.sql("SELECT pg_create_restore_point('six')")
    cluster.insert(6)
    cluster.sql("SELECT pg_create_restore_point('six')")
    await cluster.back_up("tar", "--format=tar", "--gzip")
    before_8 = cluster.sql("INSERT INTO t VALUES (7)", "SELECT pg_current_wal_lsn()")
    after_8 = cluster.insert(8)
    await cluster.archive_all()
    write_file(config.data_dir / "server.key", "renewed", config.owner)

    for target, why in (
        ({"time": too_early}, "before the end"),
        ({"lsn": "0/1"}, "before the end"),
        ({"time": after_8}, "after the end"),
        ({"lsn": "1/0"}, "after the end"),
        ({"name": "seven"}, "no restore point"),
    ):
        assert why in str(await cluster.refusal(**target))
    assert (await cluster.plan(time=after_5)).backup == f"{root}/backups/plain"
    assert (await cluster.plan(lsn=before_8)).backup == f"{root}/backups/tar"
    assert not cluster.leftovers()

    done = await cluster.prepare(lsn=before_8)
    assert await cluster.query(done.path, ROWS, "SELECT subenabled FROM pg_subscription") == (
        "1 2 3 4 5 6 7\nf"
    )
    assert sum("subscription sub" in warning for warning in done.warnings) == 1

    # The target is before the failover, and in the segment that has the fork.
    done = await cluster.prepare(above=6, time=after_3)
    assert cluster.leftovers() == [done.path.name]
    assert len(list(root.glob("space/pgregent-copy-*"))) == 1
    assert done.timeline == 17
    assert done.last_commit is not None
    assert parse_time(too_early, "") < parse_time(done.last_commit, "") < parse_time(after_3, "")
    original = await cluster.cut_over(done)
    assert (config.data_dir / "server.key").read_text() == "renewed"
    assert (config.data_dir / "pg_wal").resolve().parent == root
    await sql.close(await sql.connect(cluster.server.server, REPLICATOR, timeout=5))
    after_10 = cluster.insert(10)
    assert cluster.sql(ROWS) == "1 2 3 10"
    cluster.insert(11)
    await cluster.archive_all()

    await restore_again(cluster, original, after_5, after_8, after_10)


async def restore_again(
    cluster: Cluster, original: Path, after_5: str, after_8: str, after_10: str
) -> None:
    """Continue after the first restore, which has set `original` aside."""
    root, config = cluster.servers.root, cluster.config
    # Times before the cut-over, and the name, are on the abandoned timeline.
    assert await cluster.restored_rows(name="six") == "1 2 3 4 5 6"
    assert (await cluster.plan(time=after_5)).timeline == 3
    last = await cluster.plan(time=after_8)
    assert (last.timeline, last.target) == (3, {})

    done = await prepare.prepare_undo(config, original, 7, cluster.reports.append)
    assert done.timeline == 18
    await cluster.cut_over(done)
    cluster.insert(20)
    await cluster.archive_all()
    assert cluster.sql(ROWS, "SELECT subenabled FROM pg_subscription") == "1 2 3 4 5 6 7 8 20\nt"
    assert await cluster.restored_rows(time=after_10) == "1 2 3 10"
    assert await cluster.restored_rows() == "1 2 3 4 5 6 7 8 20"
    workspace.discard(config)
    assert await cluster.query(root / "data.before-18", ROWS) == "1 2 3 10 11"


@embedded
async def test_recovery_never_ends_early_without_a_word(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    root, config, archive = cluster.servers.root, cluster.config, cluster.archive
    await cluster.back_up("only", "--wal-method=none")
    cluster.insert(1)
    await cluster.archive_all()
    cluster.sql("CREATE TABLE filler AS SELECT generate_series(1, 1000)")
    cluster.insert(2)
    second = archive / await cluster.archive_all()
    for _ in range(3):
        cluster.sql("TRUNCATE filler", "SELECT pg_switch_wal()")
    cluster.insert(3)
    await cluster.fail_over()
    await cluster.archive_all()
    cluster.insert(4)
    newest = archive / await cluster.archive_all()
    cluster.sql("TRUNCATE filler")
    cluster.server.stop()
    planned = await cluster.plan()
    command = ("sh", "-c", f'cp -a {root}/backups/only/. "$PGDATA"')
    fetch = {"restore_command": f"test -e {archive}/%f || exit 9; cp {archive}/%f %p || exit 7"}
    method = BackupBootstrap(
        ReplicaMethod(name="mine", command=command, gets_parameters=False), fetch, False
    )
    with_method = Site(cluster.servers, config_with(config, restoration=method), {"method": "mine"})

    async def assert_both_fail(match: str) -> None:
        with pytest.raises(Refused, match=match):
            await prepare.prepare(config, planned, 0, cluster.reports.append)
        with pytest.raises(Refused, match=match):
            await with_method.prepare()
        assert not cluster.leftovers()
        assert workspace.prepared(config) is None

    content = second.rename(root / "lost").read_bytes()
    up_to_gap = str(await cluster.refusal()).rpartition("--lsn ")[2]
    await assert_both_fail("gap|missing")
    assert await cluster.restored_rows(lsn=up_to_gap) == "1"
    second.mkdir()
    await assert_both_fail("could not restore file")
    second.rmdir()
    write_file(second, content[:20000] + bytes(9000) + content[29000:], config.owner)
    await assert_both_fail("damaged")
    write_file(second, content, config.owner)

    # Replayed WAL is removed, and a running cluster archives more while the recovery ends.
    monkeypatch.setattr(recovery, "KEPT_SEGMENTS", 2)
    monkeypatch.setattr(recovery, "REPORT_EVERY", 0.05)
    later = "test -e recovery.signal && exit 9"
    wait = f"while test -e pg_wal/{second.name}; do sleep 0.05; done"
    cases = f"case %f in {newest.name}) {wait}; {later};; esac; {fetch['restore_command']}"
    slow = replace(method, recovery={"restore_command": cases})
    with_method.config = config_with(config, restoration=slow)
    done = await with_method.prepare(above=4)
    assert (done.timeline, await cluster.query(done.path, ROWS)) == (15, "1 2 3")
    assert any(report.startswith("replaying WAL at") for report in with_method.reports)

    # The new primary was lost before it archived a segment, but the old timeline's end is there.
    for segment in archive.glob(f"00000003{'?' * 16}"):
        segment.unlink()
    assert any("timeline 3" in warning for warning in (await cluster.plan()).warnings)
    assert await cluster.restored_rows() == "1 2 3"


@embedded
async def test_a_restore_harms_nothing_on_the_member(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    root, config = cluster.servers.root, cluster.config
    await cluster.back_up("only")
    before = cluster.insert(1)
    cluster.insert(2)
    cluster.sql(f"CREATE TABLESPACE later LOCATION '{root}/space'")
    await cluster.archive_all()
    assert (await cluster.refusal()).code == "tablespace_in_use"
    assert await cluster.plan(time=before)
    cluster.server.stop()
    config.data_dir.rename(root / "lost")
    with refused("tablespace_in_use"):
        await cluster.prepare()

    free = shutil.disk_usage(root)._replace(free=1 << 20)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: free)
    assert (await cluster.refusal()).code == "no_space"

    pid_file = root / "pid"
    hanging = ReplicaMethod(
        name="mine",
        command=("sh", "-c", f"sleep 60 & echo $! > {pid_file}; wait"),
        gets_parameters=False,
    )
    cluster.config = config_with(config, restoration=BackupBootstrap(hanging, {}, False))
    task = asyncio.create_task(cluster.prepare(backups=(), method="mine"))
    pid = await pg.eventually(
        "the command runs", lambda: pid_file.read_text().strip() if pid_file.exists() else ""
    )
    task.cancel()
    await asyncio.wait({task})
    await pg.eventually("its child is killed", lambda: not os.path.exists(f"/proc/{pid}/exe"))
    assert not cluster.leftovers()
