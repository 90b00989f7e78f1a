"""What a new primary queues for the archiver, gives up and reports, pass by pass."""

import os
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.utilities import last_listing
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.timeline_history import STUB, history_name
from pgregent.core.backoff import Backoff
from pgregent.member.server.archive import old_timelines
from pgregent.member.server.archive.old_timelines import OldTimelineArchiver
from pgregent.member.server.archive.saved_state import ArchiveState
from pgregent.postgres.datadir import archive_status
from pgregent.postgres.wal.timelines import ancestor_histories
from tests.member.server.archive.files.wal_files import COPY, OPAQUE, SYSTEM_ID, WalFiles

PUSH = OPAQUE + " # archive-push"
LOST = b"1\t0/900000\ta primary that no member has heard of\n"


class NewPrimary(WalFiles):
    """Has the segments 3 and 4 of timeline 1, which the former primary has not archived."""

    def __init__(self, folder: Path, command: str = COPY, timeline: int = 2) -> None:
        super().__init__(folder, command)
        self.backlog = self.segments(3, 4)
        self.history = self.promote(timeline, {1: 5})
        self.notes = ArchiveState(system_id=SYSTEM_ID, watermark=3)
        self.is_woken = False
        self.inherited = OldTimelineArchiver(timeline, FileRunner("files"), self._wake)
        self._next = 5

    def _wake(self) -> None:
        self.is_woken = True

    async def run_pass(self) -> None:
        self.is_woken = False
        self.notes = await self.inherited.run_pass(self.config, self.status, self.notes)

    def switch(self) -> None:
        self.segments(self._next, timeline=self.status.timeline, ready=True)
        self._next += 1

    async def settle(self, passes: int = 12) -> None:
        """Let the agent and the archiver take turns, on a server without writes of its own."""
        for _ in range(passes):
            await self.run_pass()
            if self.inherited.needs_success and not self.ready():
                self.switch()
            self.run_archiver()


async def test_the_watermark_passes_the_backlog_only_once_that_is_archived(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path)
    primary.segments(2)
    inherited = primary.inherited
    assert not inherited.needs_success
    await primary.run_pass()
    assert primary.ready() == [primary.history, *primary.backlog] and primary.is_woken
    assert (primary.notes.watermark, primary.notes.history) == (3, 0)
    assert inherited.is_busy and inherited.has_pending_segments and not inherited.needs_success
    primary.run_archiver()
    await primary.run_pass()
    assert (primary.notes.watermark, primary.notes.history) == (9, 2)
    assert not (inherited.is_busy or inherited.has_pending_segments or primary.is_woken)
    assert primary.archived() == {primary.history, *primary.backlog}
    assert primary.incidents() == [] and inherited.problems == ()
    primary.switch()
    await primary.run_pass()
    assert primary.notes.watermark == 5


async def test_a_member_that_knows_nothing_of_the_archive_reports_no_gap(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path)
    primary.notes = ArchiveState(system_id=SYSTEM_ID)
    await primary.settle(2)
    assert primary.archived() == {primary.history} and primary.incidents() == []


async def test_the_first_timeline_inherits_nothing(tmp_path: Path) -> None:
    files = WalFiles(tmp_path)
    inherited = OldTimelineArchiver(1, FileRunner("files"), lambda: None)
    notes = await inherited.run_pass(files.config, files.status, ArchiveState(watermark=3))
    assert notes == ArchiveState(watermark=9, history=1) and not inherited.is_busy


async def test_a_guessed_watermark_is_reported_once(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path)
    primary.notes = replace(primary.notes, guessed=True)
    await primary.run_pass()
    (gap,) = primary.incidents()
    assert "before timeline 2" in gap and not primary.notes.guessed


async def test_segments_that_are_missing_or_cut_off_are_a_gap(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path)
    missing, short = primary.segments(1, 2)
    (primary.wal / missing).unlink()
    (primary.wal / short).write_bytes(b"short")
    primary.notes = replace(primary.notes, watermark=1)
    await primary.settle(2)
    (gap,) = primary.incidents()
    assert f"{missing} to {short}" in gap
    assert primary.archived() == {primary.history, *primary.backlog}


async def test_the_backlog_may_span_several_failovers(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path, timeline=3)
    primary.promote(3, {1: 5, 2: 7})
    later = primary.segments(5, 6, timeline=2)
    await primary.settle(3)
    assert primary.archived() == {*primary.backlog, *later, *map(history_name, (2, 3))}


async def test_what_the_former_primary_has_archived_is_not_queued(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path)
    there, lacking = primary.backlog
    shutil.copy(primary.wal / there, primary.archive)
    archive_status.mark_ready(primary.config, there)
    await primary.run_pass()
    assert primary.ready() == [primary.history, lacking]


