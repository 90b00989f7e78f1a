"""What a member reports, stops, releases and removes when its data directory is replaced."""

import asyncio
import os
import signal
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.member.server.conf import first_hba, tls_files
from pgregent.member.server.datadir import clone, replacement, restore_without_primary, swap
from pgregent.member.server.datadir.repair import directory
from pgregent.member.server.datadir.replacement import Replacement
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.system import postmaster
from tests.member.server.archive.restore_command_helpers import add
from tests.member.server.datadir.clone_sources_helpers import script, temporary_slots
from tests.member.server.datadir.repair_helpers import updating_script
from tests.member.server.storage.layout import write
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import same_programs
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import Members, upstream
from tests.rigs.refusals import refused


class Member:
    """A member that has a clone of the running primary, but no server."""

    def __init__(self, members: Members, config: ServerConfig) -> None:
        self.primary, self.config = members.made[0], config
        self.source: Upstream = upstream(self.primary)
        self.reported: dict[Path, int] = {}
        self.replacement = Replacement(asyncio.to_thread, self.reported.__setitem__, same_programs)

    async def clone(self) -> None:
        await self.replacement.replace_with_clone(
            self.config, self.source, None, lambda: asyncio.sleep(0)
        )

    async def begin_repair(self) -> None:
        await self.replacement.begin_repair(
            self.config, self.source, basebackup=False, may_be_only_copy=False
        )

    def beside(self, kind: str) -> list[Path]:
        return sorted(self.config.data_dir.parent.glob(f"data.{kind}-*"))

    async def wait_for_slots(self, count: int) -> None:
        async def has_them() -> bool:
            return await temporary_slots(self.primary) == count

        await pg.eventually(f"the primary keeps WAL for {count} clones", has_them)


@pytest.fixture
async def member(members: Members) -> Member:
    n1 = await add(members, "n1", "")
    n2 = await add(members, "n2", f"cp {members.root}/archive/%f %p", **updating_script(members))
    await members.start_primary(n1)
    await n1.admit()
    made = Member(members, config_with(n2.config, replica_methods=()))
    await made.clone()
    # Only a standby's control file shows that it has no WAL of its own.
    await members.restart_standby(n2, n1)
    await n2.stop(False)
    return made


@pytest.mark.parametrize("updates", [False, True])
async def test_a_repair_reports_the_files_that_it_keeps_and_lets_old_directories_go(
    members: Members, member: Member, updates: bool
) -> None:
    data, state = member.config.data_dir, member.config.state_dir
    (state / swap.KEPT).unlink(missing_ok=True)
    await member.replacement.confirm_working(member.config)
    await pg.eventually("the clone has worked", (state / swap.KEPT).exists)
    asides = [write(data.with_name(f"data.aside-{n}") / "PG_VERSION").parent for n in (1, 2)]
    if updates:
        member.config = members.made[1].config
    waiting = max(data.glob("pg_wal/0*[0-9A-F]")).name
    write(data / f"pg_wal/archive_status/{waiting}.ready")
    write(data / "server.key", "of n2").chmod(0o666)
    write(data / "postmaster.pid", f"{os.getpid()}\n{data}\n1\n")
    (state / postmaster.PID_FILE_COPY).write_bytes(postmaster.pid_file_head(data))
    await member.begin_repair()
    assert not (directory.path(member.config) / "postmaster.pid").exists()
    with refused("", "only once there is a primary"):
        await member.replacement.restore_backup(member.config, "1", 1)
    await member.clone()

    [kept] = member.beside("before-repair")
    size = sum(file.stat().st_size for file in kept.rglob("*") if file.is_file())
    assert member.reported == {kept: size} and size >= 1 << 24
    (data / "server.key").unlink(missing_ok=True)
    tls_files.restore(member.config)
    assert (data / "server.key").read_text() == "of n2"
    await member.replacement.confirm_working(member.config)
    await pg.eventually("one old directory is left", lambda: member.beside("aside") == asides[1:])


