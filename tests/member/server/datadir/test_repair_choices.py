"""When a repair in place updates the old files with a command, and when it copies them all."""

import os
import shutil
from pathlib import Path

import pytest

from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.utilities.atomic_files import make_dir
from pgregent.core.errors import Refused
from pgregent.member.server.datadir import clone
from pgregent.member.server.datadir.repair import directory
from pgregent.member.server.datadir.repair.steps import Repair
from pgregent.member.server.server_config import UpstreamCluster
from pgregent.postgres.system import mounts
from tests.member.server.archive.restore_command_helpers import NO_SLOTS
from tests.member.server.datadir.diverging import fork
from tests.member.server.datadir.repair_helpers import move_wal, pair
from tests.member.server.storage.layout import link, write
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import Members, run, upstream
from tests.rigs.refusals import refused


def updating(text: str) -> ReplicaMethod:
    return ReplicaMethod(name="mine", command=("sh", "-c", text), keep_data=True)


async def test_a_command_updates_unless_a_copy_is_asked_for(
    members: Members,
) -> None:
    n1, n2 = await pair(members)
    await fork(n1, n2)
    await n1.stop(False)
    ran = members.root / "archive" / "ran"
    copying = ReplicaMethod(name="copying", command=("false",))
    config = config_with(n1.config, replica_methods=(copying, updating(f"touch {ran}; false")))
    saved: dict[Path, int] = {}
    repair = Repair(saved.__setitem__)
    for basebackup in (False, True):
        await repair.begin(config, upstream(n2), basebackup=basebackup, may_be_only_copy=False)
        assert directory.read_record(config).can_update is not basebackup
        assert not (config.state_dir / clone.STARTED_FILE).exists()
        directory.put_back(config)
    [(kept, size)] = saved.items()
    assert size == len(list(kept.iterdir())) << 24

    await repair.begin(config, upstream(n2), basebackup=False, may_be_only_copy=False)
    restored = config.data_dir.with_name("data.before-restore-1")
    link(restored / "pg_tblspc/7", members.root)
    with refused("", restored):
        only = config_with(config, replica_methods=config.cloning.replica_methods[1:])
        await repair.resume(only, upstream(n2), basebackup=False)
    (restored / "pg_tblspc/7").unlink()
    for basebackup in (True, False):
        for_clone = await repair.resume(config, upstream(n2), basebackup=basebackup)
        assert for_clone is not None and for_clone.cloning.replica_methods == (copying,)
        assert not ran.exists() and not (directory.path(config) / "base").exists()


@pytest.mark.needs("root")
async def test_old_files_go_only_for_a_clone_that_fits_and_after_a_failed_update(
    members: Members,
) -> None:
    n1, n2 = await pair(members)
    await n2.stop(False)
    source, repair = upstream(n1), Repair(lambda *_: None)
    ran = members.root / "archive" / "ran"
    methods = (updating(f"touch {ran}; false"), ReplicaMethod(name="basebackup"))
    config = config_with(n2.config, replica_methods=methods)
    with pg.small_disk(members.root / "small", 8) as disk:
        tight = config_with(config, basebackup=(f"--waldir={disk}",))
        with refused("no_room"):
            await repair.begin(tight, source, basebackup=True, may_be_only_copy=False)
        await repair.begin(tight, source, basebackup=False, may_be_only_copy=False)
        with refused("no_room"):
            await repair.resume(tight, source, basebackup=False)
    assert ran.exists() and (directory.path(config) / "base").exists()

    make_dir(members.root / "cold", members.owner)
    await run(n1, f"CREATE TABLESPACE cold LOCATION '{members.root}/cold'")
    older = updating('cp "$PGDATA"/backup_label.old "$PGDATA"/backup_label')
    with refused("", "lacks the tablespace cold"):
        await repair.resume(config_with(config, replica_methods=(older,)), source, basebackup=False)


async def test_nothing_is_given_up_or_removed_without_a_disk_for_each_part(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1, n2 = await pair(members)
    await n2.stop(False)
    wal, fstab = move_wal(members, n2), write(members.root / "fstab")
    monkeypatch.setattr(mounts, "FSTAB", fstab)
    make_dir(members.root / "cold", members.owner)
    await run(n1, f"CREATE TABLESPACE cold LOCATION '{members.root}/cold'")
    with refused("shared_tablespace"):
        await n2.begin_repair(upstream(n1))
    await run(n1, "DROP TABLESPACE cold")
    fstab.write_text(f"/dev/b {wal}")
    with refused("storage_missing", wal):
        await n2.begin_repair(upstream(n1))
    fstab.write_text("")
    await n2.begin_repair(upstream(n1))
    fstab.write_text(f"/dev/b {wal}")
    with refused("storage_missing", wal):
        await n2.clone(upstream(n1))
    assert (directory.path(n2.config) / "base").exists()


async def test_all_files_are_copied_from_a_standby_leader_which_cannot_complete_a_backup(
    members: Members,
) -> None:
    n1, n2 = await pair(members)
    await n2.stop(False)
    n3 = await members.add("n3", bootstrap=NO_SLOTS)
    await n3.clone(upstream(n1))
    await members.restart_standby(n3, n1)
    standby_cluster = UpstreamCluster(host="127.0.0.1", port=str(n1.config.port), slot="")
    methods = (updating("true"),)
    config = config_with(n2.config, replica_methods=methods, upstream_cluster=standby_cluster)
    repair = Repair(lambda *_: None)
    await repair.begin(config, upstream(n3), basebackup=False, may_be_only_copy=False)
    assert not directory.read_record(config).can_update


def fill(file: Path, *, but: int = 0) -> None:
    """Let `file` take all free room of its disk, except for so many bytes."""
    file.unlink(missing_ok=True)
    with file.open("wb") as opened:
        os.posix_fallocate(opened.fileno(), 0, shutil.disk_usage(file.parent).free - but)


@pytest.mark.needs("root")
async def test_on_a_full_disk_a_repair_is_refused_at_once_or_reaches_its_command(
    members: Members,
) -> None:
    n1, n2 = await pair(members)
    await n2.stop(False)
    source, repair = upstream(n1), Repair(lambda *_: None)
    with pg.small_disk(members.root / "small", 400) as disk:
        ran = members.root / "archive" / "ran"
        methods = (updating(f"touch {ran}; false"),)
        config = config_with(n2.config, data_dir=disk / "data", replica_methods=methods)
        pg.copy_tree(n2.config.data_dir, config.data_dir)
        pg.copy_tree(n2.config.state_dir, config.state_dir)
        for free in (0, 4 << 10, 16 << 10, 1 << 20, 8 << 20):
            fill(disk / "filler", but=free)
            try:
                await repair.begin(config, source, basebackup=False, may_be_only_copy=False)
                break
            except Refused:
                assert (config.data_dir / "PG_VERSION").exists()
        assert free > 0 and directory.is_unfinished(config)
        fill(disk / "more")
        with pytest.raises(Refused):
            await repair.resume(config, source, basebackup=False)
        assert ran.exists()
