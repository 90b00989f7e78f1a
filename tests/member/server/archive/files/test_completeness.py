"""Which work for the archive begins and ends as a member's server starts, changes and stops."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.postgres import FOLLOWED, ArchiveIncomplete, Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.wal_names import segment_name
from pgregent.core.errors import Refused
from pgregent.core.types.observation import Divergence, PgState, Postgres
from pgregent.member.server.archive import spool
from pgregent.member.server.archive.completeness import AFTER_PROMOTION, Archiving, restart_delay
from pgregent.member.server.archive.passes import UNKNOWN
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.wal.control_file import ControlData
from tests.member.server.archive.files.wal_files import SIZE, SYSTEM_ID, WalFiles
from tests.operations.backups.restore.files import read, write
from tests.rigs.ports import free_port

PRIMARY = Postgres(state=PgState.PRIMARY, system_id=str(SYSTEM_ID))
STANDBY = replace(PRIMARY, state=PgState.STANDBY)
DIVERGED = replace(STANDBY, divergence=Divergence(lsn=1, comparisons=99))
MEMBER = Upstream(name="n2", host="", port=0)
OTHER_CLUSTER = replace(MEMBER, name=FOLLOWED)


class Member(WalFiles):
    """Its server never answers, so the work that begins gets nowhere."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.config = replace(self.config, port=free_port())
        self.state = "shut down"
        self.observer: Any = SimpleNamespace(postmaster=1 << 30, connection=None)
        self.runner = Runner()
        self.archiving = Archiving(self.observer, self.runner, FileRunner("files"), bool)
        self.checking, self.backlog = self.runner.work

    def observe(
        self, seen: Postgres, upstream: Upstream | None = None, *, in_lineage: bool = False
    ) -> None:
        self.archiving.start_due_work(self.config, seen, upstream, in_lineage)

    def has_seen(self, **changes: Any) -> None:
        """Leave what a pass would have learned."""
        self.archiving._last_run.status = replace(self.status, **changes)

    async def exit(self) -> None:
        self.archiving.stop()
        await self.archiving.complete(self.config, self.archiving.exit_wait(print), False)


@pytest.fixture
async def member(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Member]:
    member = Member(tmp_path)

    def control_data(_: ServerConfig) -> ControlData:
        if not member.state:
            raise Refused("pg_control is missing")
        return member.control(member.state)

    monkeypatch.setattr(ServerConfig, "control_data", control_data)
    yield member
    member.runner.at_end(member.archiving.stop)
    await member.runner.end()


async def test_the_archive_is_checked_from_the_first_answer_until_the_server_ends(
    member: Member,
) -> None:
    starting = Postgres(state=PgState.STARTING)
    member.observe(starting)
    assert not member.checking.is_running and member.archiving.problems == ()
    member.observe(STANDBY, in_lineage=True)
    task = member.checking.task
    for seen in (STANDBY, starting, STANDBY):
        member.observe(seen)
    assert task and member.checking.task is task and member.archiving.problems == ()
    member.observer.postmaster = None
    member.observe(STANDBY, in_lineage=True)
    assert not member.checking.is_running and not member.backlog.is_running


async def test_what_a_pass_has_found_is_reported_until_the_server_stops(member: Member) -> None:
    member.remember(watermark=3, guessed=True)
    member.observe(STANDBY)
    loop = member.archiving._loop
    assert loop is not None
    await loop.passes.run(member.config, replace(member.status, timeline=0), None, "")
    member.observe(STANDBY)
    assert member.archiving.problems == (UNKNOWN,)
    member.archiving.stop()
    assert member.archiving.problems == ()


@pytest.mark.parametrize("timeline", [0, 2])
async def test_a_promotion_ends_the_checks_of_a_standby_at_once(
    member: Member, timeline: int
) -> None:
    member.observe(STANDBY)
    member.has_seen(timeline=timeline)
    task = member.checking.task
    member.observe(PRIMARY)
    assert member.checking.is_running and (member.checking.task is task) == bool(timeline)


@pytest.mark.parametrize(
    ("seen", "delay"),
    [
        (None, 0.0),
        ({"timeline": 0}, 0.0),
        ({"timeline": 0, "slot_lsn": 0}, 0.0),
        ({"timeline": 0, "slot_lsn": SIZE}, AFTER_PROMOTION),
        ({"timeline": 0, "mode": "off"}, None),
        ({"timeline": 2, "slot_lsn": SIZE}, None),
    ],
)
def test_a_new_primary_waits_for_its_first_commits_only_if_a_slot_keeps_its_wal(
    tmp_path: Path, seen: dict[str, Any] | None, delay: float | None
) -> None:
    assert restart_delay(seen and replace(WalFiles(tmp_path).status, **seen)) == delay


