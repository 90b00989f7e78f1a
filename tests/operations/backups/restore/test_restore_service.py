"""An agent prepares restores, undos and local copies with real recoveries. The tests share one
backup and its WAL, and each has its own member and its own copy of the archive."""

import asyncio
import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod
from pgregent.common.utilities.atomic_files import make_dir, write_file
from pgregent.common.utilities.timeline_history import STUB, history_name
from pgregent.common.utilities.typed_times import parse_time
from pgregent.core.state import State
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.server.datadir.running_test import RunningTest
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions.archiver import digest
from pgregent.operations.backups.restore import local_copy, ownership, prepare, workspace
from pgregent.operations.backups.restore.cut_over import old_data_dir
from pgregent.operations.backups.restore.messages import (
    ArchiveWal,
    CheckMember,
    PlanRestore,
    PreparedData,
    PrepareRestore,
    UndoPlan,
)
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.backups.restore.service import RestoreService
from pgregent.operations.backups.restore.workspace import Prepared
from pgregent.postgres.conf.setting_lines import parse_settings
from pgregent.postgres.connections import sql
from pgregent.postgres.system.postmaster import postmaster_of
from tests.operations.backups.restore.agents import node_of
from tests.operations.backups.restore.files import (
    link,
    prepared_in,
    restore_of,
    set_system_id,
    write,
)
from tests.operations.backups.restore.restores import ROWS, Cluster, Site, start_cluster
from tests.rigs.api import members
from tests.rigs.cluster.servers import bin_dir_of
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.refusals import refused
from tests.rigs.waiting import LIMIT_S

pytestmark = pytest.mark.postgresql(18)
STEP: dict[str, Any] = {"run": "test", "after": 0, "stopped": ()}
PLAN = STEP | {"may_change_version": True}
BACKUPS_COMMAND = "true original %p"
DYNAMIC = {"postgresql": {"parameters": {"archive_mode": "on", "archive_command": BACKUPS_COMMAND}}}


@dataclass(frozen=True)
class History:
    """The backup precedes the rows 1 to 3 on timeline 1, and row 4 on timeline 3. The server is
    stopped. The last segment of timeline 1 is partial, and has the rows 2 and 3."""

    cluster: Cluster
    before_2: str
    before_3: str
    """These are LSNs."""
    after_2: str
    """A time."""


async def write_history(servers: pg.Servers) -> History:
    cluster = await start_cluster(servers)
    write_file(cluster.config.data_dir / "patroni.dynamic.json", json.dumps(DYNAMIC), servers.owner)
    cluster.sql(
        "CREATE SUBSCRIPTION sub CONNECTION 'host=/none' PUBLICATION p WITH (connect = false)",
        "UPDATE pg_subscription SET subenabled = true",
        "ALTER SYSTEM SET work_mem = '7MB'",
        "ALTER SYSTEM SET dynamic_library_path = '$libdir:/own'",
    )
    await cluster.back_up("only")
    before_2 = cluster.sql("INSERT INTO t VALUES (1)", "SELECT pg_current_wal_lsn()")
    await cluster.archive_all()
    after_2 = cluster.insert(2)
    before_3 = cluster.sql("SELECT pg_current_wal_lsn()")
    cluster.insert(3)
    await cluster.fail_over()
    cluster.insert(4)
    await cluster.archive_all()
    cluster.server.stop()
    return History(cluster=cluster, before_2=before_2, before_3=before_3, after_2=after_2)


@pytest.fixture(scope="module")
def history(bin_dir: Path) -> Iterator[History]:
    with pg.servers_of(bin_dir) as servers:
        yield asyncio.run(write_history(servers))


