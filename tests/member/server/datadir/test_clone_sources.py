"""Which real sources a clone is taken from, and when an earlier clone is used again."""

import os
import time
from dataclasses import replace

import pytest

from pgregent.common.ports.postgres import Donor, Upstream
from pgregent.common.utilities.atomic_files import make_dir
from pgregent.common.utilities.timeline_history import fork_point
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.datadir import clone, replacement, room, source_version
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import UpstreamCluster
from pgregent.postgres.wal.timelines import read_history
from tests.member.server.archive.restore_command_helpers import add, recycle_wal, rows
from tests.member.server.datadir.clone_sources_helpers import script, temporary_slots
from tests.member.server.datadir.diverging import follows, fork, start_pair
from tests.rigs.durability import all_synced
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import NOBODY, Members, run, shown, upstream
from tests.rigs.refusals import refused

ARCHIVE = Upstream(name="the archive", host="", port=0)


def in_standby_cluster(server: LocalServer) -> None:
    site = UpstreamCluster(host="", port="", slot="")
    server.config = replace(server.config, upstream_cluster=site)


async def is_reused(server: LocalServer, source: Upstream) -> bool:
    """Prepare a clone, and return whether the earlier one has been kept."""
    mark = clone.new_data_dir(server.config) / "mark"
    mark.touch()
    await server.prepare_clone(source)
    return mark.exists()


def let_expire(server: LocalServer) -> None:
    then = time.time() - clone.RESTORED_CLONE_TTL - 1
    os.utime(server.config.state_dir / clone.INFO_FILE, (then, then))


async def test_a_clone_is_not_reused_for_another_cluster_or_without_its_wal(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replacement, "UNUSED_AFTER", 3600.0)
    n1, n2, stranger = [await add(members, name, "") for name in ("n1", "n2", "stranger")]
    await members.start_primary(n1)
    await run(n1, "CREATE TABLE public.t (t int)")
    await n2.prepare_clone(upstream(n1))
    await n2.prepare_clone(upstream(n1), basebackup=True)

    async def has_slots(count: int) -> bool:
        return await temporary_slots(n1) == count

    await pg.eventually("only the last clone keeps WAL", lambda: has_slots(1))
    await run(n1, "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots")
    await recycle_wal(n1)
    assert not await is_reused(n2, upstream(n1))

    stranger.config = config_with(stranger.config, initdb=("--no-sync",))
    await stranger.initdb()
    await stranger.start("", "", None, False, members.deadline)
    await stranger.ensure_roles()
    await stranger.admit()
    await run(stranger, "SELECT pg_create_physical_replication_slot('keeps_wal', true)")
    assert not await is_reused(n2, upstream(stranger))
    assert not await is_reused(n2, upstream(n1))


async def test_only_a_standby_cluster_reuses_a_clone_for_a_standby_or_a_silent_source(
    members: Members,
) -> None:
    n1, n2, n3 = [await add(members, name, "") for name in ("n1", "n2", "n3")]
    await start_pair(members, n1, n2)
    await n3.prepare_clone(upstream(n2))
    assert not await is_reused(n3, upstream(n2))
    plain = n3.config
    in_standby_cluster(n3)
    assert await is_reused(n3, upstream(n2))
    await n2.stop(False)
    assert await is_reused(n3, upstream(n2))
    n3.config = plain
    with pytest.raises(Unavailable):
        await n3.prepare_clone(upstream(n2))
    in_standby_cluster(n3)
    let_expire(n3)
    with pytest.raises(Unavailable):
        await n3.prepare_clone(upstream(n2))


async def test_a_donors_clone_is_used_only_if_it_can_follow_the_primary(members: Members) -> None:
    n1, n2, n3 = [await add(members, name, "") for name in ("n1", "n2", "n3")]
    await start_pair(members, n1, n2)
    await n3.prepare_clone(upstream(n1), Donor(upstream(n2), 1))
    assert "FROM: standby" in (clone.new_data_dir(n3.config) / clone.BACKUP_LABEL).read_text()
    await fork(n1, n2)
    # The new primary has WAL at the positions of the old one's clone.
    await run(n2, "SELECT pg_create_physical_replication_slot('keeps_wal', true)")
    await run(n2, *("SELECT pg_switch_wal()", "INSERT INTO public.t VALUES (0)") * 3)
    for primary, donor in ((n2, Donor(upstream(n1), 2)), (n1, Donor(upstream(n2), 2))):
        with refused("", "cannot follow"):
            await n3.prepare_clone(upstream(primary), donor, basebackup=True)
        assert not list(n3.config.data_dir.parent.glob("data.new*"))
    with refused("", "cannot follow"):
        await n3.prepare_clone(upstream(n2), Donor(upstream(n2), 1))

    async def keeps_no_wal() -> bool:
        return not await temporary_slots(n2)

    await pg.eventually("the refused clones keep no WAL", keeps_no_wal)


