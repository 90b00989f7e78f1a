"""Tests with a real PostgreSQL that the guard controls all server processes, and suspends or kills
them in time."""

import asyncio
import contextlib
import fcntl
import json
import os
import pty
import signal
import socket
import subprocess
import sys
import termios
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pgregent.core.errors import Unavailable
from pgregent.member.server.process import guard_client
from pgregent.member.server.process.guard import system
from pgregent.member.server.process.guard_client import (
    DeadlinePassed,
    Emptied,
    ExitStatus,
    Guard,
    GuardEvent,
    GuardLost,
    Resumed,
    Started,
    Suspended,
)
from pgregent.postgres.system.postmaster import (
    kill_data_dir_processes,
    remove_stale_pid_file,
    save_pid_file,
)
from tests.member.server.process.guard_helpers import (
    ENVIRONMENT,
    USER,
    Server,
    Site,
    boottime,
    server,
    site,
    state_of,
)
from tests.rigs.refusals import refused
from tests.rigs.waiting import LIMIT_S, eventually

__all__ = ["server", "site"]

pytestmark = pytest.mark.postgresql(18)

PSS_LIMIT_KB = 15 * 1024
SIGNAL_S = 20.0
"""The limit for a signal to take effect. It is short because the mutants of the guard expire it."""


def spawn(*command: str, **options: Any) -> subprocess.Popen[bytes]:
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **options)


# Stopped means that nothing is left


async def test_killed_postmaster_takes_its_backends_along(site: Site) -> None:
    guard = await site.guard()
    started = await site.server.start(guard)
    writer = site.server.writer()
    backend = writer.info.backend_pid
    os.kill(started.pid, signal.SIGKILL)
    await eventually("no process is left", site.empty, timeout=SIGNAL_S)
    assert site.ended() == ExitStatus(
        start=started.start, code=None, signal=signal.SIGKILL, cause=None
    )
    assert site.server.processes() == set()
    assert state_of(backend) is None
    assert state_of(started.pid) is None, "a zombie postmaster blocks the next start"
    status = await guard.status()
    assert (status.postmaster, status.descendants, status.last) == (None, 0, site.ended())
    await site.server.start(guard)  # the shared memory is free
    await guard.close()


async def test_no_process_sees_the_postmaster_die_when_the_guard_kills(site: Site) -> None:
    """A subscription's worker would confirm its waiting rows. Shells stand in for it, because they
    notice their parent's death as PostgreSQL's processes do: at the end of a pipe."""
    folder = site.server.base / "s"
    script = (
        "mkfifo alive; exec 3<> alive; for _ in $(seq 200); do"
        " (exec 4< alive 3>&-; echo >> ready; read -r _ <&4; : > reacted) & done; wait"
    )
    guard = await site.guard()
    await guard.start(
        ["/bin/sh", "-c", script], env=ENVIRONMENT, cwd=folder, log_file=folder / "sh.log"
    )
    ready = folder / "ready"
    await eventually("all wait", lambda: ready.exists() and ready.stat().st_size == 200)
    await guard.kill()
    assert not (folder / "reacted").exists()
    await guard.close()


@contextlib.contextmanager
def unrelated_process(site: Site, cwd: Path) -> Iterator[int]:
    """Yield the pid of an unrelated process of PostgreSQL's user."""
    sleeper = subprocess.Popen(
        ["sleep", "600"], user=site.server.data_dir.stat().st_uid, cwd=cwd, stdin=subprocess.DEVNULL
    )
    try:
        yield sleeper.pid
    finally:
        sleeper.kill()
        sleeper.wait()


def claim(site: Site, pid: int) -> None:
    """Have postmaster.pid name this process, as after the start of a new container."""
    file = site.server.data_dir / "postmaster.pid"
    _, rest = file.read_text().split("\n", 1)
    file.write_text(f"{pid}\n{rest}")


async def test_reused_pid_does_not_block_start(site: Site) -> None:
    guard = await site.guard()
    started = await site.server.start(guard)
    os.kill(started.pid, signal.SIGKILL)
    await eventually("no process is left", site.empty)
    with unrelated_process(site, Path("/")) as pid:
        claim(site, pid)
        save_pid_file(site.server.data_dir, site.state_dir, pid)
        remove_stale_pid_file(site.server.data_dir, site.state_dir)
        await site.server.start(guard)
        assert (await guard.status()).postmaster is not None
    await guard.close()