class Member(Site):
    """It has no data at first, and the register names another cluster than the backup."""

    history: History
    state: State
    archive: Path

    @property
    def service(self) -> RestoreService:
        server = cast(Any, SimpleNamespace(config=self.config, backup_test=RunningTest()))
        return RestoreService(node_of(self.state), server, print)

    def set_parameters(self, **parameters: str) -> None:
        self.config = replace(self.config, parameters=parameters)

    def set_register(self, **changes: Any) -> None:
        register = replace(cast(Any, self.state.register), **changes)
        self.state.durable = replace(self.state.durable, register=register)

    async def get_data(self, place: Path) -> None:
        """Put the cluster's data there, and become a member of that cluster."""
        await self.run("cp", "-aL", self.history.cluster.config.data_dir, place)
        self.set_register(system_id=self.archive.name)
        self.state.postgres = Postgres(PgState.STOPPED, system_id=self.archive.name)

    async def prepare_as_agent(
        self, *, undo: bool = False, original_is_gone: bool = False, **target: Any
    ) -> tuple[PreparedData, Prepared]:
        wanted = RestoreRequest(**self.source, **target)
        request = PrepareRestore(
            **STEP, wanted=wanted, undo=undo, original_is_gone=original_is_gone
        )
        answer = await self.service.prepare(request, self.reports.append)
        saved = workspace.prepared(self.config)
        assert saved is not None
        return answer, saved

    def use_method(self, then: str = "true", **recovery: str) -> None:
        """Restore with a command that copies the backup, and `then` runs in the new directory."""
        script = f'cd "$PGDATA" && cp -a {self.source["backups"][0]}/only/. . && {then}'
        method = ReplicaMethod(name="mine", command=("sh", "-c", script), gets_parameters=False)
        fetch = f"cp {self.archive}/%f %p || cp {self.archive}/%f.partial %p"
        restoration = BackupBootstrap(method, {"restore_command": fetch, **recovery}, False)
        self.config = config_with(self.config, restoration=restoration)
        self.source = {"method": "mine"}


@pytest.fixture
def member(history: History, servers: pg.Servers) -> Member:
    root, original = servers.root, history.cluster
    config = replace(original.config, data_dir=root / "data", parameters={})
    make_dir(config.state_dir, config.owner)
    pg.copy_tree(original.archive.parent, root / "archive")
    made = Member(servers, config, {**original.source, "archive": str(root / "archive")})
    made.history, made.state = history, members.primary()
    made.archive = root / "archive" / original.archive.name
    return made


# --- a restore ---------------------------------------------------------------------------------


async def test_a_repeated_command_uses_the_recovered_data_with_the_present_passwords_and_files(
    member: Member,
) -> None:
    member.set_parameters(archive_mode="on", archive_command="my-script %p")
    right = member.config
    await member.get_data(right.data_dir)
    member.config = replace(right, superuser=sql.Credentials(user=pg.SUPERUSER, password="old"))
    _, first = await member.prepare_as_agent(time=member.history.after_2)
    member.config = right
    write_file(right.data_dir / "root.crt", "renewed", right.owner)
    answer, second = await member.prepare_as_agent(time=member.history.after_2)

    assert (second.path, second.own_archive_lines) == (first.path, None)
    assert (answer.system_id, answer.timeline) == (member.archive.name, 14)
    assert (answer.has_dynamic_config, answer.archiver) == (True, digest(BACKUPS_COMMAND))
    assert parse_time(answer.last_commit or "", "") <= parse_time(member.history.after_2, "")
    assert answer.size > 1 << 20
    assert (second.path / "root.crt").read_text() == "renewed"
    assert (second.path / "roles.due").exists() and not (second.path / "pgregent.planned").exists()
    assert await member.query(second.path, ROWS) == "1 2"


async def test_recovered_data_is_not_used_again_if_it_could_differ_or_its_timeline_is_taken(
    member: Member,
) -> None:
    await member.get_data(member.config.data_dir)
    member.set_parameters(archive_mode="on", archive_command="my-script %p")
    seen: list[Path] = []

    async def recovered_timeline(**target: Any) -> int:
        answer, saved = await member.prepare_as_agent(**target)
        assert saved.path not in seen and not any(path.exists() for path in seen)
        seen.append(saved.path)
        return answer.timeline

    lsn = member.history.before_2
    assert await recovered_timeline(time=member.history.after_2) == 14
    assert await recovered_timeline(lsn=lsn) == 14
    member.set_register(term=14)
    assert await recovered_timeline(lsn=lsn) == 25
    (member.archive / history_name(30)).write_bytes(STUB)
    assert await recovered_timeline(lsn=lsn) == 30 + 57


