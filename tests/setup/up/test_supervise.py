"""Tests how `up` starts, adopts, restarts, abandons and stops a real child process."""

import asyncio
import os
import signal
import subprocess
import sys
import textwrap
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest

from pgregent.member.config.lockfile import lock_holder
from pgregent.setup.up.event_log import Event
from pgregent.setup.up.supervise import ProcessSpec, Supervised
from tests.rigs.waiting import LIMIT_S, eventually

HOLD = """
    import sys, signal
    from pathlib import Path
    from pgregent.member.config.lockfile import hold_lock
    lock = hold_lock(Path(sys.argv[1]))
    print("held", flush=True)
    signal.pause()
"""


def spec(folder: Path, source: str) -> ProcessSpec:
    script = folder / "script.py"
    script.write_text(textwrap.dedent(source))
    argv = (sys.executable, str(script), str(folder / "lock"))
    return ProcessSpec(name="agent n1", argv=argv, log=folder / "agent.log", lock=folder / "lock")


@asynccontextmanager
async def supervised(one: ProcessSpec) -> AsyncIterator[tuple[Supervised, list[Event]]]:
    events: list[Event] = []
    process = Supervised(spec=one, emit=events.append)
    task = asyncio.create_task(process.run())
    try:
        yield process, events
    finally:
        process.stop(signal.SIGKILL)
        async with asyncio.timeout(LIMIT_S):
            await task


async def test_a_killed_process_is_started_again(tmp_path: Path) -> None:
    one = spec(tmp_path, HOLD)
    async with supervised(one) as (process, events):
        await eventually("it runs", lambda: lock_holder(one.lock))
        first = lock_holder(one.lock)
        assert first == process.pid
        assert first is not None
        assert os.getsid(first) == first
        os.kill(first, signal.SIGKILL)
        await eventually("another runs", lambda: lock_holder(one.lock) not in (None, first))
        exited = next(e for e in events if e["event"] == "exited")
        assert exited["pid"] == first
        assert "SIGKILL" in exited["why"]
        assert "restarting" in exited["why"]


async def test_a_living_process_is_adopted_and_replaced_when_it_dies(tmp_path: Path) -> None:
    one = spec(tmp_path, HOLD)
    other = subprocess.Popen(  # noqa: ASYNC220
        one.argv, stdout=subprocess.DEVNULL, start_new_session=True
    )
    try:
        await eventually("it runs", lambda: lock_holder(one.lock) == other.pid)
        async with supervised(one) as (process, events):
            await eventually("it is adopted", lambda: process.pid == other.pid)
            assert "adopted" in events[0]["why"]
            other.kill()
            await asyncio.to_thread(other.wait, LIMIT_S)
            await eventually("another runs", lambda: lock_holder(one.lock) not in (None, other.pid))
    finally:
        other.kill()
        other.wait(LIMIT_S)


SLOW = """
    import os, signal, sys, time
    from pathlib import Path
    from pgregent.member.config.lockfile import hold_lock
    from pgregent.core.errors import Refused
    lock = Path(sys.argv[1])
    while not lock.with_name(f"go.{os.getpid()}").exists():
        time.sleep(0.01)
    try:
        held = hold_lock(lock)
    except Refused:
        sys.exit(2)
    signal.pause()
"""


async def test_a_stray_starting_process_cannot_take_the_lock(tmp_path: Path) -> None:
    """For example, an agent that an earlier `up` started just before that `up` was killed."""
    one = spec(tmp_path, SLOW)
    other = subprocess.Popen(one.argv, start_new_session=True)  # noqa: ASYNC220
    try:
        async with supervised(one) as (process, events):
            await eventually("ours is started", lambda: process.pid)
            (tmp_path / f"go.{other.pid}").touch()
            await eventually(
                "the other one has tried", lambda: other.poll() or lock_holder(one.lock)
            )
            (tmp_path / f"go.{process.pid}").touch()
            assert await asyncio.to_thread(other.wait, LIMIT_S) == 2
            assert lock_holder(one.lock) == process.pid
            assert [e["event"] for e in events] == ["started"]
    finally:
        other.kill()
        other.wait(LIMIT_S)


async def test_exit_code_2_is_final_and_its_error_is_kept(tmp_path: Path) -> None:
    source = 'import sys; sys.exit(print("pgregent: error: bad\\nworse", file=sys.stderr) or 2)'
    events: list[Event] = []
    process = Supervised(spec=spec(tmp_path, source), emit=events.append)
    (tmp_path / "agent.log").write_text("pgregent: error: of yesterday\n")
    async with asyncio.timeout(LIMIT_S):
        await process.run()
    assert process.error == "bad\nworse"
    assert [e["event"] for e in events] == ["started", "exited"]
    assert events[-1]["code"] == 2


async def test_restarts_back_off(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # However slowly Python starts, no run counts as a stable one.
    monkeypatch.setattr("pgregent.setup.up.supervise._STABLE_AFTER_S", 3600)
    async with supervised(spec(tmp_path, "raise SystemExit('broken')")) as (_, events):

        def exits() -> list[Event]:
            return [e for e in events if e["event"] == "exited"]

        await eventually("three exits", lambda: len(exits()) >= 3)
        delays = ("in 0.1 s", "in 0.2 s", "in 0.4 s")
        for event, delay in zip(exits(), delays, strict=False):
            assert event["code"] == 1 and "broken" in event["why"]
            assert event["why"].endswith(delay)


async def test_stop_ends_it_and_nothing_starts_again(tmp_path: Path) -> None:
    one = spec(tmp_path, HOLD)
    events: list[Event] = []
    process = Supervised(spec=one, emit=events.append)
    task = asyncio.create_task(process.run())
    await eventually("it runs", lambda: lock_holder(one.lock))
    process.stop(signal.SIGTERM)
    async with asyncio.timeout(LIMIT_S):
        await task
    assert lock_holder(one.lock) is None
    assert [e["event"] for e in events] == ["started", "exited"]


async def test_a_failed_start_is_reported_and_retried(tmp_path: Path) -> None:
    one = ProcessSpec(
        name="gate", argv=("/nonexistent/program",), log=tmp_path / "log", lock=tmp_path / "lock"
    )
    async with supervised(one) as (_, events):
        await eventually("two attempts", lambda: len(events) >= 2)
        assert events[0]["event"] == "exited" and one.argv[0] in events[0]["why"]
    with suppress(ProcessLookupError):
        assert lock_holder(one.lock) is None
