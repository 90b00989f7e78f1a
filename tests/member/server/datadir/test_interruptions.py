"""Work on a data directory is interrupted or meets damage, and loses nothing by that."""

import errno
import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.wal_names import segment_name
from pgregent.core.errors import Refused
from pgregent.member.server.datadir import swap
from pgregent.member.server.datadir.repair import directory, own_wal
from pgregent.member.server.server_config import ServerConfig, UpstreamCluster
from pgregent.member.server.storage import tablespaces
from pgregent.postgres.conf import agent_files
from pgregent.postgres.datadir import pg_rewind
from tests.member.server.datadir.diverging import fork
from tests.member.server.datadir.repair_helpers import pair
from tests.member.server.storage import layout
from tests.member.server.storage.layout import write
from tests.rigs.durability import all_synced
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import Members, upstream
from tests.rigs.refusals import refused

WAITING = [segment_name(1, number, 1 << 24) for number in (8, 9)]


@pytest.fixture
def config(tmp_path: Path) -> ServerConfig:
    return layout.member(tmp_path)


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_each_unarchived_segment_is_on_disk_before_its_original_goes(
    config: ServerConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_interrupted: bool
) -> None:
    def rename(source: Path, _: Path) -> None:
        if source.name == WAITING[0]:
            raise OSError(errno.EXDEV, "another disk")
        raise Refused("the host has lost power")

    for name in WAITING:
        write(tmp_path / "wal" / name, "commits")
        write(tmp_path / f"wal/archive_status/{name}.ready")
    directory.take_away(config, can_update=True)
    record = directory.read_record(config)
    with all_synced(tmp_path):
        if is_interrupted:
            monkeypatch.setattr(os, "rename", rename)
            with refused("", "lost power"):
                directory.move_own_files_out(config, record)
        else:
            directory.move_own_files_out(config, record)
    moved = sorted(file.name for file in Path(record.own_files).glob("pg_wal/*"))
    assert moved == (WAITING[:1] if is_interrupted else WAITING)


def test_the_old_directory_is_out_of_the_way_on_disk_before_the_new_one_moves(
    config: ServerConfig, tmp_path: Path
) -> None:
    """The replacement ends half-way, because there is no new directory."""
    (config.data_dir / layout.LINK).unlink()
    with all_synced(tmp_path), pytest.raises(FileNotFoundError):
        swap.swap(config)
    assert list(tmp_path.glob("main.aside-*/PG_VERSION"))


def test_an_old_directory_that_cannot_be_removed_is_named_and_holds_up_no_other(
    config: ServerConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    asides = [write(tmp_path / f"main.aside-{n}/PG_VERSION").parent for n in range(3)]

    def remove(_: ServerConfig, aside: Path) -> None:
        if aside == asides[0]:
            raise OSError(errno.EIO, "a failing disk")
        shutil.rmtree(aside)

    monkeypatch.setattr(tablespaces, "remove_old_data_dir", remove)
    with refused("", asides[0].name):
        swap.remove_older_asides(config)
    assert [aside.exists() for aside in asides] == [True, False, True]


async def test_a_former_primary_without_its_wal_disk_is_known_to_have_diverged(
    members: Members,
) -> None:
    n1, n2 = await pair(members)
    await fork(n1, n2)
    await n1.stop(False)
    shutil.rmtree(n1.config.data_dir / "pg_wal")
    with refused("only_copy"):
        await own_wal.save_diverged(n1.config, upstream(n2), may_be_only_copy=True)


@pytest.mark.postgresql(15)
async def test_in_a_standby_cluster_a_member_may_be_ahead_of_its_source(
    servers: pg.Servers,
) -> None:
    """The upstream cluster has that WAL too."""
    primary = await servers.primary("upstream", fsync="off")
    leader = await servers.standby("n1", primary, fsync="off")
    leader.stop()
    leader.set_role(agent_files.Role())
    await leader.start()
    await primary.execute("CREATE TABLE later ()")
    ahead = await servers.standby("n2", primary, fsync="off")
    ahead.stop()
    config = replace(
        layout.member(servers.root),
        data_dir=ahead.data_dir,
        bin_dir=servers.bin_dir,
        superuser=pg.ADMIN,
        upstream_cluster=UpstreamCluster(host="", port="", slot=""),
    )
    source = Upstream(name="n1", host="127.0.0.1", port=leader.port)
    assert await own_wal.save_diverged(config, source, may_be_only_copy=True) is None


@pytest.mark.postgresql(15)
async def test_a_standbys_recovery_is_ended_with_its_own_configuration_or_not_at_all(
    servers: pg.Servers,
) -> None:
    data = servers.root / "data"
    pg.copy_tree(servers.template, data)
    elsewhere = (data / "postgresql.conf").rename(servers.root / "postgresql.conf")
    with refused("", "single-user mode failed"):
        await pg_rewind._finish_recovery(servers.bin_dir, data, servers.owner, None)
    write(data / "standby.signal")
    await pg_rewind._finish_recovery(servers.bin_dir, data, servers.owner, elsewhere)
    assert not (data / "standby.signal").exists()
