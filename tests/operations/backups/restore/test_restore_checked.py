"""A restore checks its result, and a local copy touches nothing of the cluster."""

import asyncio
import os
import subprocess
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.utilities.wal_names import parse_lsn
from pgregent.core.errors import Refused
from pgregent.operations.backups.decisions import timeline_choice
from pgregent.operations.backups.decisions.route import Backup
from pgregent.operations.backups.repositories.base_backups import BaseBackups
from pgregent.operations.backups.restore import local_copy, workspace
from pgregent.operations.backups.restore.request import RestoreRequest
from tests.operations.backups.restore.restore_preparation_helpers import cluster
from tests.operations.backups.restore.restores import ROWS, Cluster
from tests.rigs.refusals import refused

__all__ = ["cluster"]
pytestmark = pytest.mark.slow


async def read_copy(cluster: Cluster, query: str, **target: Any) -> str:
    config, directory = cluster.config, cluster.servers.root / "a copy"
    request = RestoreRequest(**cluster.source, **target)
    copy = await local_copy.make(config, request, directory, cluster.reports.append)
    try:
        await local_copy.start(config, copy)
        login = ("-h", copy.socket_dir, "-p", str(copy.port), "-U", copy.user, "postgres")
        argv = [config.bin_dir / "psql", "-XAtc", query, *login]
        return (await asyncio.to_thread(subprocess.check_output, argv, text=True)).strip()
    finally:
        await local_copy.remove(config, directory)
        assert not directory.exists()


def times_of_files(*places: Path) -> dict[Path, int]:
    return {path: path.stat().st_ctime_ns for at in places for path in (at, *at.rglob("*"))}


@pytest.mark.postgresql(14, 16, 17, 18, 19)
async def test_a_copy_touches_nothing_of_the_cluster(cluster: Cluster) -> None:
    root, config = cluster.servers.root, cluster.config
    newer = root / ("n" * 250) / ("é" * 100)
    await cluster.run("mkdir", "-p", newer)
    cluster.sql(
        f"CREATE TABLESPACE s LOCATION '{root}/space'",
        "ALTER TABLE t SET TABLESPACE s",
        "ALTER SYSTEM SET logging_collector = on",
        f"ALTER SYSTEM SET log_directory = '{root}/space'",
    )
    await cluster.back_up("only", "--format=tar")
    # One of these records crosses the end of a segment.
    create = f"CREATE TABLESPACE newer LOCATION '{newer}'"
    cluster.sql(create, "DROP TABLESPACE newer")
    cluster.sql(
        "DO $$ BEGIN WHILE (pg_current_wal_insert_lsn() - '0/0') % 1048576 < 1048576 - 500 LOOP "
        "PERFORM pg_logical_emit_message(false, '', ''); END LOOP; END $$",
        create,
        "ALTER TABLE t SET TABLESPACE newer",
    )
    target = cluster.insert(1)
    cluster.insert(2)
    await cluster.archive_all()
    cluster.server.stop()
    of_a_restore = workspace.create(config, [])
    places = (config.data_dir, root / "space", newer, cluster.archive, root / "backups")
    before = times_of_files(*places, of_a_restore)

    names = ("listen_addresses", "archive_mode", "max_worker_processes", "transaction_read_only")
    query = f"SELECT ({ROWS}), " + ", ".join(f"current_setting('{name}')" for name in names)
    assert await read_copy(cluster, query, time=target) == "1||off|0|on"
    for directory in (config.data_dir / "copy", root / "space" / "copy", root / "backups"):
        with refused("bad_copy_directory"):
            await local_copy.make(config, RestoreRequest(**cluster.source), directory, print)
    assert times_of_files(*places, of_a_restore) == before


