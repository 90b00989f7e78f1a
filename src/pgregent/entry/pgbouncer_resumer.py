"""A child process of the watcher that resumes PgBouncer if the watcher dies or freezes.

PgBouncer has no timeout for a pause. The watcher writes to this process's standard input while it
works.
"""

import asyncio
import os
import select
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from pgregent.common.ports.time_limits import time_limit
from pgregent.entry.pgbouncer_pause import ChangesFile, undo

FROZEN_AFTER_S = 5.0
"""Longer than a watcher waits for PgBouncer's console, so the timeout factor applies to both."""


class Resumer:
    """The watcher's handle of that process."""

    def __init__(self, socket: Path, file: ChangesFile) -> None:
        self._socket = socket
        self._file = file
        self._child = self._start()

    def _start(self) -> subprocess.Popen[bytes]:
        child = subprocess.Popen(
            [sys.executable, "-P", "-m", __name__, str(self._socket), str(self._file.fd)],
            stdin=subprocess.PIPE,
            bufsize=0,
            pass_fds=(self._file.fd,),
            start_new_session=True,
        )
        assert child.stdin is not None
        os.set_blocking(child.stdin.fileno(), False)
        return child

    def keep_waiting(self) -> None:
        """Tell the process that the watcher works; start another one if it has died."""
        if self._child.poll() is not None:
            self._child = self._start()
        assert self._child.stdin is not None
        with suppress(BrokenPipeError):
            self._child.stdin.write(b".")

    def close(self) -> None:
        """Let the process undo what is left, and exit."""
        with suppress(subprocess.TimeoutExpired):
            self._child.communicate(timeout=2.0)


def _main(socket: Path, file: ChangesFile) -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    ended = False
    while not ended:
        if select.select([0], [], [], time_limit(FROZEN_AFTER_S))[0]:
            if os.read(0, 4096):
                continue
            ended = True
        if (changes := file.read()) is not None:
            try:
                asyncio.run(undo(socket, changes, file))
                outcome = "resumed PgBouncer"
            except OSError as error:
                outcome = f"could not resume PgBouncer: {error}"
            state = "has exited" if ended else "does not respond"
            print(f"the watcher {state}: {outcome}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    _main(Path(sys.argv[1]), ChangesFile(int(sys.argv[2])))
