"""What a running server's agent reports, saves and keeps for the archive, pass by pass."""

from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.timeline_history import history_name
from pgregent.common.utilities.wal_names import segment_name
from pgregent.core.types.observation import Problem
from pgregent.member.server.archive import saved_state, standby_slot
from pgregent.member.server.archive.archiver_progress import FAILING, STALLED, with_log
from pgregent.member.server.archive.passes import (
    BUSY_PASS_EVERY,
    PASS_EVERY,
    UNKNOWN,
    Outcome,
    Passes,
)
from pgregent.member.server.archive.saved_state import ArchiveState
from pgregent.member.server.archive.stopped_server import LastRun
from pgregent.postgres.datadir import archive_status
from tests.member.server.archive.files.wal_files import SIZE, SYSTEM_ID, WalFiles
from tests.rigs.ports import free_port

ARCHIVE = Upstream(name="other", host="", port=0)


class Running(WalFiles):
    """The test moves the clock."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.now = 1000.0
        self.wakes = 0
        self.last_run = LastRun()
        self.upstream: Upstream | None = None
        self.former_primary_archives = False
        self.passes = Passes(
            FileRunner("files"),
            self.last_run,
            self._wake,
            lambda: self.former_primary_archives,
            lambda: self.now,
        )

    def _wake(self) -> None:
        self.wakes += 1

    async def run_pass(self, after: float = 0.0, *, restored: str = "") -> Outcome:
        self.now += after
        outcome = await self.passes.run(self.config, self.status, self.upstream, restored)
        if outcome.to_save is not None:
            saved_state.write(self.config.state_dir, outcome.to_save)
        return outcome

    async def problems(self, after: float = 0.0) -> tuple[Problem, ...]:
        await self.run_pass(after)
        return self.passes.problems

    def become_standby(self, mode: str = "on") -> None:
        self.status = replace(self.status, timeline=0, mode=mode)


@pytest.fixture
def server(tmp_path: Path) -> Running:
    return Running(tmp_path)


def dead_member() -> Upstream:
    return Upstream(name="n2", host="127.0.0.1", port=free_port())


async def test_an_idle_primary_needs_nothing(server: Running) -> None:
    await server.run_pass()
    assert server.remembered() == ArchiveState(system_id=SYSTEM_ID, watermark=9, history=1)
    assert await server.run_pass(3600) == Outcome(to_save=None, keep_from=0, switches_segment=False)
    assert server.passes.problems == () and server.passes.pause == PASS_EVERY and not server.wakes


async def test_a_failing_archive_is_reported_after_five_seconds_until_it_works(
    server: Running,
) -> None:
    server.segments(8, ready=True)
    server.refuse("down")
    server.run_archiver()
    assert await server.problems() == await server.problems(5) == () and not server.wakes
    failing = with_log(FAILING, server.config)
    assert await server.problems(1) == await server.problems(100) == (failing,)
    assert server.wakes == 1, "a pause follows each time that the archiver is woken"
    server.refuse()
    server.run_archiver()
    assert await server.problems() == ()
    server.segments(9, ready=True)
    server.refuse("down")
    server.run_archiver()
    assert await server.problems(6) == (failing,) and server.wakes == 2


@pytest.mark.parametrize(
    ("timeline", "mode", "is_reported"),
    [(1, "on", True), (1, "off", False), (0, "always", True), (0, "on", False)],
)
async def test_an_archiver_that_does_nothing_for_a_minute_is_reported(
    server: Running, timeline: int, mode: str, is_reported: bool
) -> None:
    server.status = replace(server.status, timeline=timeline, mode=mode)
    server.segments(8, ready=True)
    assert await server.problems() == await server.problems(60) == ()
    stalled = with_log(STALLED, server.config)
    assert await server.problems(1) == (stalled,) * is_reported and not server.wakes


async def test_a_large_segment_may_take_longer(server: Running) -> None:
    server.status = replace(server.status, segment_size=1 << 30)
    server.segments(1, ready=True)
    assert await server.problems() == await server.problems(61) == ()
    assert await server.problems(3600) == (with_log(STALLED, server.config),)


async def test_the_report_names_the_file_to_which_the_server_logs(server: Running) -> None:
    server.segments(8, ready=True)
    await server.run_pass()
    [problem] = await server.problems(61)
    assert str(server.config.log_file) in problem.text
    (server.config.data_dir / "current_logfiles").write_text("stderr log/monday.log\n")
    [problem] = await server.problems()
    assert str(server.config.data_dir / "log/monday.log") in problem.text


async def test_a_long_backlog_that_shrinks_is_not_reported(server: Running) -> None:
    server.segments(8, ready=True)
    for count in range(4):
        server.status = replace(server.status, archived_count=count)
        assert await server.problems(59) == ()


async def test_a_new_primary_hurries_and_keeps_its_backlog_until_that_is_archived(
    server: Running,
) -> None:
    backlog = server.segments(3, 4)
    server.promote(2, {1: 5})
    server.remember(watermark=3)
    assert (await server.run_pass()).keep_from == 3 and server.wakes
    assert server.passes.pause == BUSY_PASS_EVERY
    await server.run_pass(6)
    assert server.wakes == 1, "the backlog is queued once"
    assert server.passes.pause == PASS_EVERY, "an archiver that hangs is not polled in a hurry"
    server.run_archiver()
    assert (await server.run_pass()).keep_from == 0 and server.archived() >= {*backlog}
    assert server.passes.pause == PASS_EVERY and server.remembered().watermark == 9
    assert server.last_run.status == server.status and server.last_run.inherited


async def test_a_new_primary_keeps_the_backlog_untouched_while_the_former_one_archives(
    server: Running,
) -> None:
    backlog = server.segments(3, 4)
    server.promote(2, {1: 5})
    server.remember(watermark=3)
    server.status = replace(server.status, slot_lsn=3 * server.status.segment_size)
    server.former_primary_archives = True
    assert (await server.run_pass()).keep_from == 3
    server.run_archiver()
    assert not server.archived() & {*backlog}
    server.former_primary_archives = False
    await server.run_pass()
    server.run_archiver()
    assert server.archived() >= {*backlog}


async def test_a_backlog_that_no_slot_keeps_is_queued_before_a_checkpoint_removes_it(
    server: Running,
) -> None:
    backlog = server.segments(3, 4)
    server.promote(2, {1: 5})
    server.remember(watermark=3)
    server.former_primary_archives = True
    await server.run_pass()
    server.run_archiver()
    assert server.archived() >= {*backlog}


async def test_each_timeline_gets_its_history_files_archived(server: Running) -> None:
    await server.run_pass()
    server.promote(3, {1: 9})
    for _ in range(2):
        server.run_archiver()
        await server.run_pass()
    assert server.archived() == {history_name(2), history_name(3)}


async def test_history_files_that_cannot_be_archived_are_reported(server: Running) -> None:
    history = server.promote(3, {1: 9})
    server.run_archiver()
    (server.archive / history).unlink()
    (problem,) = await server.problems()
    assert "history files" in problem.text


async def test_an_idle_primary_that_must_see_the_archive_work_switches_a_segment_now_and_then(
    server: Running,
) -> None:
    """A reset of the statistics has forgotten that the history file was archived."""
    archive_status.mark_done(server.config, server.promote(3, {1: 9}))
    switches = [(await server.run_pass(after)).switches_segment for after in (0, 1, 1, 2, 1)]
    assert switches == [False, False, True, False, True]
    server.segments(9, timeline=3, ready=True)
    assert not (await server.run_pass(3)).switches_segment, "one waiting segment is enough"


async def test_the_notes_of_another_cluster_queue_nothing(server: Running) -> None:
    server.segments(3, 4)
    history = server.promote(2, {1: 5})
    server.remember(system_id=SYSTEM_ID + 1, watermark=3)
    await server.run_pass()
    assert server.ready() == [history] and server.remembered().system_id == SYSTEM_ID


@pytest.mark.parametrize(("timeline", "mode"), [(1, "off"), (0, "off"), (0, "always")])
async def test_a_server_that_inherits_no_wal_has_no_watermark(
    server: Running, timeline: int, mode: str
) -> None:
    server.status = replace(server.status, timeline=timeline, mode=mode)
    assert (await server.run_pass()).to_save is None
    server.remember(watermark=3, guessed=True)
    assert (await server.run_pass()).keep_from == 0
    assert server.remembered() == ArchiveState(system_id=SYSTEM_ID)


@pytest.mark.parametrize("is_guessed", [True, False])
async def test_a_standby_keeps_wal_while_its_upstream_does_not_answer(
    server: Running, is_guessed: bool
) -> None:
    server.become_standby()
    server.upstream = dead_member()
    server.remember(watermark=3, guessed=is_guessed)
    assert (await server.run_pass()).keep_from == 3
    assert server.passes.problems == (UNKNOWN,) * is_guessed and server.passes.pause == PASS_EVERY


async def test_a_guess_is_not_reported_if_the_upstream_answers(
    server: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def knows_nothing(*_: object) -> int:
        return 0

    monkeypatch.setattr(standby_slot.Watermark, "_query", knows_nothing)
    server.become_standby()
    server.upstream = dead_member()
    server.remember(watermark=3, guessed=True)
    assert await server.problems() == ()


@pytest.mark.parametrize("has_upstream", [True, False])
async def test_a_standby_that_never_streams_takes_only_restored_wal_for_archived(
    server: Running, has_upstream: bool
) -> None:
    server.become_standby()
    server.config = replace(server.config, nostream=True)
    server.upstream = dead_member() if has_upstream else None
    assert (await server.run_pass()).keep_from == 0 and server.remembered().watermark == 9
    server.remember(watermark=3, guessed=True)
    await server.run_pass()
    assert server.remembered() == ArchiveState(system_id=SYSTEM_ID, watermark=3)
    await server.run_pass(restored=segment_name(1, 6, SIZE))
    assert server.remembered().watermark == 7


async def test_all_wal_of_a_standby_that_follows_an_archive_is_archived(server: Running) -> None:
    server.become_standby()
    server.config = replace(server.config, nostream=True)
    server.upstream = ARCHIVE
    server.remember(watermark=3)
    await server.run_pass()
    assert server.remembered().watermark == 9
