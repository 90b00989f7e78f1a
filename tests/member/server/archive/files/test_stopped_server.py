"""What the agent archives, leaves to others or reports as missing once its server has stopped."""

import asyncio
import shutil
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from pgregent.common.ports.postgres import ArchiveIncomplete
from pgregent.common.utilities import asyncio_tasks
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.timeline_history import history_name
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.archive import exit_wait, stopped_server
from pgregent.member.server.archive.exit_wait import ExitWait, describe
from pgregent.member.server.archive.old_timelines import OldTimelineArchiver
from pgregent.member.server.archive.saved_state import ArchiveState
from pgregent.member.server.archive.stopped_server import LastRun
from pgregent.postgres.datadir import archive_status
from tests.member.server.archive.files.wal_files import COPY, OPAQUE, SYSTEM_ID, WalFiles
from tests.rigs.postgresql.configs import config_with
from tests.rigs.waiting import eventually

STANDBY = "shut down in recovery"


@pytest.fixture(autouse=True)
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stopped_server, "FAILING_S", 0.2)
    monkeypatch.setattr(stopped_server, "RETRY_S", 0.02)
    monkeypatch.setattr(exit_wait, "POLL_S", 0.01)


class Stopped(WalFiles):
    """Has no programs that could read its settings, so the agent goes by what it has last seen."""

    def __init__(self, folder: Path, command: str = COPY) -> None:
        super().__init__(folder, command)
        self.reports: list[str] = []
        self.wait = ExitWait(self.reports.append, library_archives=False)
        self.last_run = LastRun()

    async def complete(
        self, state: str = "shut down", *, has_successor: bool = False, has_seen: bool = True
    ) -> str:
        """Return what the agent says is missing."""
        control, seen = self.control(state), self.status if has_seen else None
        last_run, files = replace(self.last_run, status=seen), FileRunner("files")
        try:
            await stopped_server.complete_archive(
                self.config, control, files, last_run, self.wait, has_successor=has_successor
            )
        except ArchiveIncomplete as error:
            return str(error)
        return ""


@pytest.mark.parametrize(
    ("mode", "state", "has_successor", "is_archived", "why"),
    [
        ("off", "shut down", False, False, ""),
        ("on", "shut down", False, True, ""),
        ("on", "shut down", True, False, ""),
        ("always", "shut down", True, True, ""),
        ("always", STANDBY, False, True, ""),
        ("always", "in archive recovery", True, True, ""),
        ("on", STANDBY, False, False, "before its WAL was known to be the cluster's"),
        ("on", "in production", False, False, "and the current WAL segment: PostgreSQL was not"),
        ("always", "in production", True, False, ""),
    ],
)
async def test_who_archives_the_last_segment(
    tmp_path: Path, *, mode: str, state: str, has_successor: bool, is_archived: bool, why: str
) -> None:
    server = Stopped(tmp_path)
    server.status = replace(server.status, mode=mode)
    (name,) = server.segments(8, ready=True)
    missing = await server.complete(state, has_successor=has_successor)
    assert (why in missing and name in missing) if why else not missing
    assert server.archived() == ({name} if is_archived else set())
    assert server.ready() == ([] if is_archived else [name])
    is_left = any("leaving it to the primary" in line for line in server.reports)
    assert is_left == (has_successor and mode == "on")


@pytest.mark.parametrize(("state", "has_successor"), [(STANDBY, False), ("shut down", True)])
async def test_without_a_backlog_there_is_nothing_to_say(
    tmp_path: Path, state: str, has_successor: bool
) -> None:
    server = Stopped(tmp_path)
    assert not await server.complete(state, has_successor=has_successor) and not server.reports


async def test_a_former_primary_archives_its_backlog_as_a_standby(tmp_path: Path) -> None:
    server = Stopped(tmp_path)
    names = server.segments(7, 8, ready=True)
    server.last_run.may_archive_backlog = True
    assert not await server.complete(STANDBY) and server.archived() == {*names}


@pytest.mark.parametrize("known_timeline", [None, 2])
async def test_a_new_primary_archives_what_it_has_inherited(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, known_timeline: int | None
) -> None:
    for pause in ("FAILING_S", "RETRY_S"):  # Nothing fails, so nothing is waited for.
        monkeypatch.setattr(stopped_server, pause, 3600)
    server = Stopped(tmp_path)
    if known_timeline:
        server.last_run.inherited = OldTimelineArchiver(2, FileRunner("files"), lambda: None)
    backlog = server.segments(3, 4)
    server.promote(4, {1: 5})
    server.remember(watermark=3)
    assert not await server.complete()
    assert server.archived() == {*backlog, *map(history_name, (2, 3, 4))}


