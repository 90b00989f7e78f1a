"""Runs `pgregent gate` as on an application's host."""

import signal
import subprocess
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.ports import free_ports
from tests.rigs.waiting import LIMIT_S, until


@dataclass(frozen=True, slots=True)
class LocalGate:
    port: int
    read_only_port: int
    log: Path
    pid: int

    def wait_logged(self, text: str, since: int = 0) -> None:
        until(f"the gate logs {text!r}", lambda: text in self.log.read_text()[since:])


@contextmanager
def local_gate(folder: Path, *options: str, **variables: str) -> Generator[LocalGate]:
    """Run a gate on free ports of localhost, with its log in `folder`."""
    port, read_only = free_ports(2)
    file = folder / f"gate-{port}.log"
    words = [*COMMAND, "gate", f"--listen={port}", f"--listen-read-only={read_only}", *options]
    with file.open("wb") as log:
        # A process of the fork server could not run its own command again.
        process = subprocess.Popen(words, env=clean_environment(**variables), stderr=log)
    gate = LocalGate(port, read_only, file, process.pid)
    try:
        until("the gate starts", lambda: "listening" in file.read_text() or process.poll())
        assert process.poll() is None, gate.log.read_text()
        yield gate
    finally:
        process.send_signal(signal.SIGINT)
        code = process.wait(LIMIT_S)
    assert code == 0 and "Traceback" not in gate.log.read_text(), gate.log.read_text()
