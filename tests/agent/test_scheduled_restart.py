"""Tests that a scheduled restart starts when it is due, unless it is overdue or obsolete, or the
cluster is paused."""

import asyncio
import logging
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from pgregent.api.node import Node
from pgregent.api.restart import RestartService, pop_due_restart
from pgregent.api.schedule import MAX_OVERDUE_S, ScheduledRestart
from pgregent.core.events import Event, Restart
from pgregent.periodic.runner import Runner
from tests.rigs.api.members import PRIMARY, node, primary
from tests.rigs.waiting import LIMIT_S

STARTED_AT = 1_700_000_000.5


def member(in_s: float, **asked: Any) -> Node:
    """A primary whose restart is due in so many seconds."""
    subject = node(primary())
    subject.state.postgres = replace(PRIMARY, started_at=STARTED_AT)
    at = datetime.now(UTC) + timedelta(seconds=in_s)
    subject.scheduled_restart = ScheduledRestart(at, asked, STARTED_AT)
    return subject


async def test_a_scheduled_restart_starts_when_due() -> None:
    posted: asyncio.Queue[Event] = asyncio.Queue()
    began, subject = time.monotonic(), member(0.3)
    RestartService(node=subject, post=posted.put_nowait).start(runner := Runner())
    async with asyncio.timeout(LIMIT_S):
        assert await posted.get() == Restart()
    assert time.monotonic() - began >= 0.25
    await runner.end()
    assert subject.scheduled_restart is None


@pytest.mark.parametrize(
    ("in_s", "asked", "reason"),
    [
        (-MAX_OVERDUE_S - 1, {}, " s overdue"),
        (0, {"role": "replica"}, ": its conditions are not satisfied"),
        (0, {"restart_pending": True}, ": its conditions are not satisfied"),
    ],
)
def test_a_scheduled_restart_is_skipped(
    in_s: float, asked: dict[str, Any], reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    subject = member(in_s, **asked)
    with caplog.at_level(logging.INFO):
        assert not pop_due_restart(subject)
    assert subject.scheduled_restart is None
    assert "skipped the restart" in caplog.text and reason in caplog.text


def test_another_restart_cancels_a_scheduled_one() -> None:
    subject = member(3600)
    assert not pop_due_restart(subject)
    assert subject.scheduled_restart is not None
    subject.state.postgres = replace(PRIMARY, started_at=STARTED_AT + 1)
    assert not pop_due_restart(subject)
    assert subject.scheduled_restart is None


def test_a_scheduled_restart_waits_while_paused() -> None:
    subject = member(0)
    subject.state.settings = replace(subject.state.settings, paused=True)
    assert not pop_due_restart(subject)
    subject.state.settings = replace(subject.state.settings, paused=False)
    assert pop_due_restart(subject)
