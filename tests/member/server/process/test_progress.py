"""Tests that the time limits of checkpoints, shutdowns and programs count from their last
progress."""

import asyncio
import os
import signal
import subprocess
import sys
import time
from functools import partial
from typing import Any

import pytest

from pgregent.core.errors import Unavailable
from pgregent.member.server.promotion import promotion
from pgregent.postgres.connections import sql
from pgregent.postgres.programs import progress, tools
from pgregent.postgres.system.postmaster import children_titled
from tests.member.server.monitor.liveness_helpers import primary
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import Members, run
from tests.rigs.waiting import LIMIT_S


@pytest.fixture(autouse=True)
def often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(progress, "POLL_EVERY", 0.1)


async def test_a_slow_checkpoint_outlasts_the_limit(members: Members) -> None:
    """pg_backup_start() spreads its checkpoint: here over 27 s."""
    server = await primary(members, checkpoint_timeout="30s")
    await run(server, "CREATE TABLE public.much AS SELECT generate_series(1, 200000)")
    conn = await sql.connect(server.config.local, server.config.superuser, timeout=5)
    begin = "pg_backup_start" if (server.version() or 0) >= 150000 else "pg_start_backup"
    spread = sql.fetch(conn, f"SELECT {begin}('slow', false)", timeout=60)
    waiting = asyncio.create_task(
        progress.wait_while_progressing(spread, server.processes()[1], 2.5)
    )
    try:
        assert not (await asyncio.wait({waiting}, timeout=3.5))[0]
    finally:
        waiting.cancel()
        await asyncio.wait({waiting})


@pytest.mark.parametrize(
    "limit", [{"stop_timeout": 1.0}, {"stop_timeout": 3600, "stop_limit": 0.5}]
)
async def test_a_shutdown_is_killed_without_progress_or_at_the_operators_limit(
    members: Members, limit: dict[str, float]
) -> None:
    server = await primary(members)
    server.config = config_with(server.config, **limit)
    (checkpointer,) = children_titled(server.processes()[1] or 0, b"postgres: n1: checkpointer")
    os.kill(checkpointer, signal.SIGSTOP)
    async with asyncio.timeout(LIMIT_S):
        await server.stop(immediate=False)
    assert not (await server.observe()).clean


def writing(chunk_bytes: int, seconds: float = 1.5) -> list[str]:
    """The arguments with which Python prints nothing, and writes chunks for so long."""
    chunks = round(100 * seconds)
    loop = f"for _ in range({chunks}): time.sleep(0.01); file.write(bytes({chunk_bytes}))"
    return ["-S", "-c", f"import time; file = open('/dev/null', 'wb', 0)\n{loop}"]


async def test_a_busy_walsender_does_not_hide_a_checkpoint_that_hangs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(promotion, "CHECKPOINT_IDLE_TIMEOUT", 0.4)
    monkeypatch.setattr(promotion.promotion_queries, "checkpoint", hang)
    conn: Any = None
    with await titled("walsender", writing(100, seconds=3600)) as walsender:
        try:
            with pytest.raises(Unavailable):
                await promotion.checkpoint(conn, os.getpid())
            assert walsender.poll() is None
        finally:
            walsender.kill()


async def hang(*_: object, **__: object) -> None:
    await asyncio.Event().wait()


async def titled(title: str, arguments: list[str]) -> subprocess.Popen[bytes]:
    """Start Python as a child that has the title of one of PostgreSQL's processes."""
    argv = [f"postgres: n1: {title}", *arguments]
    return await asyncio.to_thread(partial(subprocess.Popen, argv, executable=sys.executable))


async def test_work_without_progress_is_cancelled_and_never_seems_to_recover() -> None:
    work, recoveries = asyncio.ensure_future(hang()), list[None]()
    with pytest.raises(TimeoutError):
        await progress.wait_while_progressing(work, None, 0.3, lambda: recoveries.append(None))
    await asyncio.wait({work}, timeout=LIMIT_S)
    assert work.cancelled() and not recoveries