async def test_what_the_running_server_has_archived_is_not_archived_again(tmp_path: Path) -> None:
    server = Stopped(tmp_path, OPAQUE)
    server.segments(3, 4)
    server.promote(3, {1: 5})
    inherited = server.last_run.inherited = OldTimelineArchiver(3, FileRunner("f"), lambda: None)
    await inherited.run_pass(server.config, server.status, ArchiveState(watermark=3))
    server.run_archiver()
    server.remember(watermark=3, history=3)
    server.refuse("down")
    assert not await server.complete()


async def test_the_notes_of_another_cluster_are_ignored(tmp_path: Path) -> None:
    server = Stopped(tmp_path)
    archive_status.mark_done(server.config, history := server.promote(3, {1: 5}))
    shutil.copy(server.wal / history, server.archive)
    server.remember(system_id=SYSTEM_ID + 1, watermark=1, history=3)
    assert not await server.complete() and server.archived() == {history, history_name(2)}


async def test_only_a_gap_that_is_found_now_fails_the_exit(tmp_path: Path) -> None:
    server = Stopped(tmp_path)
    server.promote(2, {1: 5})
    server.remember(watermark=4)
    assert "000000010000000000000004 may be missing" in await server.complete()
    assert not await server.complete()


async def test_history_files_that_cannot_be_checked_are_named(tmp_path: Path) -> None:
    server = Stopped(tmp_path)
    archive_status.mark_done(server.config, server.promote(3, {1: 5}))
    missing = await server.complete()
    assert "the history files of earlier timelines" in missing and "read back" in missing


async def test_no_stub_is_queued_while_the_archive_is_down(tmp_path: Path) -> None:
    server = Stopped(tmp_path, OPAQUE)
    archive_status.mark_done(server.config, server.promote(3, {1: 5}))
    names = server.segments(8, timeline=3, ready=True)
    server.refuse("down")
    assert "archive_command fails" in await server.complete() and server.ready() == names


async def test_refused_files_do_not_block_the_others(tmp_path: Path) -> None:
    server = Stopped(tmp_path, OPAQUE)
    server.config = replace(server.config, restore_command=f"cp {server.archive}/%f %p")
    there, *refused, last = server.segments(1, 2, 3, 4, 5, ready=True)
    shutil.copy(server.wal / there, server.archive)
    server.refuse(there, *refused)
    missing = await server.complete()
    assert f"3 segments from {refused[0]} to {refused[-1]}: archive_command fails" in missing
    assert server.ready() == refused and last in server.archived()


async def test_a_failing_command_is_repeated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stopped_server, "FAILING_S", 3600)
    server = Stopped(tmp_path, "echo >> {0}/tries && test $(wc -l < {0}/tries) = 4 && " + OPAQUE)
    (name,) = server.segments(8, ready=True)
    assert not await server.complete() and name in server.archived()


async def test_a_failure_after_a_long_backlog_is_repeated_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each file takes a minute, and the command fails twice for the last one."""
    tries = tmp_path / "tries"
    server = Stopped(tmp_path, f"echo >> {tries} && wc -l < {tries} | grep -qx '[14]' && {OPAQUE}")
    clock = SimpleNamespace(monotonic=lambda: 60 * len(server.archived()))
    monkeypatch.setattr(asyncio_tasks, "time", clock)
    names = server.segments(7, 8, ready=True)
    assert not await server.complete() and server.archived() == {*names}


async def test_a_command_that_hangs_is_waited_for_once(tmp_path: Path) -> None:
    server = Stopped(tmp_path, "sleep 600")
    server.config = config_with(server.config, stop_timeout=0.2)
    (name,) = server.segments(8, ready=True)
    assert f"{name}: no file was archived for 0.2 s" in await server.complete()
    server.status = replace(server.status, command=COPY.format(server.archive))
    assert await server.complete() and not server.archived()


async def test_no_file_is_begun_when_the_time_for_a_shutdown_is_over(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stopped_server, "FAILING_S", 3600)
    server = Stopped(tmp_path, OPAQUE + "; until test -e {0}/go; do sleep 0.01; done")
    first, second = server.segments(7, 8, ready=True)
    completing = asyncio.create_task(server.complete())
    await eventually("the first file is begun", (server.archive / first).exists)
    monkeypatch.setattr(exit_wait, "TOTAL_S", 0.0)
    (server.archive / "go").touch()
    assert f"lack {second}: the time for a shutdown is over" in await completing


async def test_without_a_command_no_file_counts_as_archived_and_none_is_waited_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stopped_server, "FAILING_S", 3600)
    server = Stopped(tmp_path)
    server.status = replace(server.status, command="")
    names = server.segments(8, ready=True)
    assert "archive_library" in await server.complete() and server.ready() == names


async def test_a_failure_of_the_disk_is_not_hidden(tmp_path: Path) -> None:
    server = Stopped(tmp_path, OPAQUE + " && mkdir pg_wal/archive_status/%f.done")
    server.segments(8, ready=True)
    with pytest.raises((Refused, Unavailable, OSError)):
        await server.complete()


async def test_the_wait_lasts_while_files_are_archived_and_names_the_rest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One file is archived at each poll. Together they take longer than the time limit."""
    monkeypatch.setattr(exit_wait, "FIRST_REPORT_S", 0.0)
    monkeypatch.setattr(exit_wait, "POLL_S", 0.05)
    server = Stopped(tmp_path)
    left = server.segments(*range(1, 13), ready=True)
    config, work = config_with(server.config, stop_timeout=0.4), asyncio.Future[None]()

    def archive_one() -> None:
        if left:
            archive_status.mark_done(config, left.pop(0))

    assert not server.wait.is_overdue
    await server.wait.wait(work, config, archive_one)
    assert server.wait.has_stalled and not left and not server.wait.is_overdue
    (report,) = server.reports
    assert "11 segments from" in report


