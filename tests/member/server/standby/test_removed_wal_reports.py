"""Tests what a member of a standby cluster reports about WAL that its upstream has removed."""

import asyncio
from typing import Any, cast

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.postgres import Upstream
from pgregent.core.timing import LONG_WAIT
from pgregent.core.types.observation import NEEDS_CLONE, PgState, Postgres
from pgregent.core.wal.divergence import diverged_at
from pgregent.member.server.control import background
from pgregent.member.server.standby import catch_up_from_archive, divergence

UPSTREAM = Upstream(name="the upstream cluster", host="db1", port=5432)


class Config:
    upstream_cluster = UPSTREAM
    restore_command = "false"
    nostream = False


async def nothing(*_: object) -> None:
    pass


@pytest.fixture
def work(monkeypatch: pytest.MonkeyPatch) -> background.BackgroundTasks:
    monkeypatch.setattr(background, "COMPARE_AFTER", 0.0)
    monkeypatch.setattr(catch_up_from_archive, "restore_during_startup", nothing)
    monkeypatch.setattr(catch_up_from_archive.ArchiveRestorer, "run", nothing)
    return background.BackgroundTasks(cast(Any, None), Runner(), cast(Any, nothing))


async def verdict(work: background.BackgroundTasks) -> int:
    """Let the started tasks finish, and return the core's conclusion."""
    for _ in range(5):
        await asyncio.sleep(0)
    return diverged_at(Postgres(divergence=work.divergence))


async def test_an_inconclusive_check_does_not_restart_the_archive_timeout(
    work: background.BackgroundTasks, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Waiting recovery may reopen the previous segment at each retry, which looks like reading."""
    checks = [(0.0, 7), (LONG_WAIT - 1, None), (LONG_WAIT, 7), (LONG_WAIT, 7)]
    verdicts = []
    for at, segment in checks:

        async def awaited(*_: object, segment: int | None = segment) -> int | None:
            return segment

        monkeypatch.setattr(background, "now", lambda at=at: at)
        monkeypatch.setattr(divergence, "awaited_removed_segment", awaited)
        work.check_for_removed_wal(cast(Any, Config), UPSTREAM)
        verdicts.append(await verdict(work))
    assert verdicts == [0, 0, 0, NEEDS_CLONE]


async def test_wal_that_the_archive_may_have_does_not_confirm_a_divergence(
    work: background.BackgroundTasks, monkeypatch: pytest.MonkeyPatch
) -> None:
    diverged = divergence.Comparison(diverged_at=NEEDS_CLONE)
    answers = iter([divergence.Comparison(wal_removed=True), diverged, diverged])

    async def compare(*_: object) -> divergence.Comparison:
        return next(answers)

    monkeypatch.setattr(divergence, "compare", compare)
    verdicts = []
    for _ in range(3):
        work.start_due_tasks(cast(Any, Config), Postgres(PgState.STANDBY), UPSTREAM)
        verdicts.append(await verdict(work))
    assert verdicts == [0, 0, NEEDS_CLONE]