async def test_work_lasts_beyond_its_limit_while_a_worker_is_busy() -> None:
    has_recovered = asyncio.Event()

    async def work() -> str:
        await has_recovered.wait()
        return await asyncio.sleep(1.5, "result")

    with await titled("checkpointer", writing(100, seconds=3600)) as checkpointer:
        try:
            waiting = progress.wait_while_progressing(work(), os.getpid(), 1.0, has_recovered.set)
            async with asyncio.timeout(LIMIT_S):
                assert await waiting == "result"
        finally:
            checkpointer.kill()


@pytest.mark.parametrize(
    ("then", "is_progress"),
    [(f"recovering {1:08}{2:016}", True), (f"waiting for {2:08}{1:016}", False)],
)
async def test_the_next_segment_is_progress_of_a_start_but_another_timeline_is_not(
    then: str, is_progress: bool
) -> None:
    startup = progress.Progress(os.getpid(), of_start=True)
    for state in (f"waiting for {1:08}{1:016}", then):
        with await titled(f"startup {state}", ["-S", "-c", "import time; time.sleep(60)"]) as one:
            try:
                await asyncio.sleep(0.5)
                idle = await startup.idle_for()
            finally:
                one.kill()
    assert (idle < 0.5) == is_progress


@pytest.mark.timing
async def test_a_silent_program_is_killed_only_if_it_does_not_work() -> None:
    works, hangs = await asyncio.gather(
        tools.run([sys.executable, *writing(1)], owner=None, timeout=60, idle=0.7),
        tools.run(["sleep", "50"], owner=None, timeout=60, idle=0.7),
        return_exceptions=True,
    )
    assert works == tools.Result(0, ()) and isinstance(hangs, Unavailable)


async def test_the_work_of_a_grandchild_is_progress_of_the_family_alone() -> None:
    """pgBackRest leaves the copying to its children."""
    script = "(echo ready; while read line; do echo $line; done; :); :"
    with await asyncio.to_thread(
        subprocess.Popen,
        ["sh", "-c", f"({script}); :"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        bufsize=0,
    ) as shell:
        assert shell.stdin is not None and shell.stdout is not None
        shell.stdout.readline()
        own, family = progress.activity_counters(shell.pid), progress.family_counters(shell.pid)
        shell.stdin.write(b"work\n")
        shell.stdout.readline()
        assert progress.activity_counters(shell.pid) == own
        assert progress.family_counters(shell.pid) != family
    assert progress.family_counters(shell.pid) == []


RESTORE = "dd if=/dev/zero of=/dev/null bs=1M count=64 status=none; sleep 0.1"
RESTORING = ["-S", "-c", f"import os\nfor _ in range(10): os.system({RESTORE!r})"]


@pytest.mark.parametrize(
    ("state", "work", "is_progress"),
    [
        pytest.param("recovering", writing(16 << 20), True, id="copying a database"),
        pytest.param("recovering", writing(100), False, id="logging"),
        pytest.param("waiting for", RESTORING, False, id="restoring a segment again"),
    ],
)
@pytest.mark.timing
async def test_only_the_work_on_a_record_is_progress_within_a_segment(
    state: str, work: list[str], is_progress: bool
) -> None:
    """A real startup process would need gigabytes to stay in one record for long enough."""
    with await titled(f"startup {state} {1:024}", work) as process:
        startup, longest = progress.Progress(os.getpid(), of_start=True), 0.0
        began = time.monotonic()
        while process.poll() is None:
            longest = max(longest, await startup.idle_for())
            await asyncio.sleep(0.02)
    assert process.returncode == 0 and (longest < (time.monotonic() - began) / 2) == is_progress


async def test_a_recovery_is_reported_long_before_the_limit() -> None:
    has_recovered = asyncio.Event()
    with await titled("startup", writing(100, seconds=3600)) as startup:
        try:
            async with asyncio.timeout(LIMIT_S):
                work = has_recovered.wait()
                assert await progress.wait_while_progressing(
                    work, os.getpid(), 3600, has_recovered.set
                )
        finally:
            startup.kill()