async def test_pid_file_of_a_running_server_is_kept(site: Site) -> None:
    guard = await site.guard()
    await site.server.start(guard)
    remove_stale_pid_file(site.server.data_dir, site.state_dir)
    assert (site.server.data_dir / "postmaster.pid").exists()
    await guard.kill()
    with unrelated_process(site, site.server.data_dir) as pid:
        claim(site, pid)
        save_pid_file(site.server.data_dir, site.state_dir, pid)
        remove_stale_pid_file(site.server.data_dir, site.state_dir)
        assert (site.server.data_dir / "postmaster.pid").exists(), "it may be a server"
    await guard.close()


async def test_pid_file_of_somebody_elses_server_is_kept(site: Site) -> None:
    """It may run in another container on the same volume, where it cannot be seen."""
    guard = await site.guard()
    started = await site.server.start(guard)
    save_pid_file(site.server.data_dir, site.state_dir, started.pid)
    os.kill(started.pid, signal.SIGKILL)
    await eventually("no process is left", site.empty)
    with unrelated_process(site, Path("/")) as pid:
        claim(site, pid)
        # As while a start of ours is refused because of it.
        save_pid_file(site.server.data_dir, site.state_dir, started.pid)
        remove_stale_pid_file(site.server.data_dir, site.state_dir)
        assert (site.server.data_dir / "postmaster.pid").exists()
    await guard.close()


async def test_kill_reaches_frozen_processes_and_orphans(site: Site) -> None:
    guard = await site.guard()
    started = await site.server.start(guard)
    writer = site.server.writer()
    with site.server.connect() as session:
        program = "setsid sleep 600 >/dev/null 2>&1 </dev/null & cat >/dev/null"
        session.execute(f"COPY (SELECT 1) TO PROGRAM '{program}'")
    await eventually("the program runs", lambda: b"sleep\n" in site.server.programs())
    os.kill(writer.info.backend_pid, signal.SIGSTOP)
    os.kill(started.pid, signal.SIGSTOP)
    # More by the closed session's backend, which the frozen postmaster cannot reap.
    assert (await guard.status()).descendants >= len(site.server.processes())
    ended = await guard.kill()
    assert site.server.processes() == set()
    assert ended == ExitStatus(start=started.start, code=None, signal=signal.SIGKILL, cause="kill")
    await guard.close()


@pytest.mark.timing
async def test_stop_fast_lets_the_log_collector_finish(site: Site) -> None:
    guard = await site.guard()
    log_dir = site.server.base / "s" / "collected"
    await site.server.start(guard, "logging_collector=on", f"log_directory={log_dir}")
    await eventually("the log collector runs", lambda: len(site.server.pids_titled(b"logger")) == 1)
    (collector,) = site.server.pids_titled(b"logger")
    os.kill(collector, signal.SIGSTOP)  # so that its last lines surely come after the exit
    loop = asyncio.get_running_loop()
    site.on_exited = lambda: loop.call_later(0.02, os.kill, collector, signal.SIGCONT)
    ended = await guard.stop("fast", LIMIT_S)
    assert ended is not None
    assert (ended.code, ended.cause) == (0, "stop fast")
    assert site.server.processes() == set()
    assert "database system is shut down" in "".join(f.read_text() for f in log_dir.iterdir())
    assert await guard.stop("fast", LIMIT_S) == ended, "stopping what is stopped says how it ended"
    await guard.close()


async def test_stop_that_hangs_becomes_a_kill(site: Site) -> None:
    guard = await site.guard()
    started = await site.server.start(guard)
    os.kill(started.pid, signal.SIGSTOP)
    ended = await guard.stop("fast", 0.2)
    assert ended == ExitStatus(
        start=started.start, code=None, signal=signal.SIGKILL, cause="stop timeout"
    )
    assert site.server.processes() == set()
    await guard.close()


async def test_terminated_guard_stops_the_server_cleanly(site: Site) -> None:
    guard = await site.guard()
    await site.server.start(guard)
    os.kill(guard.pid, signal.SIGTERM)
    async with asyncio.timeout(LIMIT_S):
        await guard.closed.wait()
    ended = site.ended()
    assert ended is not None
    assert ended.code == 0
    assert site.server.processes() == set()


# The deadline


