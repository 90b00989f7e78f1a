"""Runs a gate on the application's host, and checks that a writer can commit through it."""

import signal
import subprocess
import time
from contextlib import ExitStack

from pgregent.operations.drill.writers import Client, Pace, Writers
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.cluster.configured import HOST, PASSWORD
from tests.rigs.ports import free_port
from tests.scenario.hosts import directory
from tests.scenario.system import WITHIN_S, System, wait_through_errors

_PATH = "gate"
# The gate must end a session on a lost primary, not the writer's own timeout.
_PACE = Pace(rate=20, connect_timeout=60, query_timeout=10 * WITHIN_S, pause_when_refused=0.2)


class LocalGate(ExitStack):
    """A context manager for the gate. It has the agents of both clusters."""

    def __init__(self, system: System) -> None:
        super().__init__()
        self._system, self._port = system, free_port()
        self._folder = directory(system.machine.base / "application")
        self._process: subprocess.Popen[bytes] | None = None

    def client(self, number: int) -> Client:
        login = f"user=postgres password='{PASSWORD}' dbname=postgres"
        return Client(
            number=number, conninfo=f"host={HOST} port={self._port} {login}", path=_PATH, pace=_PACE
        )

    def start(self) -> None:
        """Start without a memory of the clusters."""
        self.close()
        state = self._folder / "gate.json"
        state.unlink(missing_ok=True)
        ports = (port for cluster in self._system.clusters for port in cluster.rest.values())
        options = [f"--agent=http://{HOST}:{port}" for port in ports]
        options += [f"--listen={HOST}:{self._port}", f"--state-file={state}"]
        with (self._folder / "gate.log").open("ab") as log:
            self._process = subprocess.Popen(
                [*COMMAND, "gate", *options], env=clean_environment(), stdout=log, stderr=log
            )
        self.callback(self._process.wait)
        self.callback(self._process.kill)

    def check_serves(self, writers: Writers) -> None:
        """Check that the gate serves, and then restart it beside the next operation."""
        assert self._process is not None
        began = time.monotonic()
        wait_through_errors(
            "a write through the gate", lambda: writers.acknowledged_since(began, _PATH)
        )
        self._process.send_signal(signal.SIGUSR1)
