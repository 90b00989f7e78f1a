"""A rewind, a recovery or a repair meets a fault of its tools or files, and says so or copes."""

import errno
import os
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.utilities.wal_names import segment_name
from pgregent.core.errors import Refused
from pgregent.core.reasons import REWIND_NOT_BEGUN
from pgregent.member.server.datadir import recovery, replica_method, rewind_wal, swap
from pgregent.member.server.datadir.repair import directory
from pgregent.member.server.datadir.source_version import other_bin_dir
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby import upstream_host
from pgregent.member.server.storage import tablespaces
from pgregent.postgres.datadir import pg_rewind
from pgregent.postgres.system import postmaster
from tests.member.server.archive.restore_command_helpers import recycle_wal
from tests.member.server.datadir.diverging import follows
from tests.member.server.datadir.rewind_helpers import diverged, segments
from tests.member.server.storage import layout
from tests.member.server.storage.layout import link, write
from tests.rigs.durability import all_synced
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import Members, run, shown, upstream
from tests.rigs.refusals import refused


@pytest.fixture
def config(tmp_path: Path) -> ServerConfig:
    return layout.member(tmp_path)


async def test_a_source_without_a_host_is_not_looked_for_on_the_local_socket(
    config: ServerConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(upstream_host, "session")
    assert await other_bin_dir(config, Upstream(name="archive", host="", port=5432)) is None


async def test_a_command_does_not_run_beside_tablespaces_that_are_in_use(
    config: ServerConfig, tmp_path: Path
) -> None:
    link(tmp_path / "main.before-restore-1/pg_tblspc/7", tmp_path)
    method = ReplicaMethod(name="mine", command=("false",))
    source = Upstream(name="n1", host="", port=1)
    with refused("", "could overwrite the tablespaces"):
        await replica_method.create_replica(config, method, tmp_path / "new", source, source)


def test_unarchived_wal_on_another_disk_survives_a_loss_of_power_during_a_repair(
    config: ServerConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def rename(source: str, target: str) -> None:
        if Path(source).parent == tmp_path / "wal":
            raise OSError(errno.EXDEV, "another disk")
        os.replace(source, target)

    name = segment_name(1, 9, 1 << 24)
    write(tmp_path / "wal" / name, "commits")
    write(tmp_path / f"wal/archive_status/{name}.ready")
    directory.take_away(config, can_update=True)
    monkeypatch.setattr(os, "rename", rename)
    with all_synced(tmp_path):
        directory.move_own_files_out(config, directory.read_record(config))
    [kept] = tmp_path.glob(f"main.before-repair-*/pg_wal/{name}")
    assert kept.read_text() == "commits"


@pytest.mark.postgresql(15)
async def test_a_long_replay_keeps_only_its_last_segments(servers: pg.Servers) -> None:
    place = servers.root / "restored"
    pg.copy_tree(servers.template, place)
    config = replace(layout.member(servers.root), data_dir=place, bin_dir=servers.bin_dir)
    replay = recovery._Replay(config)
    names = [segment_name(1, number, 1 << 24) for number in range(100, 140)]
    for count, name in enumerate(names, 1):
        write(place / "pg_wal" / name)
        write(place / f"pg_wal/archive_status/{name}.done")
        if count % 10 == 0:
            write(place / recovery._FETCHED, "\n".join(names[:count]) + "\n0000")
            assert name in replay.advance()
            assert replay._read == count * 25, "the list is read again from its beginning"
    kept = names[-recovery.KEPT_SEGMENTS - 1 :]
    assert [name for name in names if (place / "pg_wal" / name).exists()] == kept
    assert [name for name in names if any(place.glob(f"pg_wal/*/{name}.done"))] == kept


async def test_a_failed_preparation_of_a_rewind_removes_the_wal_that_it_has_restored(
    members: Members,
) -> None:
    n1, n2 = await diverged(members)
    ((name,),) = await shown(n1, "SELECT pg_walfile_name(pg_current_wal_lsn())")
    await recycle_wal(n1, segments=5)
    await n1.stop(False)
    archived = sorted(members.root.glob(f"archive/{str(name)[:16]}????????"))
    lacking = archived[archived.index(members.root / "archive" / str(name)) + 2]
    aside = lacking.rename(members.root / "aside")
    before = segments(n1)
    with refused("", lacking.name):
        await n1.prepare_rewind(upstream(n2))
    assert segments(n1) == before

    aside.rename(lacking)
    await n1.prepare_rewind(upstream(n2))


async def test_a_rewind_is_not_stopped_by_a_pid_that_another_process_has_now(
    members: Members,
) -> None:
    n1, n2 = await diverged(members)
    data_dir = n1.config.data_dir
    await n1.stop(False)
    for step in (n1.prepare_rewind, n1.rewind):
        write(data_dir / "postmaster.pid", f"{os.getpid()}\n{data_dir}\n1\n")
        copy = n1.config.state_dir / postmaster.PID_FILE_COPY
        copy.write_bytes(postmaster.pid_file_head(data_dir))
        await step(upstream(n2))
        assert not (data_dir / "postmaster.pid").exists()
    await follows(members, n1, n2)


async def test_without_a_host_only_a_command_can_clone(members: Members) -> None:
    server = await members.add("n1")
    with refused("", "standby_cluster.host is not set"):
        await server.prepare_clone(Upstream(name="the archive", host="", port=0))


async def test_a_primary_that_has_crashed_is_rewound(members: Members) -> None:
    n1, n2 = await diverged(members)
    # pg_rewind's own crash recovery would remove the WAL of the last common checkpoint.
    await run(n1, "SELECT pg_create_physical_replication_slot('keeps_wal', true)")
    await n1.stop(True)
    await n1.prepare_rewind(upstream(n2))
    await n1.rewind(upstream(n2))
    await follows(members, n1, n2)


async def test_a_failure_after_pg_rewind_has_ended_is_not_called_harmless(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise Refused("the disk is full")

    n1, n2 = await diverged(members)
    await n1.stop(False)
    await n1.prepare_rewind(upstream(n2))
    monkeypatch.setattr(pg_rewind, "BEGINS_WRITING", "a line that this pg_rewind does not print")
    monkeypatch.setattr(rewind_wal, "put_back", fail)
    with pytest.raises(Refused, match="disk is full") as failure:
        await n1.rewind(upstream(n2))
    assert failure.value.code != REWIND_NOT_BEGUN


def test_two_directories_are_set_aside_within_one_second(
    config: ServerConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tablespaces, "timestamp_name", lambda: "20270101T000000")
    first = swap._next_aside(config.data_dir)
    first.mkdir()
    assert swap._next_aside(config.data_dir) > first