@pytest.mark.postgresql(15)
async def test_a_copy_fetches_each_segment_once_and_keeps_few(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.back_up("only")
    for row in range(12):
        cluster.insert(row)
        cluster.sql("SELECT pg_switch_wal()")
    await cluster.archive_all()
    config = cluster.config
    directory = cluster.servers.root / "copy"
    planned = await local_copy.check(config, RestoreRequest(**cluster.source), directory, print)
    fetch = BaseBackups.fetch
    fetched: list[str] = []
    kept: list[int] = []

    async def counting(self: BaseBackups, backup: Backup, name: str, path: Path) -> None:
        fetched.append(name)
        kept.append(len(list(path.parent.glob("0*"))))
        await fetch(self, backup, name, path)

    monkeypatch.setattr(BaseBackups, "fetch", counting)
    monkeypatch.delattr(BaseBackups, "restore_command")
    copy = await local_copy.make(config, planned, directory, print)
    assert await cluster.query(copy.data_dir, "SELECT count(*) FROM t") == "12"
    assert len(fetched) == len(set(fetched)) > 12 and max(kept) < 9

    await local_copy.remove(config, directory)
    os.truncate(cluster.archive / fetched[6], 100)
    with pytest.raises(Refused, match=fetched[6]):
        await local_copy.make(config, planned, directory, print)


@pytest.mark.postgresql(15)
async def test_damaged_backups_are_passed_over(cluster: Cluster) -> None:
    root, backups = cluster.servers.root, cluster.servers.root / "backups"
    cluster.sql(f"CREATE TABLESPACE s LOCATION '{root}/space'", "ALTER TABLE t SET TABLESPACE s")
    cluster.insert(0x41414141)
    await cluster.back_up("good", f"--tablespace-mapping={root}/space={root}/good")
    await cluster.run("cp", "/dev/null", backups / "good" / "notes.txt")
    await cluster.back_up("plain", f"--tablespace-mapping={root}/space={root}/plain")
    os.truncate(backups / "plain" / cluster.sql("SELECT pg_relation_filepath('t')"), 0)
    await cluster.back_up("tar", "--format=tar")
    tar = next(backups.glob("tar/[0-9]*.tar"))
    tar.write_bytes(tar.read_bytes().replace(b"AAAA", b"AAAB"))
    await cluster.back_up("gzip", "--format=tar", "--compress=1")
    os.truncate(backups / "gzip" / "base.tar.gz", 100)
    await cluster.archive_all()

    assert (await cluster.refusal(label="none")).code == "no_backup"
    with refused("damaged_backup"):
        await read_copy(cluster, ROWS, label="tar")
    assert not (root / "a copy").exists()
    done = await cluster.prepare()
    assert (len(done.warnings), await cluster.query(done.path, ROWS)) == (3, str(0x41414141))


@pytest.mark.postgresql(18)
async def test_no_wal_after_a_time_is_replayed(cluster: Cluster) -> None:
    cluster.sql('CREATE DATABASE "-my shöp"')
    await cluster.back_up("only")
    times = [cluster.sql("SELECT clock_timestamp()")]
    for row in (1, 2, 3):
        times.append(cluster.insert(row))
        cluster.sql("SELECT pg_switch_wal()", "CHECKPOINT", "SELECT pg_switch_wal()")
    dropped = cluster.sql('DROP DATABASE "-my shöp"', "SELECT clock_timestamp()")
    cluster.insert(4)
    await cluster.archive_all()
    assert await cluster.restored_rows(time=times[0]) == ""
    assert await cluster.restored_rows(time=times[3]) == "1 2 3"

    commit = str(parse_lsn((await cluster.plan(time=dropped)).target["recovery_target_lsn"]) - 1)
    with refused("unusable_database"):
        await cluster.prepare(lsn=commit)
    done = await cluster.prepare(lsn=commit, ignored_databases=("-my shöp",))
    assert "-my shöp" in done.warnings[-1]

    # Damage must not hide a commit from before the target.
    second = (await cluster.plan(time=times[2])).target["recovery_target_lsn"]
    name, offset = cluster.sql(f"SELECT * FROM pg_walfile_name_offset('{second}')").split("|")
    with (cluster.archive / name).open("r+b") as file:
        os.pwrite(file.fileno(), b"damage", int(offset) + 20)
    assert name in str(await cluster.refusal(time=times[2]))
    assert await cluster.plan(time=times[0])


@pytest.mark.postgresql(18)
async def test_the_timeline_of_a_copy_is_not_chosen_silently(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(timeline_choice, "_HANDOVER", timedelta(0))
    await cluster.back_up("only")
    await cluster.archive_all()
    done = await cluster.prepare()
    await cluster.run("cp", *done.path.glob(f"pg_wal/{done.timeline:08X}*"), cluster.archive)
    cluster.insert(1)
    await cluster.archive_all()
    assert (await cluster.refusal()).code == "foreign_timeline"
    cluster.server.stop()
    cluster.config.data_dir.rename(cluster.servers.root / "lost")
    assert (await cluster.refusal()).code == "foreign_timeline"
    assert await cluster.restored_rows(timeline=1) == "1"


@pytest.mark.postgresql(18)
async def test_the_members_own_backup_is_preferred_to_a_newer_one(cluster: Cluster) -> None:
    """After the rollback of an upgrade, the newest backup has another system identifier."""
    await cluster.back_up("own")
    await cluster.back_up("upgraded")
    await cluster.archive_all()
    for segment in cluster.servers.root.glob("backups/upgraded/pg_wal/0*"):
        with segment.open("r+b") as file:
            os.pwrite(file.fileno(), b"stranger", 24)
    assert Path((await cluster.plan()).backup).name == "own"