@pytest.mark.timing
async def test_nothing_is_written_after_the_deadline(site: Site) -> None:
    guard = await site.guard()
    started = await site.server.start(guard)
    site.server.writer()
    deadline = boottime() + 0.5
    deadline_unix = time.time() + deadline - boottime()
    await guard.set_deadline(started.start, deadline)
    await eventually("the deadline is near", lambda: boottime() > deadline - 0.1, every=0.005)
    assert site.server.running()
    await eventually(
        "the server is killed", lambda: not site.server.running(), timeout=SIGNAL_S, every=0.005
    )
    late_s = boottime() - deadline
    assert 0 <= late_s < 0.2
    await eventually("no process is left", site.empty)
    assert DeadlinePassed(started.start) in site.events
    ended = site.ended()
    assert ended is not None
    assert ended.cause == "deadline"
    await site.server.start(guard)
    with site.server.connect() as session:
        row = session.execute("SELECT extract(epoch FROM max(at)) FROM written").fetchone()
    assert row is not None
    assert deadline_unix - 0.2 < float(row[0]) < deadline_unix + 0.2
    await guard.close()


async def test_extension_that_comes_late_does_not_rescue(site: Site) -> None:
    guard = await site.guard()
    started = await site.server.start(guard)
    deadline = boottime() + 2.0
    await guard.set_deadline(started.start, deadline)
    os.kill(guard.pid, signal.SIGSTOP)
    extension = asyncio.create_task(guard.set_deadline(started.start, deadline + 60))
    await eventually("the deadline has passed", lambda: boottime() > deadline + 0.1)
    assert site.server.running(), "the guard was not frozen"
    assert not extension.done()
    os.kill(guard.pid, signal.SIGCONT)
    with pytest.raises(Unavailable, match="the running server is None"):
        await extension
    await eventually("no process is left", site.empty)
    assert site.server.processes() == set()
    await guard.close()


async def test_deadline_applies_only_to_the_given_start(site: Site) -> None:
    guard = await site.guard()
    first = await site.server.start(guard, deadline=boottime() + 600)
    await guard.set_deadline(first.start, boottime() + 700)
    await guard.kill()
    second = await site.server.start(guard, deadline=boottime() + 600)
    before = (await guard.status()).deadline
    with pytest.raises(Unavailable, match=f"found {first.start}"):
        await guard.set_deadline(first.start, boottime() + 900)
    assert (await guard.status()).deadline == before
    await guard.set_deadline(second.start, None)
    assert (await guard.status()).deadline is None
    with pytest.raises(Unavailable, match="expected seconds"):
        await guard.set_deadline(second.start, float("nan"))
    await guard.close()


# Suspension

FORKS_CONSTANTLY = "for i in 1 2 3; do (while :; do sleep 0.01 & sleep 0; done) & done; wait"
ORPHANS_AT_SIGCONT = """
import os, signal
for _ in range(50):
    if os.fork() == 0:
        if os.fork() == 0:
            os.setsid()
        else:
            signal.signal(signal.SIGCONT, lambda *_: os._exit(0))
        break
while True:
    signal.pause()
"""


async def start_program(site: Site, guard: Guard, *argv: str) -> Started:
    log = site.server.base / "s" / "log"
    return await guard.start(argv, env=ENVIRONMENT, cwd=site.server.data_dir, log_file=log)


def is_suspended(server: Server) -> bool:
    """State D: a shell that waits in vfork for its stopped child."""
    states = set(map(state_of, server.processes()))
    return "T" in states and states <= {"T", "D"}


async def suspended(server: Server) -> None:
    await eventually("the server is suspended", lambda: is_suspended(server), timeout=SIGNAL_S)


def is_resumed(server: Server) -> bool:
    return "T" not in map(state_of, server.processes())


async def test_suspension_keeps_sessions_and_only_suspend_ends_it(site: Site) -> None:
    guard, server = await site.guard(), site.server
    started = await server.start(guard)
    writer, session = server.writer(), server.connect()
    await guard.suspend_at(started.start, boottime() + 0.1)
    await suspended(server)
    for deadline in (boottime() + 600, None):
        await guard.set_deadline(started.start, deadline)
        assert is_suspended(server)
    await guard.suspend_at(started.start, boottime())
    assert is_suspended(server), "a time that has passed resumed it"
    for pid in (started.pid, writer.info.backend_pid):
        os.kill(pid, signal.SIGCONT)
        await suspended(server)
    await guard.suspend_at(started.start, boottime() + 600)
    assert is_resumed(server)
    assert session.execute("SELECT 1").fetchone() == (1,)
    await guard.close()


