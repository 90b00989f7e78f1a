"""Tests when background work gets its turns, and what an operator learns of its failures."""

import asyncio
import logging
import time
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.periodic import work as work_module
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.status import WorkStatus
from pgregent.common.periodic.work import ReportedElsewhere, Work, WorkPlan
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities import repeated_work
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable


class Subject:
    """One kind of work, in simulated time. `outcome` is raised, or awaited, by each turn."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 1000.0
        self.turns = 0
        self.outcome: Exception | asyncio.Event | None = None
        self.runner = Runner()
        monkeypatch.setattr(work_module, "now", lambda: self.now)
        clock = SimpleNamespace(monotonic=lambda: self.now, time=time.time)
        monkeypatch.setattr(repeated_work, "time", clock)

    def plan(self, **options: Any) -> Work:
        self.work = self.runner.add(WorkPlan(name="sweeping", **options))
        return self.work

    async def turn(self) -> None:
        self.turns += 1
        if isinstance(self.outcome, Exception):
            raise self.outcome
        if self.outcome is not None:
            await self.outcome.wait()

    async def has_turn(self, *, after: float = 0.0) -> bool:
        self.now += after
        before = self.turns
        self.work.start_if_due(self.turn)
        await asyncio.sleep(0)
        return self.turns > before

    @property
    def reports(self) -> list[str]:
        assert {one.kind for one in self.runner.problems} <= {"work_failing"}
        return [one.text for one in self.runner.problems]


@pytest.fixture
def subject(monkeypatch: pytest.MonkeyPatch) -> Subject:
    return Subject(monkeypatch)


async def test_turns_follow_the_delay_and_the_interval_also_after_a_cancellation(
    subject: Subject,
) -> None:
    work = subject.plan(interval=10, delay=3)
    for _ in range(2):
        turns = [await subject.has_turn(after=seconds) for seconds in (0, 2, 1, 9, 1)]
        assert turns == [False, False, True, False, True]
        work.cancel()
    assert subject.reports == []


async def test_the_owner_can_move_a_turn(subject: Subject) -> None:
    work = subject.plan(interval=10)
    assert await subject.has_turn()
    subject.now += 2
    assert (work.is_due(2), work.is_due(3), work.is_due()) == (True, False, False)
    work.make_due(after=5)
    assert [await subject.has_turn(after=seconds) for seconds in (4, 1)] == [False, True]
    work.make_due()
    assert await subject.has_turn()


@pytest.mark.parametrize("error", [Refused("no room"), Unavailable("disk", "no room"), OSError()])
async def test_work_that_keeps_failing_pauses_and_is_reported_until_it_works(
    subject: Subject, error: Exception, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    work = subject.plan(interval=100, backoff=Backoff(first=2, limit=4), report_after=6)
    for _ in range(2):
        caplog.clear()
        subject.outcome = error
        turns = [await subject.has_turn(after=seconds) for seconds in (100, 1, 1, 3)]
        work.start(subject.turn)
        assert (turns, work.is_running, subject.reports) == ([True, False, True, False], False, [])
        assert await subject.has_turn(after=1) and await subject.has_turn(after=4)
        (report,) = subject.reports
        assert "sweeping" in report and (str(error) or "OSError") in report
        assert work.status.state == "failing" and work.status.error in report

        subject.outcome = None
        assert await subject.has_turn(after=4)
        assert (subject.reports, work.status.state, work.status.error) == ([], "idle", "")
        logged = [(one.levelname, bool(one.exc_info)) for one in caplog.records]
        assert logged == [("INFO", False), ("WARNING", False), ("INFO", False)]


async def test_a_failure_now_and_then_is_logged_once_and_never_reported(
    subject: Subject, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    subject.plan(report_after=5)
    for outcome in (Refused("busy"), None) * 3:
        subject.outcome = outcome
        assert await subject.has_turn(after=10) and subject.reports == []
    assert len(caplog.records) == 1


async def test_a_bug_is_reported_at_once_and_logged_once_with_its_traceback(
    subject: Subject, caplog: pytest.LogCaptureFixture
) -> None:
    work = subject.plan(has_own_finding=True, is_excused=lambda: True)
    subject.outcome = KeyError("a secret")
    for _ in range(2):
        assert await subject.has_turn(after=30) and "KeyError" in subject.reports[0]
    assert "secret" not in subject.reports[0]
    assert [(one.levelname, bool(one.exc_info)) for one in caplog.records] == [("ERROR", True)]
    work.cancel()
    assert subject.reports == [] and await subject.has_turn()


async def test_work_that_is_no_longer_needed_is_no_longer_reported(subject: Subject) -> None:
    work = subject.plan(report_after=0)
    subject.outcome = Refused("no room")
    await subject.has_turn()
    subject.now += 30
    work.start(subject.turn)
    work.withdraw()
    assert subject.reports, "the running turn decides"
    await work.run(subject.turn)
    work.withdraw()
    assert subject.reports == []


async def test_the_owners_finding_is_not_repeated(subject: Subject) -> None:
    work = subject.plan(has_own_finding=True, report_after=0)
    subject.outcome = Refused("no room")
    await subject.has_turn()
    assert (subject.reports, "no room" in work.trouble) == ([], True)


async def test_a_failure_that_another_finding_explains_is_only_listed(subject: Subject) -> None:
    is_down = False
    work = subject.plan(interval=5, report_after=0, is_excused=lambda: is_down)
    subject.outcome = Unavailable("dcs", "no answer")
    await subject.has_turn()
    is_down = True
    await subject.has_turn(after=5)
    assert (subject.reports, work.status.state) == ([], "waiting")
    assert "no answer" in work.status.error
    subject.outcome = Refused("a Patroni runs")
    assert await subject.has_turn(after=5) and subject.reports


async def test_a_turn_without_progress_is_reported_but_neither_cancelled_nor_doubled(
    subject: Subject,
) -> None:
    work = subject.plan(time_limit=10, has_own_finding=True)
    assert work.status == WorkStatus(name="sweeping", state="idle")
    subject.outcome = disk = asyncio.Event()
    await subject.has_turn()
    limit = time_limit(10)
    for _ in range(2):
        work.note_progress()
        assert not await subject.has_turn(after=limit)
        assert (subject.reports, work.status.state) == ([], "running")
    work.start(subject.turn)
    assert not await subject.has_turn(after=1)
    assert ("hangs" in subject.reports[0], work.status.state) == (True, "hanging")

    disk.set()
    await work.run(subject.turn)
    work.note_progress()
    subject.now += 7
    assert (subject.turns, subject.reports) == (1, [])
    assert work.status == WorkStatus(name="sweeping", state="idle", ended_ago=7, took=2 * limit + 1)


async def test_a_cancelled_turn_says_nothing_about_the_next(subject: Subject) -> None:
    ended = asyncio.Event()

    async def fails_in_its_clean_up() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()
            raise Refused("the server is gone")

    work = subject.plan(report_after=0)
    work.start(fails_in_its_clean_up)
    await asyncio.sleep(0)
    work.cancel()
    subject.outcome = asyncio.Event()
    assert await subject.has_turn()
    assert (ended.is_set(), work.status.state, subject.reports) == (True, "running", [])
    work.cancel()
    await work.run(lambda: asyncio.sleep(0))


async def test_each_round_of_a_loop_has_a_result(subject: Subject) -> None:
    work = subject.plan(report_after=10.0, backoff=Backoff(first=3.0, limit=3.0))
    seen: list[tuple[str, float, int]] = []

    async def loop() -> None:
        for error in (Refused("no"), Refused("no"), ReportedElsewhere("down"), None):
            subject.now += 100.0
            with work.attempt():
                if error is not None:
                    raise error
            seen.append((work.status.state, work.pause_left, len(subject.reports)))

    await work.run(loop)
    assert seen == [("failing", 3, 0), ("failing", 3, 1), ("waiting", 0, 0), ("running", 0, 0)]


async def test_work_that_is_not_retried_is_not_reported_as_if_it_were(subject: Subject) -> None:
    subject.outcome = Refused("no room")
    for is_retried in (True, False):
        subject.plan(is_retried=is_retried, report_after=0.0, backoff=work_module.NO_PAUSES)
        assert await subject.has_turn()
    assert len(set(subject.reports)) == 2


async def test_the_log_tells_work_that_is_retried_from_other_work(
    subject: Subject, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "pgregent")
    subject.outcome = Refused("no room")
    for is_retried in (True, False):
        subject.plan(is_retried=is_retried)
        assert await subject.has_turn()
    assert len(set(caplog.messages)) == 2


@pytest.mark.parametrize("had_turn", [False, True])
async def test_a_run_during_the_pause_returns_without_a_turn(
    subject: Subject, had_turn: bool
) -> None:
    work = subject.plan()
    if had_turn:
        work.start(subject.turn)
        assert work.task is not None
        subject.outcome = asyncio.Event()
        await asyncio.sleep(0)
        work.task.cancel()
        await asyncio.sleep(0)
    work.note_result(Refused("no room"))
    await work.run(subject.turn)
    assert subject.turns == int(had_turn)


@pytest.mark.parametrize(("is_retried", "lines"), [(True, 1), (False, 2)])
async def test_only_a_single_tasks_failure_is_logged_again_after_its_finding_has_ended(
    subject: Subject, caplog: pytest.LogCaptureFixture, is_retried: bool, lines: int
) -> None:
    caplog.set_level(logging.INFO, "pgregent")
    work = subject.plan(is_retried=is_retried)
    for _ in range(2):
        work.note_result(Refused("no room"))
        work.cancel()
    assert len(caplog.messages) == lines


async def test_a_failing_clean_up_does_not_keep_a_cancelled_loop_going(subject: Subject) -> None:
    work = subject.plan()
    rounds: list[int] = []

    async def loop() -> None:
        for number in range(2):
            rounds.append(number)
            with work.attempt():
                try:
                    await asyncio.Event().wait()
                finally:
                    raise Refused("the clean-up has failed")

    work.start(loop)
    task = work.task
    await asyncio.sleep(0)
    work.cancel()
    await asyncio.sleep(0)
    assert task is not None and task.done() and rounds == [0] and not work.has_failed


async def test_work_that_is_not_retried_has_no_pause_after_a_failure(subject: Subject) -> None:
    subject.plan(is_retried=False)
    subject.outcome = Refused("no room")
    assert await subject.has_turn() and await subject.has_turn()
