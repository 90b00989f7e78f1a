"""Long work reports its progress, and ends with its caller."""

import asyncio

import pytest

from pgregent.member.server.datadir import recovery
from tests.rigs.waiting import eventually


@pytest.fixture(autouse=True)
def often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recovery, "REPORT_EVERY", 0.001)


async def test_changes_are_reported_and_so_is_a_standstill(monkeypatch: pytest.MonkeyPatch) -> None:
    loop = asyncio.get_running_loop()
    clock, skipped = loop.time, [1000.0]
    monkeypatch.setattr(loop, "time", lambda: clock() + skipped[0])
    texts = iter(["", "one", "one", "two", "two"])
    measured, reports = asyncio.Event(), list[str]()

    def measure() -> str:
        if (text := next(texts, None)) is None:
            loop.call_soon_threadsafe(measured.set)
        return text or ("" if not reports else "two")

    def progress(text: str) -> None:
        reports.append(text)
        if text == "two":
            loop.call_soon(skipped.__setitem__, 0, 1130.0)

    assert await recovery.reporting(measured.wait(), measure, progress) is True
    assert reports[:3] == ["one", "two", "two; unchanged for 2 min"]


async def test_cancelled_work_has_ended_when_its_caller_goes_on() -> None:
    events: list[str] = []

    async def work() -> None:
        try:
            events.append("began")
            await asyncio.Event().wait()
        finally:
            await asyncio.to_thread(events.append, "cleaned up")
            events.append("ended")

    reporting = asyncio.create_task(recovery.reporting(work(), str, print))
    await eventually("the work has begun", lambda: bool(events))
    reporting.cancel()
    await asyncio.wait({reporting})
    assert events[-1] == "ended"