@pytest.mark.parametrize(
    ("seen", "upstream", "in_lineage", "restore_command", "is_archived"),
    [
        (STANDBY, MEMBER, True, "", True),
        (STANDBY, OTHER_CLUSTER, False, "false", True),
        (STANDBY, OTHER_CLUSTER, False, "", False),
        (STANDBY, MEMBER, False, "false", False),
        (STANDBY, None, False, "false", False),
        (DIVERGED, OTHER_CLUSTER, False, "false", False),
        (PRIMARY, None, True, "", False),
    ],
)
async def test_a_standby_archives_only_a_backlog_that_is_the_clusters(
    member: Member,
    *,
    seen: Postgres,
    upstream: Upstream | None,
    in_lineage: bool,
    restore_command: str,
    is_archived: bool,
) -> None:
    member.config = replace(member.config, restore_command=restore_command)
    member.observe(seen, upstream, in_lineage=in_lineage)
    assert member.backlog.is_running == is_archived


@pytest.mark.parametrize("has_diverged", [True, False])
async def test_a_divergence_keeps_the_backlog_out_of_the_archive_also_at_the_exit(
    member: Member, has_diverged: bool
) -> None:
    names = member.segments(8, ready=True)
    member.state = "shut down in recovery"
    member.has_seen(timeline=0)
    member.observe(STANDBY, MEMBER, in_lineage=True)
    member.observe(DIVERGED if has_diverged else STANDBY, MEMBER)
    assert member.backlog.is_running != has_diverged
    if has_diverged:
        with pytest.raises(ArchiveIncomplete, match=r"^the WAL archive may lack"):
            await member.exit()
    else:
        await member.exit()
    assert member.archived() == (set() if has_diverged else {*names})


async def test_a_standby_looks_for_a_backlog_once(member: Member) -> None:
    member.observe(STANDBY, MEMBER, in_lineage=True)
    await asyncio.wait(filter(None, [member.backlog.task]))
    member.observe(STANDBY, MEMBER, in_lineage=True)
    assert not member.backlog.is_running


async def test_only_data_on_which_a_server_has_archived_is_archived_at_the_exit(
    member: Member,
) -> None:
    archiving, names = member.archiving, member.segments(8, ready=True)
    assert not archiving.may_have_unarchived_wal
    member.observe(PRIMARY)
    member.observe(replace(PRIMARY, system_id=""))
    assert archiving.may_have_unarchived_wal
    member.has_seen(mode="off")
    assert not archiving.may_have_unarchived_wal
    member.has_seen()
    assert archiving.may_have_unarchived_wal
    archiving.forget_data()
    assert not archiving.may_have_unarchived_wal
    await member.exit()
    member.observe(replace(PRIMARY, system_id=str(SYSTEM_ID + 1)))
    await member.exit()
    assert member.ready() == names
    member.observe(PRIMARY)
    await member.exit()
    assert member.archived() == {*names}


async def test_an_exit_that_cannot_check_the_archive_is_no_success(member: Member) -> None:
    member.state = ""
    with pytest.raises(ArchiveIncomplete, match="could not check"):
        await member.exit()


async def test_a_shutdown_waits_for_the_servers_archiver_only_without_a_command(
    member: Member,
) -> None:
    assert not member.archiving.exit_wait(print).library_archives
    member.has_seen()
    assert not member.archiving.exit_wait(print).library_archives
    member.has_seen(command="")
    assert member.archiving.exit_wait(print).library_archives


@pytest.mark.parametrize(
    ("upstream", "state", "notes", "is_queued"),
    [
        (OTHER_CLUSTER, "shut down", {"watermark": 9}, True),
        (OTHER_CLUSTER, "shut down", {}, False),
        (OTHER_CLUSTER, "shut down", {"watermark": 9, "system_id": SYSTEM_ID + 1}, False),
        (OTHER_CLUSTER, "shut down in recovery", {"watermark": 9}, False),
        (OTHER_CLUSTER, "", {"watermark": 9}, False),
        (MEMBER, "shut down", {"watermark": 9}, False),
        (None, "shut down", {"watermark": 9}, False),
    ],
)
async def test_only_the_primary_of_a_demoted_cluster_queues_its_last_segment(
    member: Member, upstream: Upstream | None, state: str, notes: dict[str, int], is_queued: bool
) -> None:
    member.segments(9)
    member.state = state
    member.remember(**notes)
    member.archiving.before_start(member.config, upstream)
    assert member.ready() == [segment_name(1, 9, SIZE)] * is_queued
    assert member.remembered().watermark == notes.get("watermark", 0)


async def test_cloned_data_inherits_nothing_of_the_former_data(member: Member) -> None:
    member.segments(9)
    member.remember(watermark=9)
    write(member.config.data_dir, {"backup_label": ""})
    pushed = write(spool.directory(member.config.data_dir), {"archive/main/out/1.ok": ""})
    member.archiving.before_start(member.config, OTHER_CLUSTER)
    assert not member.remembered().watermark and not read(pushed) and not member.ready()