@pytest.mark.parametrize("uses_method", [False, True])
async def test_data_is_recovered_again_if_the_source_may_have_more_by_now(
    member: Member, uses_method: bool
) -> None:
    target = {"lsn": member.history.before_2} if uses_method else {}
    if uses_method:
        member.use_method()
    _, first = await member.prepare_as_agent(**target)
    _, second = await member.prepare_as_agent(**target)
    assert second.path != first.path


async def test_a_copy_of_another_cluster_archives_there_only_if_that_is_gone(
    member: Member,
) -> None:
    """Without an archive of its own, it then inherits the backup's settings."""

    async def keeps_own_settings(*, is_gone: bool) -> bool:
        data, saved = await member.prepare_as_agent(original_is_gone=is_gone, lsn=lsn)
        facts = {"system_id": data.system_id, "size": 0, "archiver": data.archiver}
        await member.service.check_member(CheckMember(**STEP, **facts, original_is_gone=is_gone))
        assert saved.original_is_gone == is_gone
        return saved.own_archive_lines is not None

    lsn = member.history.before_2
    assert await keeps_own_settings(is_gone=False)
    assert not await keeps_own_settings(is_gone=True)
    member.set_parameters(archive_mode="on", archive_command=BACKUPS_COMMAND)
    with refused("foreign_archive"):
        await keeps_own_settings(is_gone=False)
    assert await keeps_own_settings(is_gone=True)


async def test_an_agent_does_no_work_that_the_core_would_refuse(member: Member) -> None:
    member.state = members.primary(paused=True)
    with refused("paused"):
        await member.service.plan(PlanRestore(**PLAN, wanted=RestoreRequest()), print)
    with refused("paused"):
        await member.prepare_as_agent()


async def test_a_failover_during_the_copy_is_followed_unless_a_timeline_was_given(
    member: Member,
) -> None:
    later = member.servers.root / "later"
    later.mkdir()
    for file in member.archive.glob("00000003*"):
        shutil.move(file, later)
    wanted = RestoreRequest(**member.source)
    plans = [await member.service.plan(PlanRestore(**PLAN, wanted=wanted), print)]
    plans.append(await member.plan(timeline=1))
    for file in later.iterdir():
        shutil.move(file, member.archive)

    done = await prepare.prepare(member.config, cast(Any, plans[0]), 0, print)
    assert await member.query(done.path, ROWS) == "1 2 3 4"
    done = await prepare.prepare(member.config, cast(Any, plans[1]), 0, print)
    assert not list(done.path.glob("pg_wal/archive_status/00000001*.ready"))
    assert await member.query(done.path, ROWS) == "1 2 3"


async def test_a_timeline_that_a_copy_has_archived_during_the_restore_is_not_followed(
    member: Member,
) -> None:
    await member.get_data(member.config.data_dir)
    member.set_parameters(archive_mode="on", archive_command="my-script %p")
    planned = await member.plan()
    history = (member.archive / history_name(3)).read_text() + "3\t1/0\ta copy was promoted\n"
    (member.archive / history_name(4)).write_text(history)
    with refused("foreign_timeline"):
        await prepare.prepare(member.config, planned, 0, print)
    assert not workspace.leftovers(member.config)


async def test_wal_that_disappears_during_the_copy_does_not_end_the_recovery_early(
    member: Member,
) -> None:
    planned = await member.plan()
    lost = max(member.archive.glob(f"00000001{'?' * 16}"))
    lost.unlink()
    with refused("", lost.name):
        await prepare.prepare(member.config, planned, 0, print)


async def test_neither_a_later_gap_nor_the_members_own_timeline_hinders_a_given_target(
    member: Member,
) -> None:
    set_system_id(member.config.data_dir, int(member.archive.name))
    (member.config.data_dir / "pg_wal").mkdir()
    (member.archive / "000000030000000100000000").touch()
    assert await member.restored_rows(time=member.history.after_2, timeline=3) == "1 2"