async def test_a_refused_file_that_the_archive_has_is_done_at_once(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path)
    there = primary.backlog[1]
    shutil.copy(primary.wal / there, primary.archive)
    primary.refuse(there)
    await primary.settle(1)
    await primary.run_pass()
    assert primary.ready() == [] and primary.is_woken and primary.notes.watermark == 9


@pytest.mark.parametrize("command", [COPY, OPAQUE, PUSH])
async def test_a_file_that_is_always_refused_is_a_gap(tmp_path: Path, command: str) -> None:
    primary = NewPrimary(tmp_path, command)
    refused, other = primary.backlog
    primary.refuse(refused)
    await primary.settle()
    (gap,) = primary.incidents()
    assert refused in gap and ("restore_command" in gap) == (command != COPY)
    assert other in primary.archived() and archive_status.is_done(primary.config, refused)
    assert not primary.inherited.is_busy and not primary.inherited.needs_success


async def test_a_refused_file_that_restore_command_finds_is_no_gap(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path, OPAQUE)
    primary.config = replace(primary.config, restore_command=f"cp {primary.archive}/%f %p")
    shutil.copy(primary.wal / primary.backlog[0], primary.archive)
    primary.refuse(primary.backlog[0])
    await primary.settle()
    assert primary.incidents() == [] and not primary.inherited.is_busy


async def test_a_refused_history_file_of_a_skipped_timeline_is_no_gap(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path, OPAQUE, timeline=3)
    primary.refuse(history_name(2))
    await primary.settle()
    assert primary.incidents() == [] and primary.notes.history == 3


@pytest.mark.parametrize("has_worked", [True, False])
async def test_nothing_is_given_up_while_the_archive_is_down(
    tmp_path: Path, has_worked: bool
) -> None:
    primary = NewPrimary(tmp_path, OPAQUE)
    primary.run_archiver()
    primary.refuse("down")
    await primary.settle(2)
    if not has_worked:  # Somebody has reset the statistics.
        primary.status = replace(primary.status, archived_count=0)
    await primary.settle()
    assert primary.notes.watermark == 3 and primary.inherited.needs_success
    await primary.run_pass()
    assert primary.ready() == [primary.status.failing_on], "its own segment is never skipped"
    primary.refuse()
    await primary.settle(3)
    assert primary.archived() >= {*primary.backlog} and primary.incidents() == []


async def test_one_failure_is_forgiven(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path, OPAQUE)
    primary.refuse(primary.backlog[0])
    await primary.settle(1)
    primary.refuse()
    await primary.settle(3)
    assert primary.archived() >= {*primary.backlog} and primary.incidents() == []


async def test_a_file_that_the_archivers_last_try_has_archived_is_not_queued_again(
    tmp_path: Path,
) -> None:
    primary = NewPrimary(tmp_path, OPAQUE)
    name = primary.backlog[1]
    primary.refuse(name)
    await primary.settle(2)
    status = primary.status
    primary.status = replace(
        status, archived_count=status.archived_count + 1, last_archived=name, failing_on=""
    )
    await primary.run_pass()
    assert archive_status.is_done(primary.config, name)
    assert not primary.inherited.has_pending_segments


async def test_an_old_failure_does_not_queue_an_archived_file_again(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path, OPAQUE)
    await primary.settle(2)
    primary.status = replace(primary.status, failing_on=primary.backlog[0])
    await primary.run_pass()
    assert not primary.is_woken and primary.ready() == []


async def test_an_asynchronous_push_is_not_given_up_while_no_synchronous_one_works(
    tmp_path: Path,
) -> None:
    primary = NewPrimary(tmp_path, 'test -z "$PGBACKREST_ARCHIVE_ASYNC" && ' + PUSH)
    primary.refuse(primary.backlog[0])
    await primary.settle()
    assert primary.incidents() == [] and primary.notes.watermark == 3


async def test_a_synchronous_push_archives_what_the_asynchronous_one_cannot(tmp_path: Path) -> None:
    is_late = "test %f != 000000010000000000000003"
    primary = NewPrimary(tmp_path, f'{is_late} -o -n "$PGBACKREST_ARCHIVE_ASYNC" && {PUSH}')
    await primary.settle()
    assert primary.archived() >= {*primary.backlog} and primary.incidents() == []
    assert not primary.inherited.has_pending_segments


@pytest.mark.parametrize("passes", [0, 2])
async def test_a_stopped_server_gets_its_whole_backlog_queued(tmp_path: Path, passes: int) -> None:
    primary = NewPrimary(tmp_path, OPAQUE)
    primary.refuse(primary.backlog[0])
    await primary.settle(passes)
    await primary.inherited.queue_segments_again(primary.config, primary.status, primary.notes)
    assert primary.ready() == (
        primary.backlog[:1] if passes else [primary.history, *primary.backlog]
    )


