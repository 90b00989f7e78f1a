"""Defines the base class of test servers that run as one process, in their own folder."""

import ctypes
import os
import shutil
import signal
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.rigs.waiting import LIMIT_S, until

PR_SET_PDEATHSIG = 1
_libc = ctypes.CDLL(None)


class ServerProcess(ABC):
    port: int
    """The port to which clients connect."""

    def __init__(self, folder: Path, command: Sequence[str]) -> None:
        self.folder = folder
        self._command = command
        self._process: subprocess.Popen[bytes] | None = None

    @abstractmethod
    def is_ready(self) -> bool:
        """Return whether the server answers requests, as part of a majority."""

    def start(self) -> None:
        """Start the server, unless it is already running."""
        if self._process is not None and self._process.poll() is None:
            return
        with (self.folder / "log").open("ab") as log:
            self._process = subprocess.Popen(
                self._command,
                cwd=self.folder,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                # The kernel kills the server when this thread ends, so start it in the main thread.
                preexec_fn=lambda: _libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL),  # noqa: PLW1509
            )

    def wait_ready(self) -> None:
        self.wait_for(self.is_ready)

    def wait_for(self, condition: Callable[[], object]) -> None:
        """Wait until the condition holds. Fail with the server's log, at once if it has ended."""

        def holds() -> object:
            assert self._process is not None and self._process.poll() is None, "it has ended"
            return condition()

        try:
            until(f"{self._command[0]} is ready", holds)
        except AssertionError as error:
            raise AssertionError(f"{error}: {(self.folder / 'log').read_text()[-2000:]}") from None

    def send(self, number: signal.Signals) -> None:
        assert self._process is not None
        self._process.send_signal(number)

    def kill(self, number: signal.Signals = signal.SIGKILL) -> None:
        if self._process is not None:
            self.send(number)
            if number == signal.SIGTERM:
                self.send(signal.SIGCONT)
            self._process.wait(LIMIT_S)
            self._process = None

    @contextmanager
    def frozen(self) -> Iterator[None]:
        self.send(signal.SIGSTOP)
        try:
            # Its threads run on until one of them has been scheduled to take the signal.
            assert self._process is not None
            os.waitid(os.P_PID, self._process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            yield
        finally:
            if self._process is not None:
                self.send(signal.SIGCONT)

    def wipe(self) -> None:
        shutil.rmtree(self.folder / "data")

    def copy_data(self, name: str) -> None:
        shutil.copytree(self.folder / "data", self.folder / name)

    def restore_data(self, name: str) -> None:
        self.wipe()
        shutil.copytree(self.folder / name, self.folder / "data")
