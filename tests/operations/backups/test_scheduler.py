"""Tests when the scheduler calls for a backup, and what it reports of a failure."""

import asyncio
import math
from collections.abc import AsyncIterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.core.errors import Refused
from pgregent.core.types.backup_status import BackupStatus
from pgregent.member.server.server_config import Rehearsal
from pgregent.operations.backups import schedule
from tests.rigs.waiting import eventually


class Primary:
    def __init__(self) -> None:
        self.runner = Runner()
        self.due = {"full": 100.0}
        self.error: Exception | None = None
        self.calls = self.looks = 0
        state = SimpleNamespace(
            is_primary=True, register=None, process=SimpleNamespace(started_at=1)
        )
        self.node = SimpleNamespace(serving=True, backups=BackupStatus(), state=state)
        service = SimpleNamespace(
            runs=SimpleNamespace(take_due=self._take_due), remove_leftovers=lambda: asyncio.sleep(0)
        )
        self.config = SimpleNamespace(parameters={}, rehearsal=None)
        parts: tuple[Any, ...] = (
            self.node,
            SimpleNamespace(config=self.config),
            SimpleNamespace(service=service, cancel_tests=lambda: None),
        )
        settings = cast(Any, SimpleNamespace(due_times=self._due_times))
        schedule.BackupScheduler(*parts, lambda: settings).start(self.runner)

    def _due_times(self, _: float) -> dict[str, float]:
        self.looks += 1
        return self.due

    async def _take_due(self, _: object) -> float:
        self.calls += 1
        if self.error is not None:
            raise self.error
        return math.inf

    async def outcome(self) -> tuple[int, str]:
        """Return the number of calls, and the reported error, after a few more looks."""
        looks = self.looks + 8
        await eventually("the scheduler has looked", lambda: self.looks > looks)
        return self.calls, self.node.backups.work.backup_error


@pytest.fixture
async def primary(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Primary]:
    monkeypatch.setattr(schedule, "_CHECK_S", 0.001)
    monkeypatch.setattr(schedule, "_PAUSES", replace(schedule._PAUSES, first=3600.0))
    made = Primary()
    yield made
    await made.runner.end()


async def test_only_a_primary_takes_a_backup_and_only_once(primary: Primary) -> None:
    primary.node.serving = False
    assert await primary.outcome() == (0, "")
    primary.node.serving = True
    assert await primary.outcome() == (1, "")
    primary.due = {"full": 200.0}
    assert await primary.outcome() == (2, "")


async def test_a_rehearsal_takes_no_backup(primary: Primary) -> None:
    primary.config.rehearsal = Rehearsal(stops_subscriptions=False, discards_wal=False)
    assert await primary.outcome() == (0, "")
    primary.config.rehearsal = None
    assert await primary.outcome() == (1, "")


async def test_a_failed_backup_pauses_until_the_server_has_changed(primary: Primary) -> None:
    primary.error = Refused("no room")
    assert await primary.outcome() == (1, "no room")
    assert primary.runner.problems == (), "the backups have a finding of their own"
    primary.error = None
    primary.node.state.process.started_at = 2
    assert await primary.outcome() == (2, "")


async def test_a_bug_is_reported_until_the_schedule_is_removed(primary: Primary) -> None:
    primary.error = KeyError()
    await primary.outcome()
    assert len(primary.runner.problems) == 1
    primary.due = {}
    assert (await primary.outcome(), primary.runner.problems) == ((1, ""), ())
