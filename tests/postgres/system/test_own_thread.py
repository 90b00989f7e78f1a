"""Tests that external programs and long work block neither the event loop nor its thread pool."""

import asyncio
import fcntl
import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.postgres.programs import tools
from pgregent.postgres.system.own_thread import in_own_loop
from tests.rigs.waiting import LIMIT_S, eventually

_FOREVER_S = 3600.0


async def _sleep(pids: list[str]) -> None:
    argv = ["sh", "-c", f"echo $$; exec sleep {_FOREVER_S:g}"]
    await tools.run(argv, owner=None, timeout=_FOREVER_S, on_line=pids.append)


async def test_a_running_program_takes_no_thread_of_the_pool() -> None:
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
    pids: list[str] = []
    program = asyncio.create_task(_sleep(pids))
    try:
        await eventually("the program runs", lambda: pids)
        other_work = asyncio.create_task(asyncio.to_thread(os.getpid))
        await eventually("the pool does other work", other_work.done)
    finally:
        program.cancel()
        await asyncio.wait({program})


async def test_the_loop_runs_while_a_program_cannot_be_loaded(tmp_path: Path) -> None:
    """A lease makes the kernel's open of the file wait, as a stalled disk does."""
    script = tmp_path / "script"
    script.write_text("#!/bin/sh\necho loaded\n")
    script.chmod(0o700)
    with script.open() as file:
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # The default, SIGIO, would end pytest.
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        program = asyncio.create_task(tools.run([str(script)], owner=None, timeout=_FOREVER_S))

        def is_waiting() -> bool:
            inode, locks = f":{script.stat().st_ino} ", Path("/proc/locks").read_text()
            return any("BREAKING" in line and inode in line for line in locks.splitlines())

        await eventually("the start waits for the lease", is_waiting)
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_UNLCK)
    assert (await program).lines == ("loaded",)


async def test_cancelled_work_has_ended_its_program_and_cleaned_up(tmp_path: Path) -> None:
    pids: list[str] = []
    cleaning, may_finish = threading.Event(), threading.Event()

    async def work() -> None:
        try:
            await _sleep(pids)
        finally:
            cleaning.set()
            may_finish.wait(LIMIT_S)

    task = asyncio.create_task(in_own_loop(tmp_path, work))
    await eventually("the program runs", lambda: pids)
    task.cancel()
    await eventually("the work cleans up", cleaning.is_set)
    assert not task.done() and not Path("/proc", pids[0]).exists()
    may_finish.set()
    await asyncio.wait({task})
    assert task.cancelled()


async def test_failed_work_does_not_wait_for_a_thread_that_it_has_abandoned(tmp_path: Path) -> None:
    hangs, mount_returns = threading.Event(), threading.Event()

    def read_archive() -> None:
        hangs.set()
        mount_returns.wait()

    async def work() -> None:
        reading = asyncio.create_task(asyncio.to_thread(read_archive))
        await eventually("the thread hangs", hangs.is_set)
        reading.cancel()
        raise Refused("the archive is gone")

    task = asyncio.create_task(in_own_loop(tmp_path, work))
    try:
        await eventually("the work ends", task.done)
    finally:
        mount_returns.set()
    with pytest.raises(Refused):
        task.result()
