"""Tests the jobs that agents run for commands, with work that ends when the test says so. The
requests go through a real REST server, and no PostgreSQL runs."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.backups.endpoints import SignedBackup
from pgregent.operations.backups.messages import (
    ArchivedWal,
    ArchiveForTest,
    CancelBackupJob,
    FetchTicket,
)
from pgregent.operations.client.target import Target
from pgregent.operations.jobs import table
from pgregent.operations.jobs.follower import Follower
from pgregent.operations.jobs.table import WATCHED_FOR_S, JobTable
from tests.rigs.api.members import LOOPBACK, node, primary, served

RESULT = ArchivedWal(lsn=7, failure="")


class Work:
    """Records when it begins and when it has cleaned up."""

    def __init__(self, error: Exception | None = None) -> None:
        self.error = error
        self.events: list[str] = []
        self.may_end = asyncio.Event()
        self.may_clean_up = asyncio.Event()
        self.may_clean_up.set()

    async def __call__(self, show: Callable[[str], None]) -> ArchivedWal:
        self.events.append("began")
        show("working")
        try:
            await self.may_end.wait()
        finally:
            await self.may_clean_up.wait()
            self.events.append("cleaned up")
        if self.error:
            raise self.error
        return RESULT


@pytest.fixture(autouse=True)
def short_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table, "POLL_S", 0.01)


@asynccontextmanager
async def agent_that_does(
    work: Work, show: Callable[[str, str], None] = print
) -> AsyncIterator[Follower]:
    """Serve the requests about backups as member n1, with `work` as the job of ArchiveForTest."""
    target = Target(scope="demo", origin="file", agents={}, key=lambda: b"key")
    member = node(primary())
    endpoints = SignedBackup(cast(Any, SimpleNamespace(archive=work)), target.key())
    async with served(member, endpoints.routes()) as port:
        yield Follower(target=replace(target, agents={"n1": (LOOPBACK, port)}), show=show)


async def new_request(jobs: Follower) -> ArchiveForTest:
    return ArchiveForTest(ticket=(await asyncio.to_thread(jobs.ask, "n1", FetchTicket())).ticket)


async def test_a_ticket_starts_one_job() -> None:
    work = Work()
    async with agent_that_does(work) as jobs:
        request = await new_request(jobs)
        assert (await asyncio.to_thread(jobs.ask, "n1", request)).step == "working"
        work.may_end.set()
        for _ in range(2):
            assert await asyncio.to_thread(jobs.run, "n1", request) == RESULT
        with pytest.raises(Unavailable):
            await asyncio.to_thread(jobs.run, "n1", ArchiveForTest(ticket="of an earlier agent"))
    assert work.events.count("began") == 1


@pytest.mark.parametrize(
    ("error", "raised", "code"),
    [
        (Refused("no", "not_primary"), Refused, "not_primary"),
        (KeyError(), Unavailable, "internal_error"),
    ],
)
async def test_a_defect_is_told_from_a_refusal(
    error: Exception,
    raised: type[Refused | Unavailable],
    code: str,
    caplog: pytest.LogCaptureFixture,
) -> None:
    work = Work(error)
    work.may_end.set()
    async with agent_that_does(work) as jobs:
        with pytest.raises(raised) as failure:
            await asyncio.to_thread(jobs.run, "n1", await new_request(jobs))
    assert failure.value.code == code
    assert any(record.exc_info for record in caplog.records) == (raised is Unavailable)


async def test_ctrl_c_cancels_the_job() -> None:
    def press_ctrl_c(name: str, step: str) -> None:
        raise KeyboardInterrupt

    def command() -> None:
        cancel = CancelBackupJob(ticket=request.ticket)
        with pytest.raises(KeyboardInterrupt), jobs.on_interrupt(["n1"], cancel):
            jobs.run("n1", request)

    work = Work()
    async with agent_that_does(work, press_ctrl_c) as jobs:
        request = await new_request(jobs)
        await asyncio.to_thread(command)
        with pytest.raises(Refused) as refused:
            await asyncio.to_thread(jobs.ask, "n1", request)
    assert refused.value.code == "cancelled"
    assert work.events == ["began", "cleaned up"]


async def test_a_new_command_takes_over_a_job_that_nobody_waits_for() -> None:
    now = 0.0
    jobs = JobTable(cancelled="", keeps_outcomes=False, clock=lambda: now)
    work = Work()
    await jobs.run("key", work, owner="first")
    assert jobs.is_busy("key", asker="second") and not jobs.is_busy("key", asker="first")
    now += WATCHED_FOR_S
    assert not jobs.is_busy("key", asker="second")
    work.may_end.set()
    for runs in (1, 2):
        assert (await jobs.run("key", work, owner="second")).result == RESULT
        assert work.events.count("began") == runs


async def test_a_job_with_another_subject_begins_after_the_clean_up() -> None:
    jobs = JobTable(cancelled="", keeps_outcomes=False)
    work = Work()
    work.may_clean_up.clear()
    await jobs.run("key", work, owner="first", subject="yesterday")
    await jobs.run("key", work, owner="second", subject="today")
    work.may_clean_up.set()
    work.may_end.set()
    while (await jobs.poll("key")).result is None:
        pass
    assert work.events == ["began", "cleaned up"] * 2


async def test_a_job_also_waits_for_the_clean_up_of_the_last_job_but_one() -> None:
    jobs = JobTable(cancelled="", keeps_outcomes=False)
    work = Work()
    work.may_clean_up.clear()
    for name in ("first", "second", "third"):
        await jobs.run("key", work, owner=name, subject=name)
    work.may_clean_up.set()
    work.may_end.set()
    while (await jobs.poll("key")).result is None:
        pass
    assert work.events == ["began", "cleaned up"] * 2
