"""Starts `pgregent` and `patronictl` without the CPU time of their imports, which is most of a
command's. A fork server has imported them, and each command is a real process forked from it.

Any other command starts as usual. So do these outside pytest and `make scenario`, and with
`--no-preload`.
"""

import json
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Generator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import IO

PGREGENT = (sys.executable, "-m", "pgregent.cli.main")
PATRONICTL = (str(Path(sys.executable).with_name("patronictl")),)
SERVER = str(Path(__file__).with_name("fork_server.py"))
_PROGRAMS = {
    PGREGENT: ("pgregent", "pgregent.cli.main:main"),
    PATRONICTL: ("patronictl", "patroni.ctl:ctl"),
}
_READ_AT_START = ("PYTHONPATH", "LC_ALL", "HOME")
"""Variables that Python or an import reads, so that each value needs a server of its own."""
_PADDING = " " * 4096

enabled = False
_servers: dict[tuple[str | None, ...], tuple[subprocess.Popen[bytes], socket.socket]] = {}
_lock = threading.Lock()


class Forked:
    """A process from the fork server, with the methods of `subprocess.Popen` that tests use."""

    def __init__(self, command: Sequence[str], report: socket.socket) -> None:
        self.args, self._report = command, report
        self.pid = self._read("pid")
        self.returncode: int | None = None
        self._lock = threading.Lock()

    def _read(self, expected: str) -> int:
        kind, _, number = self._report.recv(32).decode().partition(" ")
        assert kind == expected, f"the fork server has failed: {self.args}"
        return int(number)

    def poll(self, timeout: float | None = 0.0) -> int | None:
        ended = select.poll()
        ended.register(self._report, select.POLLIN)
        if self.returncode is None and ended.poll(None if timeout is None else timeout * 1000):
            with self._lock:
                if self.returncode is None:
                    self.returncode = self._read("exit")
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        if (code := self.poll(timeout)) is None:
            raise subprocess.TimeoutExpired(self.args, timeout or 0.0)
        return code

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            try:
                os.kill(self.pid, number)
            except ProcessLookupError:
                self.wait()

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def __del__(self) -> None:
        self._report.close()


Process = Forked | subprocess.Popen[bytes]


def start(
    command: Sequence[str],
    env: Mapping[str, str],
    stdout: IO[bytes],
    *,
    stderr: IO[bytes] | None = None,
    stdin: IO[bytes] | None = None,
    cwd: Path | str | None = None,
    mounts: Sequence[str] = (),
) -> Process:
    """Start a command in a session of its own. Errors go to `stdout` by default. `mounts` is a
    prefix that runs a command in another mount namespace, and changes nothing else."""
    program = next((p for p in _PROGRAMS if tuple(command[: len(p)]) == p), None)
    with open(os.devnull, "rb") as nothing, ExitStack() as stack:
        stdin, stderr = stdin or nothing, stderr or stdout
        if not enabled or program is None or _network() != _FIRST_NETWORK:
            return subprocess.Popen(
                [*mounts, *command],
                env=env,
                cwd=cwd,
                stdin=stdin,
                stdout=stdout,
                stderr=stderr,
                start_new_session=True,
            )
        name, entry = _PROGRAMS[program]
        request = {
            "command": [*command],
            "argv": [name, *command[len(program) :]],
            "env": {**env},
            "cwd": os.path.abspath(cwd or "."),
        }
        if mounts:
            request["mount_namespace"] = stack.enter_context(_mount_namespace(mounts))
        report, other_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with other_end:
            descriptors = [file.fileno() for file in (other_end, stdin, stdout, stderr)]
            socket.send_fds(_server(entry, env), [json.dumps(request).encode()], descriptors)
        return Forked(command, report)


@contextmanager
def _mount_namespace(prefix: Sequence[str]) -> Generator[str]:
    """Yield the file of the namespace in which this prefix runs a command."""
    holder = [*prefix, "sh", "-c", "echo; read _"]
    with subprocess.Popen(holder, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout and process.stdout.readline(), f"{prefix} has failed"
        yield f"/proc/{process.pid}/ns/mnt"


def run(
    command: Sequence[str],
    env: Mapping[str, str],
    timeout: float,
    cwd: Path | None = None,
    typed: bytes = b"",
) -> tuple[int, bytes, bytes]:
    """Run a command, and return its exit code, stdout and stderr. Raises TimeoutExpired."""
    file = tempfile.TemporaryFile
    with file() as given, file() as out, file() as err:
        os.pwrite(given.fileno(), typed, 0)
        process = start(command, env, out, stderr=err, stdin=given, cwd=cwd)
        try:
            code = process.wait(timeout)
        finally:
            process.kill()
            process.wait()
        out.seek(0)
        err.seek(0)
        return code, out.read(), err.read()


def _network() -> str:
    """Return this thread's network namespace. The fork server is of no use in another namespace,
    because a forked process stays in the server's."""
    return os.readlink("/proc/thread-self/ns/net")


_FIRST_NETWORK = _network()


def _server(entry: str, env: Mapping[str, str]) -> socket.socket:
    key = (entry, *map(env.get, _READ_AT_START))
    with _lock:
        if key not in _servers:
            ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
            with theirs:
                process = subprocess.Popen(
                    [sys.executable, "-P", SERVER, entry, str(theirs.fileno()), _PADDING],
                    env=env,
                    cwd="/",
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    pass_fds=[theirs.fileno()],
                    start_new_session=True,
                )
            _servers[key] = process, ours
        return _servers[key][1]


def stop_servers() -> None:
    while _servers:
        process, channel = _servers.popitem()[1]
        channel.close()
        process.wait()