async def test_the_commits_of_an_old_primary_after_the_fork_are_not_recovered(
    member: Member,
) -> None:
    """It has archived the segment with the fork, and its successor only a history file."""
    for file in member.archive.glob("00000003*"):
        file.unlink()
    (partial,) = member.archive.glob("*.partial")
    partial.rename(partial.with_suffix(""))
    (member.archive / history_name(3)).write_text(f"1\t{member.history.before_3}\tno target\n")
    assert await member.restored_rows(timeline=3) == "1 2"


async def test_a_backup_with_its_own_wal_needs_no_archived_segment(member: Member) -> None:
    """That WAL moves to the member's disk for WAL."""
    disk = member.servers.root / "disk"
    link(member.config.data_dir / "pg_wal", disk)
    for file in member.archive.glob("0*"):
        file.unlink()
    done = await member.prepare()
    assert (done.path / "pg_wal").resolve().name.startswith(f"{disk.name}.")
    assert (done.last_commit, await member.query(done.path, ROWS)) == (None, "")


async def test_the_commands_target_overrides_that_of_a_method(member: Member) -> None:
    """The member's WAL is on another disk, and the command restores no archive_status."""
    disk = member.servers.root / "disk"
    await member.get_data(data := member.config.data_dir)
    await member.run("mv", data / "pg_wal", disk)
    (data / "pg_wal").symlink_to(disk)
    member.use_method("rm -r pg_wal/archive_status", recovery_target_name="none")
    done = await member.prepare(above=20, lsn=member.history.before_2)
    assert (done.path / "pg_wal").resolve().name.startswith(f"{disk.name}.")
    assert done.timeline == 31
    enabled = "SELECT subenabled FROM pg_subscription"
    assert await member.query(done.path, ROWS, enabled) == "1\nf"


async def test_a_method_keeps_its_target_and_follows_the_given_timeline(member: Member) -> None:
    source = member.source
    member.use_method(recovery_target_lsn=member.history.before_2)
    assert await member.restored_rows() == "1"
    member.source = source
    member.use_method()
    assert await member.restored_rows(timeline=1) == "1 2 3"


async def test_a_method_must_not_link_pg_wal_to_a_directory_in_use(member: Member) -> None:
    used = member.servers.root / "used"
    member.use_method(f"mv pg_wal {used} && ln -s {used} pg_wal")
    with refused("", used):
        await member.prepare()


# --- an undo -----------------------------------------------------------------------------------


async def test_an_undo_promotes_the_old_data_once_and_leaves_its_files(member: Member) -> None:
    config = member.config
    last = restore_of(old_system_id=member.archive.name)
    await member.get_data(old := old_data_dir(config, last))
    write(config.data_dir, {"root.crt": "of the restored cluster"})
    set_system_id(config.data_dir, int(member.archive.name))
    member.set_register(restore=last, term=14)
    earlier = prepared_in(config, timeline=40)
    asked = PlanRestore(**PLAN, wanted=RestoreRequest(), undo=True)
    planned = await member.service.plan(asked, print)
    assert isinstance(planned, UndoPlan) and planned.size > 1 << 20
    assert (planned.old_data, planned.system_id) == (str(old), last.old_system_id)
    assert planned.archiver == digest(member.history.cluster.config.parameters["archive_command"])

    for _ in range(2):
        _, saved = await member.prepare_as_agent(undo=True)
        assert (saved.path, saved.timeline, saved.own_archive_lines) == (old, 25, None)
        member.state.postgres = Postgres(PgState.STOPPED, system_id="2")
    assert not earlier.path.exists() and not (old / "root.crt").exists()
    member.set_register(term=25)
    assert (await member.prepare_as_agent(undo=True))[0].timeline == 36
    assert await member.query(old, ROWS, "SELECT subenabled FROM pg_subscription") == "1 2 3 4\nt"