async def test_every_connection_is_told_of_a_suspension_once(site: Site) -> None:
    guard, server = await site.guard(), site.server
    started = await server.start(guard)
    await guard.suspend_at(started.start, boottime())
    await eventually("the report", lambda: bool(site.events))
    os.kill(started.pid, signal.SIGCONT)
    await suspended(server)
    later: list[GuardEvent] = []
    other = await Guard.connect(site.state_dir, later.append)
    await other.suspend_at(started.start, None)
    await guard.status()
    resumed = later[-1]
    assert isinstance(resumed, Resumed) and resumed.seconds > 0
    assert site.events == later == [Suspended(started.start), resumed]
    await other.close()
    await guard.close()


async def test_a_new_deadline_within_the_grace_period_resumes_the_server(site: Site) -> None:
    guard, server = await site.guard(), site.server
    started = await server.start(guard)
    session = server.connect()
    await guard.set_deadline(started.start, boottime() + 0.1, grace_s=3600)
    await suspended(server)
    for short_lease in (boottime() + 600, None):
        await guard.suspend_at(started.start, short_lease)
        assert site.events == [Suspended(started.start)], "the short lease extended the deadline"
    await guard.set_deadline(started.start, boottime(), grace_s=3600)
    assert site.events == [Suspended(started.start)], "a time that has passed resumed it"
    assert is_suspended(server)
    await guard.set_deadline(started.start, boottime() + 600, grace_s=3600)
    assert session.execute("SELECT 1").fetchone() == (1,)
    await guard.set_deadline(started.start, boottime(), grace_s=0.2)
    await eventually("no process is left", site.empty)
    assert DeadlinePassed(started.start) in site.events
    await guard.close()


async def test_the_grace_period_ends_with_the_agent_that_asked_for_it(site: Site) -> None:
    guard, server = await site.guard(), site.server
    started = await server.start(guard)
    await guard.set_deadline(started.start, boottime(), grace_s=3600)
    await suspended(server)
    await guard.close()
    await eventually("the server is killed", lambda: not server.processes())


async def test_suspension_ends_with_its_server(site: Site) -> None:
    guard, server = await site.guard(), site.server
    first = await server.start(guard)
    await guard.suspend_at(first.start, boottime())
    await suspended(server)
    await guard.set_deadline(first.start, boottime())
    await eventually("no process is left", site.empty)
    second = await server.start(guard)
    with pytest.raises(Unavailable, match=f"found {first.start}"):
        await guard.suspend_at(first.start, boottime())
    await guard.suspend_at(second.start, None)
    assert is_resumed(server) and not any(isinstance(event, Resumed) for event in site.events)
    await guard.close()


async def test_suspension_reaches_processes_that_fork_constantly(site: Site) -> None:
    guard = await site.guard()
    started = await start_program(site, guard, "/bin/sh", "-c", FORKS_CONSTANTLY)
    await eventually("the program runs", lambda: b"sleep\n" in site.server.programs())
    for _ in range(5):
        await guard.suspend_at(started.start, boottime() + 0.02)
        await suspended(site.server)
        await guard.suspend_at(started.start, None)
        assert is_resumed(site.server)
    await guard.kill()
    await guard.close()


async def test_resumption_reaches_processes_whose_parent_exits_at_once(site: Site) -> None:
    guard = await site.guard()
    program = (os.path.realpath(sys.executable), "-I", "-S", "-c", ORPHANS_AT_SIGCONT)
    started = await start_program(site, guard, *program)
    await eventually("all processes run", lambda: len(site.server.processes()) == 101)
    await guard.suspend_at(started.start, boottime())
    await suspended(site.server)
    await guard.suspend_at(started.start, None)
    assert is_resumed(site.server)
    await guard.close()


# Clients come and go


CLIENT = """
import asyncio, json, pathlib, sys
from pgregent.member.server.process.guard_client import Guard
async def main(state_dir, data_dir, user, log, *argv):
    guard = await Guard.connect_or_spawn(pathlib.Path(state_dir), pathlib.Path(data_dir),
                                         user=user or None)
    data = pathlib.Path(data_dir)
    started = await guard.start(argv, env={"LANG": "C"}, cwd=data, log_file=pathlib.Path(log))
    print(guard.pid, started.pid, flush=True)
    await asyncio.sleep(600)
asyncio.run(main(*sys.argv[1:]))
"""