@pytest.mark.parametrize("command", [COPY, OPAQUE])
async def test_skipped_timelines_get_a_stub_unless_they_have_a_real_history(
    tmp_path: Path, command: str
) -> None:
    primary = NewPrimary(tmp_path, command, timeline=12)
    primary.promote(12, {1: 5, 4: 5})
    primary.config = replace(primary.config, restore_command=f"cp {primary.archive}/%f %p")
    for number, content in {3: LOST, 4: STUB, 5: b""}.items():
        (primary.archive / history_name(number)).write_bytes(content)
    await primary.run_pass()
    assert [name for name in primary.ready() if "." in name] == [primary.history]
    primary.run_archiver()
    await primary.run_pass()
    assert primary.notes.history == 0 and not primary.inherited.has_pending_segments
    assert len(primary.ready()) == 9 and primary.inherited.is_busy
    await primary.settle(2)
    found = [(primary.archive / history_name(n)).read_bytes() for n in range(2, 12)]
    assert found[:2] == [STUB, LOST] and found[2].startswith(b"1\t0/500190\t")
    assert found[3:] == [STUB] * 7 and primary.notes.history == 12


async def test_a_stub_that_the_archive_has_is_not_archived_again(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path, timeline=3)
    (primary.archive / history_name(2)).write_bytes(STUB)
    await primary.settle(1)
    await primary.run_pass()
    assert primary.ready() == [] and primary.notes.history == 3


@pytest.mark.parametrize(
    ("command", "is_alone"),
    [
        ("{} %p", True),
        ("{} %p && ship %p", False),
        ("{} %p && cp pg_wal/%f /second", False),
        ("file=%p; {} $file; ship $file", False),
    ],
)
async def test_wal_archive_is_spared_only_identical_history_files(
    tmp_path: Path, command: str, is_alone: bool
) -> None:
    """Its push repairs a truncated file, and refuses a different one."""
    primary = NewPrimary(tmp_path, timeline=8)
    primary.promote(8, {1: 5, 2: 5, 4: 5, 6: 5, 7: 5})
    await primary.settle(1)
    own = ancestor_histories((primary.wal / primary.history).read_bytes())
    (folder := tmp_path / "5% free" / str(SYSTEM_ID)).mkdir(parents=True)
    for number, content in {2: own[2], 3: STUB, 4: STUB, 6: own[6][:-9], 7: LOST}.items():
        (folder / history_name(number)).write_bytes(content)
    push = f"pgregent wal-archive push --archive '{tmp_path}/5%% free'"
    primary.status = replace(primary.status, command=command.format(push))
    await primary.run_pass()
    assert primary.ready() == [*map(history_name, range(4 if is_alone else 2, 8))]


@pytest.mark.parametrize(("done", "queued"), [(0, (3, 4, 5)), (3, (3, 4, 5)), (4, (5,)), (6, ())])
async def test_history_files_are_archived_from_the_last_ancestor_that_is_known_to_be_done(
    tmp_path: Path, done: int, queued: tuple[int, ...]
) -> None:
    """A major upgrade has begun this cluster on timeline 2."""
    primary = NewPrimary(tmp_path, timeline=6)
    primary.promote(6, {2: 5, 4: 5})
    primary.notes = ArchiveState(system_id=SYSTEM_ID, history=done)
    await primary.settle(3)
    assert primary.archived() == {*map(history_name, (*queued, 6))}


async def test_a_history_file_from_a_time_without_archiving_is_archived(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path)
    primary.notes = ArchiveState(system_id=SYSTEM_ID)
    archive_status.unmark_ready(primary.config, primary.history)
    await primary.run_pass()
    assert primary.ready() == [primary.history] and primary.is_woken
    assert primary.notes.history == 0 and primary.inherited.is_busy


@pytest.mark.parametrize("doubt", [{"failing_on": "F" * 24}, {"archived_recently": False}])
@pytest.mark.parametrize("timeline", [2, 3])
async def test_no_stub_is_queued_until_the_archive_is_known_to_work(
    tmp_path: Path, doubt: dict[str, object], timeline: int
) -> None:
    primary = NewPrimary(tmp_path, timeline=timeline)
    await primary.settle(1)
    primary.status = replace(primary.status, **doubt)
    await primary.run_pass()
    assert primary.ready() == [] and primary.inherited.needs_success == (timeline == 3)
    assert primary.notes.history == (2 if timeline == 2 else 0)