def test_few_files_are_named_one_by_one() -> None:
    assert describe(["2.history", "B", "A"]) == "A, B, 2.history"
    assert describe(["C", "2.history", "B", "A"]) == "3 segments from A to C, 2.history"


async def test_a_refused_segment_does_not_keep_the_history_files_out(tmp_path: Path) -> None:
    server = Stopped(tmp_path)
    server.promote(3, {1: 5})
    server.refuse(*(refused := server.segments(8, timeline=3, ready=True)))
    assert await server.complete() and server.ready() == refused
    assert server.archived() == {history_name(2), history_name(3)}


async def test_a_look_up_that_fails_for_a_moment_is_repeated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stopped_server, "FAILING_S", 3600)
    server = Stopped(tmp_path)
    archive, tries = server.archive, tmp_path / "tries"
    fetch = f"echo >> {tries} && test $(wc -l < {tries}) -gt 6 && cp {archive}/$2 $3"
    (tool := tmp_path / "tool").write_text(f"case $1 in *push) cp $2 {archive};; *) {fetch};; esac")
    server.status = replace(server.status, command=f"sh {tool} wal-push %p")
    server.promote(3, {1: 5})
    assert not await server.complete() and history_name(2) in server.archived()


async def test_all_waits_of_an_exit_share_twenty_minutes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(exit_wait, "time", clock)
    server = Stopped(tmp_path)
    config = config_with(server.config, stop_timeout=300)

    def five_minutes_pass() -> None:
        clock.now += 300

    for is_overdue in (False, False, True):
        await server.wait.wait(asyncio.Future(), config, five_minutes_pass)
        assert server.wait.is_overdue == is_overdue
    assert not server.reports, "no file was waited for"


async def test_a_round_ends_after_three_failures_but_not_after_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stopped_server, "FAILING_S", 0.0)
    server = Stopped(tmp_path)
    *refused, _ = names = server.segments(1, 2, 3, 4, ready=True)
    server.refuse(*refused)
    assert await server.complete() and server.ready() == names
    server.refuse(names[0])
    assert await server.complete() and server.ready() == names[:1]


def with_settings(server: Stopped, **answers: str) -> None:
    """Give the server a program that runs these commands when it is asked for a parameter. For any
    other it fails, as PostgreSQL 14 does for archive_library, and each version for a mistake."""
    cases = "".join(f"{name}) {answer};; " for name, answer in answers.items())
    program = server.config.bin_dir / "postgres"
    program.write_text(f"#!/bin/sh\ncase $2 in {cases}*) echo FATAL; exit 1;; esac\n")
    program.chmod(0o755)


@pytest.mark.parametrize(
    ("library", "is_archived"),
    [({}, True), ({"archive_library": "true"}, True), ({"archive_library": "echo mine"}, False)],
)
async def test_the_command_in_the_files_archives_unless_they_name_a_library(
    tmp_path: Path, library: dict[str, str], is_archived: bool
) -> None:
    server = Stopped(tmp_path, "false")
    command = f"echo LOG: a warning; echo '{COPY.format(server.archive)}'"
    with_settings(server, archive_command=command, **library)
    server.segments(8, ready=True)
    assert (not await server.complete()) == bool(server.archived()) == is_archived


@pytest.mark.parametrize("has_seen_command", [True, False])
async def test_files_with_a_mistake_leave_only_the_command_that_was_last_seen(
    tmp_path: Path, has_seen_command: bool
) -> None:
    server = Stopped(tmp_path)
    with_settings(server, archive_mode="echo on")
    server.segments(8, ready=True)
    if has_seen_command:
        assert not await server.complete() and server.archived()
    else:
        with pytest.raises(Unavailable, match="archive_command"):
            await server.complete(has_seen=False)