async def test_server_outlives_its_client_and_the_next_one_takes_over(site: Site) -> None:
    server = site.server
    arguments = [str(site.state_dir), str(server.data_dir), USER or "", f"{server.base}/s/log"]
    command = [sys.executable, "-c", CLIENT, *arguments, *server.argv()]
    process = spawn(*command, start_new_session=True)
    try:
        assert process.stdout is not None
        guard_pid, postmaster = map(int, process.stdout.readline().split())
        await eventually("the server accepts connections", server.accepts)
        session = server.connect()
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
    guard = await site.guard()
    status = await guard.status()
    assert (status.guard, status.postmaster) == (guard_pid, postmaster)
    assert list(status.argv) == server.argv()
    assert session.execute("SELECT 1").fetchone() == (1,), "the session was cut"
    with pytest.raises(Unavailable, match="is still running"):
        await server.start(guard)
    await guard.stop("fast", LIMIT_S)
    await guard.quit()
    async with asyncio.timeout(LIMIT_S):
        await guard.closed.wait()
    await eventually("the guard is gone", lambda: state_of(guard_pid) in (None, "Z"))
    with pytest.raises(Unavailable, match="closed"):
        await guard.status()


async def test_a_killed_guard_takes_busy_sessions_along(site: Site) -> None:
    """With asynchronous replication they could acknowledge commits after a failover."""
    guard = await site.guard()
    await site.server.start(guard)
    backend = site.server.writer().info.backend_pid
    os.kill(guard.pid, signal.SIGKILL)

    def session_has_ended() -> bool:
        return state_of(backend) in (None, "Z")

    await eventually("the session ends", session_has_ended, timeout=SIGNAL_S)


async def test_killed_guard_is_replaced_after_killing_orphans(site: Site) -> None:
    guard = await site.guard()
    started = await site.server.start(guard)
    writer = site.server.writer()
    os.kill(guard.pid, signal.SIGSTOP)
    for pid in (started.pid, guard.pid):
        os.kill(pid, signal.SIGKILL)
    async with asyncio.timeout(LIMIT_S):
        await guard.closed.wait()
    assert any(isinstance(event, GuardLost) for event in site.events)
    await eventually("the postmaster is gone", lambda: state_of(started.pid) in (None, "Z"))
    assert state_of(writer.info.backend_pid) in ("R", "S", "D"), "no orphan to fence"
    assert await kill_data_dir_processes(site.server.data_dir) >= 1
    assert site.server.processes() == set()
    successor = await site.guard()
    assert successor.pid != guard.pid
    await site.server.start(successor)
    await successor.close()


async def test_spawning_a_guard_kills_old_processes_first(site: Site) -> None:
    guard = await site.guard()
    started = await site.server.start(guard)
    writer = site.server.writer()
    os.kill(started.pid, signal.SIGSTOP)
    os.kill(guard.pid, signal.SIGKILL)
    async with asyncio.timeout(LIMIT_S):
        await guard.closed.wait()
    successor = await site.guard()
    assert state_of(writer.info.backend_pid) in (None, "Z")
    assert site.server.processes() == set()
    await successor.close()


async def test_only_one_guard_for_a_directory(site: Site) -> None:
    first, second = await asyncio.gather(site.guard(), site.guard())
    assert first.pid == second.pid == site.pid()
    command = [sys.executable, "-I", "-S", str(guard_client.GUARD_SCRIPT)]
    command += ["--state-dir", str(site.state_dir), "--data-dir", str(site.server.data_dir)]
    refused = spawn(*command, stderr=subprocess.PIPE)
    _, message = refused.communicate(timeout=LIMIT_S)
    assert refused.returncode == 3
    assert f"another guard (pid {first.pid})".encode() in message
    await first.quit()
    async with asyncio.timeout(LIMIT_S):
        await second.closed.wait()


async def test_frozen_guard_is_reported_in_time(site: Site) -> None:
    guard = await site.guard()
    os.kill(guard.pid, signal.SIGSTOP)
    with pytest.raises(Unavailable, match=f"pid {guard.pid}.* does not respond"):
        await site.guard(timeout_s=0.1)
    await guard.close()