async def test_an_undo_replays_the_timelines_that_follow_the_last_checkpoint(
    member: Member,
) -> None:
    """A standby's control file can be a failover behind its WAL."""
    old = member.servers.root / "old"
    pg.copy_tree(Path(member.source["backups"][0], "only"), old)
    await member.run("cp", *member.archive.glob("0*"), old / "pg_wal")
    await prepare.prepare_undo(member.config, old, 0, print)
    assert await member.query(old, ROWS) == "1 2 3 4"


async def test_an_undo_needs_old_data_that_is_stopped_and_of_this_version(member: Member) -> None:
    with refused("nothing_to_undo"):
        await member.prepare_as_agent(undo=True)
    member.set_register(restore=restore_of())
    with refused("no_old_data"):
        await member.prepare_as_agent(undo=True)
    (old := old_data_dir(member.config, restore_of())).mkdir()
    with refused("", old, "undone"):
        await member.prepare_as_agent(undo=True)
    write(old, {"PG_VERSION": "17\n"})
    with refused("wrong_major_version", "PostgreSQL 17"):
        await member.prepare_as_agent(undo=True)
    shutil.rmtree(old)
    server = await member.servers.primary(old.name)
    with refused("", old, postmaster_of(server.data_dir)):
        await member.prepare_as_agent(undo=True)


async def test_an_undo_is_refused_if_the_data_directory_cannot_be_renamed(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os.path, "ismount", lambda _: True)
    with refused("", "mount point"):
        await member.service.plan(PlanRestore(**PLAN, wanted=RestoreRequest(), undo=True), print)
    with refused("", "mount point"):
        await member.prepare_as_agent(undo=True)


# --- each member's archive ---------------------------------------------------------------------


async def check(member: Member, system_id: str, *, size: int = 0, **fields: Any) -> None:
    await member.service.check_member(CheckMember(**STEP, system_id=system_id, size=size, **fields))


async def test_a_member_refuses_data_whose_wal_it_would_put_into_a_used_directory(
    member: Member,
) -> None:
    push = f"pgregent wal-archive push --archive {member.archive.parent} %p"
    member.set_parameters(archive_mode="on", archive_command=push)
    other = member.archive.name
    with refused("foreign_archive", member.archive):
        await check(member, other)
    await check(member, other, original_is_gone=True)
    await check(member, other, undo=True, archiver=digest(push))
    await check(member, "2")
    await check(member, "")  # A method has not restored its backup yet.
    member.set_register(system_id=other)
    await check(member, other)


async def test_a_member_refuses_data_if_it_cannot_tell_its_own_archive(member: Member) -> None:
    member.set_parameters(archive_mode="sometimes")
    with refused("", "doctor"):
        await check(member, "2")
    use_pgbackrest(member, "no JSON")
    with refused("", "pgbackrest info"):
        await check(member, "2")


async def test_a_member_needs_room_only_if_it_will_clone(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    full = shutil.disk_usage(member.archive)._replace(free=0)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: full)
    await check(member, "")
    with refused("no_space"):
        await check(member, "", size=1)


def use_pgbackrest(member: Member, info: str) -> Path:
    """Archive with a program that has this `info`. Return the file that stanza-upgrade creates."""
    root = member.servers.root
    script = f"#!/bin/sh\ncase $* in *stanza-upgrade) : > {root}/upgraded;; *) echo {info};; esac\n"
    write_file(root / "pgbackrest", script, member.config.owner, mode=0o700)
    member.set_parameters(archive_mode="on", archive_command=f"{root}/pgbackrest archive-push %p")
    return root / "upgraded"


