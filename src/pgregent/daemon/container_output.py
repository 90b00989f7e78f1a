"""Passes PostgreSQL's log to the container's output, and keeps its end where the agent reads it.

The chart links the logging collector's files to /proc/1/fd/1. If it also sets VARIABLE, process 1
puts a pipe there, and forwards what arrives. That goes on while one agent replaces another.
"""

import os
import select
import threading
import time
from contextlib import suppress
from pathlib import Path

VARIABLE = "POSTGRESQL_LOG_COPY"
"""Names the copy, which must be the file that has the server's standard error."""
ROTATE_BYTES = 5_000_000
PERIOD_S = 10.0
"""How often kubelet checks whether to rotate a container's output."""
BYTES_PER_PERIOD = 50_000_000
"""More is not passed on, because kubelet evicts pods if their output fills the node's disk."""
_STDOUT = 1
_CHUNK_BYTES = 1 << 16
_FLAGS = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW


class Forwarder:
    """Replaces this process's standard output, but not that of the processes that it forks. Its
    thread holds no lock that they could inherit."""

    def __init__(self, copy: Path) -> None:
        self._copy = copy
        self._output = os.dup(_STDOUT)
        self._pipe, inlet = os.pipe()
        os.dup2(inlet, _STDOUT)
        os.close(inlet)
        self._period_ends = 0.0
        self._passed = 0
        self._dropped = 0

    def start(self) -> None:
        """Forward until this process exits."""
        os.register_at_fork(after_in_child=self._restore_output)
        threading.Thread(target=self._run, name="forwarder", daemon=True).start()

    def _restore_output(self) -> None:
        """Undo the replacement in a child. Its own children have nothing to undo."""
        if self._pipe >= 0:
            os.dup2(self._output, _STDOUT)
            os.close(self._output)
            os.close(self._pipe)
            self._pipe = -1

    def _run(self) -> None:
        while True:
            # A server that fails before its collector starts writes to the copy, but not the pipe.
            is_readable = select.select([self._pipe], [], [], PERIOD_S)[0]
            chunk = os.read(self._pipe, _CHUNK_BYTES) if is_readable else b""
            with suppress(OSError):
                self._pass_on(chunk)
            with suppress(OSError):
                self._keep(chunk)

    def _pass_on(self, chunk: bytes) -> None:
        if time.monotonic() >= self._period_ends:
            if self._dropped:
                notice = f"\npgregent: dropped {self._dropped} bytes of PostgreSQL's log, which "
                notice += f"exceeded {BYTES_PER_PERIOD} bytes in {PERIOD_S:g} s; log less\n"
                _write_all(self._output, notice.encode())
            self._period_ends = time.monotonic() + PERIOD_S
            self._passed = self._dropped = 0
        if self._passed >= BYTES_PER_PERIOD:
            self._dropped += len(chunk)
        else:
            self._passed += len(chunk)
            _write_all(self._output, chunk)

    def _keep(self, chunk: bytes) -> None:
        with suppress(FileNotFoundError):
            if self._copy.lstat().st_size >= ROTATE_BYTES:
                self._copy.replace(f"{self._copy}.1")
        file = os.open(self._copy, _FLAGS, 0o600)
        try:
            _write_all(file, chunk)
        finally:
            os.close(file)


def _write_all(descriptor: int, content: bytes) -> None:
    while content:
        content = content[os.write(descriptor, content) :]