@pytest.mark.parametrize("pause", [0.0, 3600.0])
async def test_an_archive_that_cannot_be_read_delays_the_stubs_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pause: float
) -> None:
    monkeypatch.setattr(old_timelines, "HISTORY_PAUSES", Backoff(first=pause, limit=pause))
    primary = NewPrimary(tmp_path, timeline=3)
    await primary.settle(1)
    (primary.archive / primary.history).unlink()
    await primary.run_pass()
    (problem,) = primary.inherited.problems
    assert "read back" in problem.text and primary.ready() == [] and primary.notes.watermark == 9
    await primary.settle(2)
    assert (
        (history_name(2) in primary.archived()) == (not pause) == (not primary.inherited.problems)
    )
    assert not primary.inherited.is_busy


async def test_all_skipped_files_are_tried_again_after_one_success(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path, OPAQUE)
    primary.refuse(*primary.backlog)
    await primary.settle(3)
    primary.refuse()
    await primary.run_pass()
    assert primary.ready() == primary.backlog


async def test_a_skipped_file_does_not_wait_for_the_rest_of_the_backlog(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path, OPAQUE)
    await primary.run_pass()
    primary.status = replace(primary.status, failing_on=primary.backlog[1])
    await primary.run_pass()
    assert primary.backlog[1] not in primary.ready() and primary.inherited.needs_success


async def test_a_file_is_given_up_after_its_second_refusal(tmp_path: Path) -> None:
    refusing = "echo %f >> {0}/tried && test %f != 000000010000000000000003 && "
    primary = NewPrimary(tmp_path, refusing + OPAQUE)
    await primary.settle()
    assert (primary.archive / "tried").read_text().split().count(primary.backlog[0]) == 2


async def test_an_ancestors_history_that_the_archive_has_is_not_archived_again(
    tmp_path: Path,
) -> None:
    primary = NewPrimary(tmp_path, timeline=3)
    primary.promote(3, {1: 5, 2: 5})
    (primary.archive / history_name(2)).write_bytes(LOST)
    await primary.settle(3)
    assert (primary.archive / history_name(2)).read_bytes() == LOST


async def test_an_ancestors_history_in_another_archive_does_not_count(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path, OPAQUE, timeline=3)
    primary.promote(3, {1: 5, 2: 5})
    (theirs := tmp_path / "theirs").write_bytes(LOST)
    primary.config = replace(primary.config, restore_command=f"cp {theirs} %p")
    await primary.settle(3)
    assert history_name(2) in primary.archived()


@pytest.mark.parametrize(("timeline", "is_delayed"), [(3, False), (4, True)])
async def test_an_archive_that_cannot_be_read_delays_real_histories_only_with_a_stub(
    tmp_path: Path, timeline: int, is_delayed: bool
) -> None:
    primary = NewPrimary(tmp_path, timeline=timeline)
    primary.promote(timeline, {1: 5, 2: 5})
    await primary.settle(1)
    (primary.archive / primary.history).unlink()
    await primary.run_pass()
    assert primary.ready() == ([] if is_delayed else [history_name(2)])


async def test_a_history_without_ancestors_has_no_backlog(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path, timeline=3)
    (primary.wal / primary.history).write_bytes(STUB)
    await primary.settle(3)
    assert primary.archived() == {history_name(2), history_name(3)} and primary.incidents() == []


async def test_an_archiver_that_has_the_history_file_already_is_not_woken(tmp_path: Path) -> None:
    primary = NewPrimary(tmp_path)
    await primary.run_pass()
    await primary.run_pass()
    assert not primary.is_woken


async def test_an_idle_pass_looks_at_no_more_files_if_more_of_them_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    looks: list[str] = []

    def count(name: str) -> None:
        real = getattr(os, name)

        def counting(*arguments: Any, **options: Any) -> Any:
            looks.append(name)
            return real(*arguments, **options)

        monkeypatch.setattr(os, name, counting)

    async def idle_pass(waiting: int) -> list[str]:
        (folder := tmp_path / str(waiting)).mkdir()
        primary = NewPrimary(folder)
        primary.segments(*range(5, 3 + waiting))
        primary.promote(2, {1: 3 + waiting})
        primary.refuse("down")
        for _ in range(2):
            await primary.run_pass()
            primary.run_archiver()
        looks.clear()
        await primary.run_pass()
        assert archive_status.has_ready_files(primary.config)
        seen = looks.copy()
        assert primary.notes.watermark == 3 and len(primary.ready()) == waiting + 1
        return seen

    monkeypatch.setattr(last_listing, "SETTLE_S", 0.0)
    count("stat")
    count("listdir")
    few = await idle_pass(2)
    assert await idle_pass(12) == few and "listdir" not in few