async def test_the_stanza_follows_a_restore_of_another_cluster_after_the_cut_over(
    member: Member,
) -> None:
    server = await member.servers.primary("data")
    member.config = replace(member.config, port=server.port)

    async def upgrades(info: str = "[]", **fields: bool) -> bool:
        (upgraded := use_pgbackrest(member, info)).unlink(missing_ok=True)
        outcome = await member.service.archive(ArchiveWal(**STEP, **fields), print)
        assert outcome.code == "archiving_off"  # The server has not been restarted.
        return upgraded.exists()

    assert not await upgrades(original_is_gone=True)
    member.set_register(restore=restore_of(old_system_id=members.SYSTEM_ID))
    assert not await upgrades()
    assert await upgrades("unreadable", original_is_gone=True)
    member.set_register(restore=restore_of(old_system_id="2"))
    assert await upgrades()
    assert not await upgrades(before=True)
    assert not await upgrades("unreadable")
    assert not await ownership.owns_stanza(member.config, "cp %p /archive", restore_of(), "2")


# --- a local copy ------------------------------------------------------------------------------


def query_copy(config: ServerConfig, copy: local_copy.LocalCopy, *queries: str) -> list[str]:
    login = ("-h", copy.socket_dir, "-p", str(copy.port), "-U", copy.user, "-w", "postgres")
    argv = [config.bin_dir / "psql", "-XAt", *(f"--command={one}" for one in queries), *login]
    return subprocess.check_output(argv, text=True, timeout=LIMIT_S).splitlines()


async def test_a_local_copy_has_only_the_settings_that_its_data_needs(member: Member) -> None:
    member.set_parameters(max_connections="10", max_locks_per_transaction="99", port="1")
    config, directory = member.config, member.servers.root / "copy"
    request = RestoreRequest(**member.source, timeline=1)
    copy = await local_copy.make(config, request, directory, print)
    assert sorted(os.listdir(directory)) == ["data", "pgregent.copy"]
    assert parse_time(copy.last_commit or "", "") > parse_time(member.history.after_2, "")
    assert "archive_command" not in parse_settings((copy.data_dir / "postgresql.conf").read_text())
    assert not (copy.data_dir / "pg_ident.conf").read_text()

    await local_copy.start(config, copy)
    try:
        pid = postmaster_of(copy.data_dir)
        names = ("max_connections", "max_locks_per_transaction", "dynamic_library_path", "work_mem")
        found = query_copy(config, copy, ROWS, *(f"SHOW {name}" for name in names))
        assert found == ["1 2 3", "100", "99", "$libdir:/own", "4MB"]
    finally:
        await local_copy.remove(config, directory)
    assert not directory.exists()
    await pg.eventually("the server ends", lambda: not os.path.exists(f"/proc/{pid}/exe"))


async def test_a_local_copy_does_not_follow_a_link_of_the_backup(member: Member) -> None:
    root = member.servers.root
    pg.copy_tree(Path(member.source["backups"][0], "only"), backup := root / "backup")
    link(backup / "pg_tblspc/16384", root / "in use")
    await member.run("sh", "-c", f"cd {backup} && tar -cf base.tar --exclude=base.tar .")
    request = RestoreRequest(backups=(str(backup),), archive=member.source["archive"])
    with refused("", root / "in use"):
        await local_copy.make(member.config, request, root / "copy", print)


async def test_only_a_command_that_checks_all_members_may_restore(
    member: Member,
) -> None:
    member.config = replace(member.config, bin_dir=bin_dir_of(16))
    request = PlanRestore(**STEP, wanted=RestoreRequest(**member.source))
    with refused("old_release"):
        await member.service.plan(request, print)
    planned = await member.service.plan(replace(request, may_change_version=True), print)
    assert planned.other_major == 18


async def test_the_data_of_a_method_is_recovered_with_the_programs_of_its_version(
    member: Member,
) -> None:
    backup = member.history.cluster.servers.root / "backups/only"
    command = ("sh", "-c", f'cp -a {backup}/. "$PGDATA"')
    method = ReplicaMethod(name="mine", command=command, gets_parameters=False)
    settings = {"restore_command": f"cp {member.archive}/%f %p", "recovery_target": "immediate"}
    restoration = BackupBootstrap(method=method, recovery=settings, keep_existing=False)
    member.config = config_with(member.config, bin_dir=bin_dir_of(16), restoration=restoration)
    member.source = {"method": "mine"}
    answer, _ = await member.prepare_as_agent()
    assert (answer.other_major, answer.system_id) == (18, member.archive.name)
