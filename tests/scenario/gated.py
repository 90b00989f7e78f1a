"""Runs a gate on the application's host, and checks that a writer can commit through it."""

import subprocess
import time
from contextlib import ExitStack

from pgregent.drill.writers import Client, Pace, Writers
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.cluster.configured import HOST, PASSWORD
from tests.rigs.ports import free_port
from tests.scenario.hosts import directory
from tests.scenario.system import WITHIN_S, Cluster, System, wait_through_errors

_PATH = "gate"
# The gate must end a session on a lost primary, not the writer's own timeout.
_PACE = Pace(rate=20, connect_timeout=60, query_timeout=10 * WITHIN_S, pause_when_refused=0.2)


class LocalGate(ExitStack):
    """A context manager for the gate. The same process runs until the clusters exchange their
    roles, or the active cluster is adopted again."""

    def __init__(self, system: System) -> None:
        super().__init__()
        self._system, self._port = system, free_port()
        self._cluster: Cluster | None = None

    def client(self, number: int) -> Client:
        login = f"user=postgres password='{PASSWORD}' dbname=postgres"
        return Client(
            number=number, conninfo=f"host={HOST} port={self._port} {login}", path=_PATH, pace=_PACE
        )

    def follow_active_cluster(self) -> None:
        if self._cluster is not self._system.active:
            self.restart()

    def restart(self) -> None:
        self.close()
        self._cluster = self._system.active
        # The gate is given only one agent, and has to discover the other members.
        agent = f"http://{HOST}:{self._cluster.rest[self._system.primary()]}"
        command = [*COMMAND, "gate", "--agent", agent, "--listen", f"{HOST}:{self._port}"]
        with (directory(self._system.machine.base / "application") / "gate.log").open("ab") as log:
            process = subprocess.Popen(command, env=clean_environment(), stdout=log, stderr=log)
        self.callback(process.wait)
        self.callback(process.kill)

    def check_serves(self, writers: Writers) -> None:
        self.follow_active_cluster()
        began = time.monotonic()
        wait_through_errors(
            "a write through the gate", lambda: writers.acknowledged_since(began, _PATH)
        )
