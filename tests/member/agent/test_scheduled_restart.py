"""Tests that a scheduled restart starts when it is due, unless it is overdue or obsolete, or the
cluster is paused."""

import asyncio
import logging
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from aiohttp.test_utils import TestClient, TestServer

from pgregent.common.periodic.runner import Runner
from pgregent.core.events import Event, Restart
from pgregent.member.api.node import Node
from pgregent.member.api.restart import RestartService, is_restart_due
from pgregent.member.api.schedule import MAX_OVERDUE_S, ScheduledRestart
from pgregent.member.api.server import application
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


@pytest.mark.parametrize("change", ["nothing", "flush", "pause", "replace"])
async def test_a_scheduled_restart_can_be_stopped_during_its_check(change: str) -> None:
    subject = member(0)
    posted: list[Event] = []
    checked = asyncio.Event()
    answers: list[int] = []

    async def check_return(_: object) -> None:
        if change == "flush":
            answers.append((await client.delete("/restart")).status)
        elif change == "pause":
            subject.state.settings = replace(subject.state.settings, paused=True)
        elif change == "replace":
            service.schedule({"schedule": "2130-01-01T00:00:00+00:00"}, replace=True)
        checked.set()

    service = RestartService(node=subject, post=posted.append, check_return=check_return)
    async with TestClient(TestServer(application(service.routes()))) as client:
        service.start(runner := Runner())
        async with asyncio.timeout(LIMIT_S):
            await checked.wait()
        await runner.end()
    assert posted == ([Restart()] if change == "nothing" else [])
    assert answers == ([200] if change == "flush" else [])
    assert (subject.scheduled_restart is not None) == (change in ("pause", "replace"))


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
        assert not is_restart_due(subject)
    assert subject.scheduled_restart is None
    assert "skipped the restart" in caplog.text and reason in caplog.text


def test_another_restart_cancels_a_scheduled_one() -> None:
    subject = member(3600)
    assert not is_restart_due(subject)
    assert subject.scheduled_restart is not None
    subject.state.postgres = replace(PRIMARY, started_at=STARTED_AT + 1)
    assert not is_restart_due(subject)
    assert subject.scheduled_restart is None


def test_a_scheduled_restart_waits_while_paused() -> None:
    subject = member(0)
    subject.state.settings = replace(subject.state.settings, paused=True)
    assert not is_restart_due(subject)
    subject.state.settings = replace(subject.state.settings, paused=False)
    assert is_restart_due(subject)