async def test_state_directory_with_a_long_path(site: Site) -> None:
    site.state_dir = site.state_dir / ("d" * 100) / ("e" * 100)
    site.state_dir.mkdir(parents=True)
    guard = await site.guard()
    await site.server.start(guard)
    assert (site.state_dir / "guard.sock").stat().st_mode & 0o777 == 0o600
    await guard.close()


async def test_the_guards_log_does_not_grow_without_limit(site: Site) -> None:
    guard = await site.guard()
    own_log, folder = site.state_dir / "guard.log", site.server.base / "s"
    os.truncate(own_log, 6_000_000)
    await guard.start(["/bin/true"], env={}, cwd=folder, log_file=folder / "log")
    assert 0 < own_log.stat().st_size < 10_000


async def test_failed_start_reports_the_reason(site: Site) -> None:
    guard = await site.guard()
    data_dir, log = site.server.data_dir, site.server.base / "s" / "log"
    with pytest.raises(Unavailable, match=r"argv /nowhere/postgres: .*No such file"):
        await guard.start(["/nowhere/postgres"], env={}, cwd=data_dir, log_file=log)
    await eventually("no process is left", site.empty)
    with pytest.raises(Unavailable, match=r"log_file /nowhere/log: .*No such file"):
        await guard.start(["/bin/true"], env={}, cwd=data_dir, log_file=Path("/nowhere/log"))
    await eventually(
        "both starts have ended",
        lambda: sum(isinstance(event, Emptied) for event in site.events) == 2,
    )
    await site.server.start(guard)
    await guard.close()


async def test_guard_that_cannot_start_reports_the_reason(site: Site) -> None:
    with pytest.raises(Unavailable, match="exit code 2: guard: found no user 'nobody-of-this'"):
        await Guard.connect_or_spawn(site.state_dir, site.server.data_dir, user="nobody-of-this")


# Protocol


class Raw:
    """A raw socket client that need not follow the protocol."""

    def __init__(self, state_dir: Path) -> None:
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(LIMIT_S)
        self.socket.connect(f"{state_dir}/guard.sock")
        self.lines = self.socket.makefile("rb")
        self.hello = json.loads(self.lines.readline())

    def ask(self, line: bytes) -> dict[str, Any] | None:
        self.socket.sendall(line + b"\n")
        answer = self.lines.readline()
        return json.loads(answer) if answer else None


async def test_protocol_reports_versions_and_survives_invalid_requests(site: Site) -> None:
    guard = await site.guard()
    old = Raw(site.state_dir)
    assert (old.hello["version"], old.hello["min_version"]) == (1, 1)
    answer = old.ask(b'{"version": 0, "min_version": 0}')
    assert answer is not None
    assert "versions 0 to 0" in answer["error"]
    assert old.lines.readline() == b""
    new = Raw(site.state_dir)
    new.socket.sendall(b'{"version": 7, "min_version": 1, "later": true}\n')
    answer = new.ask(b'{"id": 1, "command": "status", "later": true}')
    assert answer is not None
    assert (answer["id"], answer["postmaster"]) == (1, None)
    nonsense = {
        b'{"id": 2, "command": "fly"}': "unknown command 'fly'",
        b'{"id": 3, "command": "stop", "mode": "slow"}': "expected smart, fast or immediate",
        b'{"id": 4, "command": "start", "argv": [1], "env": {}}': "expected a list of strings",
        b'{"id": 5, "command": "signal", "name": "HUP"}': "no postmaster is running",
        b'{"id": 6, "command": "signal", "name": "KILL"}': "expected HUP or USR1",
        b"[" * 100_000: "not a JSON line",
        b"\xff": "not a JSON line",
        b"[]": "must be a JSON object",
    }
    for line, expected in nonsense.items():
        answer = new.ask(line)
        assert answer is not None
        assert expected in answer["error"], line[:60]
    assert (await guard.status()).guard == guard.pid
    await guard.close()


async def test_slow_client_holds_nobody_up(site: Site) -> None:
    guard = await site.guard()
    half = Raw(site.state_dir)
    half.socket.sendall(b'{"version": 1')
    deaf = Raw(site.state_dir)
    deaf.socket.sendall(b'{"version": 1, "min_version": 1}\n')
    with pytest.raises((BrokenPipeError, ConnectionResetError)):  # it is dropped
        for _ in range(200):
            deaf.socket.sendall(b'{"command": "status"}\n' * 100)
    await guard.status()  # It fails if the guard does not answer.
    await guard.close()