@pytest.mark.parametrize("mode", [0o700, 0o750])
async def test_a_clone_has_the_group_access_of_its_source(members: Members, mode: int) -> None:
    n1, n2 = await members.add("n1"), await members.add("n2")
    await members.start_primary(n1)
    await n1.stop(False)
    n1.config.data_dir.chmod(mode)
    (n1.config.data_dir / "PG_VERSION").chmod(mode & 0o640)
    await n1.start("", "", None, False, members.deadline)
    await n2.clone(upstream(n1))
    assert n2.config.data_dir.stat().st_mode & 0o777 == mode


async def test_without_a_server_a_command_restores_a_clone_that_expires(members: Members) -> None:
    n1 = await members.add("n1")
    assert await source_version.other_bin_dir(n1.config, ARCHIVE) is None
    with refused("", "only a command"):
        await n1.prepare_clone(ARCHIVE)
    copy = f'cp -aT {members.template} "$PGDATA"; rm "$PGDATA"/pg_wal/0*'
    n1.config = config_with(n1.config, replica_methods=(script(copy),))
    with pytest.raises((Refused, OSError)):
        await n1.prepare_clone(ARCHIVE)
    assert not list(n1.config.data_dir.parent.glob("data.new*"))
    labelled = script(f'{copy}; touch "$PGDATA"/backup_label')
    n1.config = config_with(n1.config, replica_methods=(labelled,))
    commands_files = (f"data.new{'/*' * depth}" for depth in (1, 2, 3))
    with all_synced(n1.config.data_dir.parent, *commands_files, "data.pgregent/copy.pgpass"):
        await n1.prepare_clone(ARCHIVE)
    assert await is_reused(n1, ARCHIVE)
    let_expire(n1)
    assert not await is_reused(n1, ARCHIVE)


@pytest.mark.needs("root")
async def test_a_lack_of_room_is_reported_whichever_method_has_met_it(members: Members) -> None:
    n1 = await members.add("n1")
    failing = script("exit 1")
    filling = script('mkdir -p "$PGDATA"; cat /dev/zero > "$PGDATA"/filler')
    with pg.small_disk(members.root / "disk", 8) as disk:
        disk.chmod(0o777)
        n1.config.data_dir.symlink_to(disk / "data")
        for methods in ((failing, failing), (filling, failing, failing), (failing, filling)):
            n1.config = config_with(n1.config, replica_methods=methods)
            with pytest.raises(Refused) as failure:
                await n1.prepare_clone(ARCHIVE)
            assert isinstance(failure.value, room.NoRoom) is (filling in methods)


@pytest.mark.parametrize("of_standby", [False, True])
async def test_without_a_primary_a_backup_gets_the_archived_wal_of_its_timeline(
    members: Members, of_standby: bool
) -> None:
    archive, backup = members.root / "archive", members.root / "backup"
    n1, n2, n3 = [await add(members, name, f"cp {archive}/%f %p") for name in ("n1", "n2", "n3")]
    await start_pair(members, n1, n2)
    await n2.seal(1, NOBODY)
    await n1.stop(True)
    await n2.promote(2, "")
    await n2.checkpoint()
    if of_standby:
        await n1.clone(upstream(n2))
        await follows(members, n1, n2)
    await n3.prepare_clone(upstream(n1 if of_standby else n2))
    clone.new_data_dir(n3.config).rename(backup)
    system_id = (await n2.observe()).system_id
    copy = script(f'cp -aT {backup} "$PGDATA"', no_leader=True)
    needs_primary = script(f"touch {archive}/ran; exit 1")
    complete = config_with(n3.config, replica_methods=(needs_primary, copy))
    n3.config = replace(complete, restore_command="")
    await n3.restore_backup(system_id, 2)  # The backup's own WAL is enough.
    for file in backup.glob("pg_wal/0*"):
        file.unlink()
    with refused("wal_missing"):
        await n3.restore_backup(system_id, 2)
    assert not list(n3.config.data_dir.parent.glob("data.new*"))

    await run(n2, "INSERT INTO public.t VALUES (2)")
    ((last,),) = await shown(n2, "SELECT pg_walfile_name(pg_switch_wal())")
    await pg.eventually("all is archived", (archive / str(last)).exists)
    n3.config = complete
    await n3.restore_backup(system_id, 2)
    assert (n3.config.data_dir / "pg_wal/00000002.history").exists()
    await n3.start("", NOBODY, None, True, members.deadline)

    async def has_all() -> bool:
        return await rows(n3) == await rows(n2)

    await pg.eventually("n3 has the archived rows", has_all)
    assert not (archive / "ran").exists()