async def test_a_member_keeps_its_files_although_a_command_overwrites_them(
    members: Members, member: Member
) -> None:
    member.config = members.made[1].config
    rules = write(member.config.data_dir / "pg_hba.conf", "host all all all reject")
    await member.begin_repair()
    await member.clone()
    assert rules.read_text() == "host all all all reject"
    assert list(member.reported) == member.beside("before-repair")


async def test_old_files_stay_while_a_process_of_the_failed_update_may_write_to_them(
    members: Members, member: Member
) -> None:
    orphan = members.root / "archive/orphan"
    leaving = replace(script(f"setsid sleep 600 & echo $! > {orphan}; exit 1"), keep_data=True)
    member.config = config_with(
        member.config, replica_methods=(leaving, ReplicaMethod(name="basebackup"))
    )
    await member.begin_repair()
    try:
        with refused("busy"):
            await member.clone()
    finally:
        os.kill(int(orphan.read_text()), signal.SIGKILL)
    assert (directory.path(member.config) / "base").exists()


async def test_a_server_that_was_started_manually_is_stopped_before_and_after_the_copy(
    member: Member,
) -> None:
    stops: list[bool] = []

    async def stop() -> None:
        stops.append(clone.completed_clone(member.config) is not None)

    await member.replacement.replace_with_clone(member.config, member.source, None, stop)
    assert stops == [False, True]
    await pg.eventually("the old directory is reported", lambda: bool(member.reported))
    assert list(member.reported) == member.beside("aside")


async def test_the_source_keeps_wal_until_the_clone_has_worked_or_is_given_up(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    config, replacing = member.config, member.replacement
    await member.wait_for_slots(1)
    await replacing.confirm_working(config)
    await member.wait_for_slots(0)

    await replacing.prepare_clone(config, member.source, None)
    await replacing.confirm_working(config)  # This is about the present data.
    await replacing.prepare_clone(config, member.source, None)
    holder = replacing._wal_holder
    assert holder is not None and not holder.closed
    await replacing.prepare_clone(config, member.source, None, reuse=False)
    assert holder.closed
    await member.wait_for_slots(1)

    # The time for an unused clone ends neither a later clone's slot nor that of an installed one.
    monkeypatch.setattr(replacement, "UNUSED_AFTER", 0)
    await replacing._release_if_unused(config, holder)
    await member.clone()
    holder = replacing._wal_holder
    assert holder is not None
    await replacing._release_if_unused(config, holder)
    assert not holder.closed
    await replacing.set_aside(config, lambda: None)
    await member.wait_for_slots(0)


async def test_a_backup_without_a_primary_is_neither_an_earlier_clone_nor_a_later_one(
    members: Members, member: Member
) -> None:
    backup = members.root / "archive/backup"
    await member.replacement.prepare_clone(member.config, member.source, None)
    pg.copy_tree(clone.new_data_dir(member.config), backup)
    (backup / "of the backup").touch()
    copy = script(f'cp -rT {backup} "$PGDATA"', no_leader=True)
    config = config_with(member.config, replica_methods=(copy,), restore_command="")
    system_id = (await member.primary.observe()).system_id
    await restore_without_primary.restore(config, system_id, 1)
    assert (clone.new_data_dir(config) / "of the backup").exists()
    assert clone.completed_clone(config) is None

    await member.replacement.restore_backup(config, system_id, 1)
    await pg.eventually("the old directory is reported", lambda: bool(member.reported))


async def test_a_directory_that_a_new_cluster_replaces_is_reported(members: Members) -> None:
    config = config_with((await members.add("n1")).config, initdb=("--no-sync",))
    write(config.data_dir / "notes", "mine")
    reported: dict[Path, int] = {}
    await Replacement(asyncio.to_thread, reported.__setitem__, same_programs).create(config)
    [aside] = config.data_dir.parent.glob("data.aside-*")
    await pg.eventually("it is reported", lambda: reported == {aside: len("mine")})
    rules = (config.data_dir / "pg_hba.conf").read_text()
    assert all(rule in rules for rule in first_hba.lines(config))