async def test_guard_of_another_version_is_refused(tmp_path: Path) -> None:
    async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b'{"version": 9, "min_version": 9, "pid": 1}\n')

    async with await asyncio.start_unix_server(greet, tmp_path / "guard.sock"):
        with refused("guard_version"):
            await Guard.connect(tmp_path)
    with pytest.raises(Unavailable, match=r"guard\.sock"):
        await Guard.connect(tmp_path / "nowhere")


# Emptying a data directory


def _sleeper(server: Server, **options: Any) -> subprocess.Popen[bytes]:
    account = {} if USER is None else {"user": USER, "extra_groups": []}
    return subprocess.Popen(
        ["sleep", "600"], cwd=server.data_dir, start_new_session=True, **account, **options
    )


async def test_killing_processes_spares_interactive_shells(server: Server) -> None:
    controller, terminal = pty.openpty()
    stray = _sleeper(server)
    person = _sleeper(
        server, stdin=terminal, preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    )
    try:
        assert await kill_data_dir_processes(server.data_dir) == 1
        assert state_of(stray.pid) in (None, "Z")
        assert state_of(person.pid) == "S"
    finally:
        for process in (stray, person):
            process.kill()
            process.wait()
        os.close(controller)
        os.close(terminal)


ATTACH = """
import ctypes, os, sys
libc = ctypes.CDLL(None)
libc.shmat.restype = ctypes.c_void_p
assert libc.shmat(int(sys.argv[1]), None, 0) not in (None, 2**64 - 1)
if os.getuid() != int(sys.argv[2]):
    os.setuid(int(sys.argv[2]))
    libc.prctl(4, 1, 0, 0, 0)  # as after an exec: visible to its own user
print("attached", flush=True)
sys.stdin.read()
"""


async def test_killing_processes_finds_shared_memory_users(site: Site) -> None:
    guard = await site.guard()
    await site.server.start(guard)
    await guard.kill()
    await guard.close()
    segment = (site.server.data_dir / "postmaster.pid").read_text().splitlines()[6].split()[1]
    owner = str(site.server.data_dir.stat().st_uid)
    elsewhere = spawn(sys.executable, "-c", ATTACH, segment, owner, cwd="/")
    try:
        assert elsewhere.stdout is not None
        assert elsewhere.stdout.readline() == b"attached\n"
        assert await kill_data_dir_processes(site.server.data_dir) == 1
        assert state_of(elsewhere.pid) in (None, "Z")
    finally:
        elsewhere.kill()
        elsewhere.communicate()


async def test_killing_processes_of_an_unused_directory(server: Server, tmp_path: Path) -> None:
    assert await kill_data_dir_processes(server.data_dir) == 0
    assert await kill_data_dir_processes(tmp_path / "nowhere") == 0


# The process itself


async def test_guard_is_small(site: Site) -> None:
    guard = await site.guard()
    started = await site.server.start(guard, deadline=boottime() + 600)
    for _ in range(50):
        await guard.set_deadline(started.start, boottime() + 600)
        await guard.status()
    rollup = Path(f"/proc/{guard.pid}/smaps_rollup").read_text()
    pss_kb = int(rollup.partition("\nPss:")[2].split()[0])
    assert pss_kb < PSS_LIMIT_KB
    print(f"guard: {pss_kb} kB PSS")
    assert os.getsid(guard.pid) == guard.pid
    assert os.getsid(started.pid) == started.pid
    await guard.close()


async def test_children_are_found_without_the_children_file() -> None:
    process = spawn("sleep", "600")
    try:
        assert process.pid in system.children_by_stat(os.getpid())
        assert process.pid in system.children_by_task(os.getpid())
    finally:
        process.kill()
        process.wait()


def test_the_guard_loads_all_its_files_at_its_start_and_nothing_else_of_pgregent() -> None:
    script = guard_client.GUARD_SCRIPT
    program = f"__file__ = {str(script)!r}; __name__ = 'test'; exec(open(__file__).read())"
    command = [sys.executable, "-I", "-S", "-c", f"{program}; print(*sys.modules)"]
    loaded = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
    files = {file.stem for file in script.with_name("guard").glob("*.py")} - {"__init__"}
    assert {f"guard.{name}" for name in files} <= {*loaded}
    assert {"pgregent", "typing"}.isdisjoint(loaded)