async def test_a_donor_needs_a_checkpoint_after_its_newest_tablespace(
    members: Members,
) -> None:
    """The primary stands in for the donor, because members here cannot share a tablespace."""
    n1, n2 = await members.add("n1"), await members.add("n2")
    await members.start_primary(n1)
    await n1.admit()
    make_dir(members.root / "cold", members.owner)
    await run(n1, f"CREATE TABLESPACE cold LOCATION '{members.root}/cold'")
    with refused("", "newer than the last restartpoint"):
        await n2.prepare_clone(upstream(n1), Donor(upstream(n1), 1))
    with refused("shared_tablespace"):
        await n2.prepare_clone(upstream(n1))
    await n1.checkpoint()
    with refused("shared_tablespace"):
        await n2.prepare_clone(upstream(n1), Donor(upstream(n1), 1))


async def test_a_clone_follows_a_later_timeline_only_if_it_ends_at_the_fork_or_before(
    members: Members,
) -> None:
    n1, n2, n3 = [await add(members, name, "") for name in ("n1", "n2", "n3")]
    await start_pair(members, n1, n2)
    await fork(n1, n2)
    at = fork_point(read_history(n2.config.data_dir, 2), 1)
    assert at is not None
    system_id = (await n1.observe()).system_id

    async def can_follow(
        source: LocalServer, timeline: int, end_lsn: int, of: str = system_id
    ) -> bool:
        info = clone.CloneInfo(
            source="n1", system_id=of, timeline=timeline, end_lsn=end_lsn, label=""
        )
        return await clone._can_follow(n3.config, info, upstream(source))

    assert await can_follow(n2, 1, at) and not await can_follow(n2, 1, at + 1)
    assert await can_follow(n2, 2, at + 1) and not await can_follow(n1, 2, at)
    assert not await can_follow(n2, 2, at + 1, of="7"), "it is another cluster's"
    # In a standby cluster, the source may be a standby that has yet to reach the clone's timeline.
    await run(n1, "SELECT pg_create_physical_replication_slot('keeps_wal', true)")
    await n1.stop(False)
    await n1.start("", NOBODY, None, True, members.deadline)
    await n1.admit()
    in_standby_cluster(n3)
    assert await can_follow(n1, 2, at)


async def test_a_commands_clone_is_on_disk_before_it_is_recorded_with_its_end_of_wal(
    members: Members,
) -> None:
    n1 = await members.add("n1")
    backup = n1.config.data_dir.with_name("backup")
    pg.copy_tree(members.template, backup)
    (backup / clone.BACKUP_LABEL).touch()
    (backup / f"pg_wal/00000002{5:016X}").write_bytes(b"record".ljust(1 << 24, b"\0"))
    said = backup.with_name("log") / "said"
    moving = script(f'echo "$@" > {said}; rm -rf "$PGDATA"; mv {backup} "$PGDATA"')
    n1.config = config_with(n1.config, replica_methods=(replace(moving, gets_parameters=True),))
    with all_synced(n1.config.data_dir.parent, "said", "copy.pgpass", "create_replica.log"):
        await n1.prepare_clone(ARCHIVE)
    info = clone.completed_clone(n1.config)
    assert info is not None and (info.timeline, info.end_lsn) == (2, (5 << 24) + len("record"))
    assert said.read_text().endswith(" --connstring=\n")


async def test_a_source_without_a_free_slot_is_cloned_all_the_same(
    members: Members, caplog: pytest.LogCaptureFixture
) -> None:
    n1, n2 = await members.add("n1"), await members.add("n2")
    await members.start_primary(n1)
    slots = "generate_series(1, current_setting('max_replication_slots')::int) n"
    await run(n1, f"SELECT pg_create_physical_replication_slot('taken_' || n) FROM {slots}")
    config = config_with(n2.config, basebackup=("--no-slot",))
    assert await clone.ensure(config, upstream(n1)) is None
    assert clone.completed_clone(config) is not None and "could not reserve WAL" in caplog.text
