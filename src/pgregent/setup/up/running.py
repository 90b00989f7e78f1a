"""Runs a cluster in the foreground: supervises its processes, and prints its events."""

import asyncio
import shutil
import signal
import sys
import time
from pathlib import Path
from typing import Any

from pgregent.common.client.statuses import Statuses, fetch_statuses
from pgregent.common.messages.status import Status
from pgregent.common.ports.time_limits import time_limit
from pgregent.operations.client import cluster_processes as processes
from pgregent.operations.client.cluster_dir import ClusterDir
from pgregent.setup.up.event_log import Event, EventFile, Printer, own_event
from pgregent.setup.up.pooler import pooler_specs
from pgregent.setup.up.ready import failover_obstacle, make_writable
from pgregent.setup.up.supervise import EXIT_BAD_INPUT, ProcessSpec, Supervised

_TAIL_POLL_S = 0.05
_STATUS_POLL_S = 0.2
_STOP_TIMEOUT_S = 60.0
"""Counts from the signal, or from an agent's last report that it waits for the archive."""
_GATE_STOP_TIMEOUT_S = 5.0


# -P: import no modules from the working directory.
PGREGENT = (sys.executable, "-P", "-m", "pgregent.cli.main")


def run_cluster(cluster: ClusterDir, printer: Printer, program: tuple[str, ...] = PGREGENT) -> int:
    """Run until SIGINT or SIGTERM, and return the exit code (0: all processes stopped).

    `program` is the command whose `agent FILE` and `gate DIR` are the processes to supervise.
    """
    return asyncio.run(ClusterSupervisor(cluster, printer, program).run())


def agent_spec(cluster: ClusterDir, name: str, program: tuple[str, ...]) -> ProcessSpec:
    argv = (*program, "agent", str(cluster.agent_file(name)))
    log = cluster.log_dir(name) / "agent.log"
    return ProcessSpec(name=f"agent {name}", argv=argv, log=log, lock=cluster.agent_lock(name))


def gate_spec(cluster: ClusterDir, program: tuple[str, ...]) -> ProcessSpec:
    argv = (*program, "gate", str(cluster.path))
    return ProcessSpec(name="gate", argv=argv, log=cluster.gate_log, lock=cluster.gate_lock)


class ClusterSupervisor:
    """Supervises all processes of the cluster while `up` runs."""

    def __init__(self, cluster: ClusterDir, printer: Printer, program: tuple[str, ...]) -> None:
        self._cluster = cluster
        self._printer = printer
        emit = printer.show
        self._agents = {
            n.name: Supervised(spec=agent_spec(cluster, n.name, program), emit=emit)
            for n in cluster.nodes
        }
        specs = [*pooler_specs(cluster, program), gate_spec(cluster, program)]
        self._entry = [Supervised(spec=spec, emit=emit) for spec in specs]
        """The processes between the clients and PostgreSQL."""
        self._files = [EventFile(cluster.events_file(n.name), from_end=True) for n in cluster.nodes]
        self._signals = 0
        self._last_progress = ""
        self._signalled = asyncio.Event()
        self._stop_progress_at = 0.0

    async def run(self) -> int:
        """Start or adopt all processes, then wait for a signal or until no agent can start."""
        loop = asyncio.get_running_loop()
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, self._on_signal)
        self._show_location()
        agents = [asyncio.create_task(agent.run()) for agent in self._agents.values()]
        entry = [asyncio.create_task(process.run()) for process in self._entry]
        tail = asyncio.create_task(self._tail())
        ready = asyncio.create_task(self._become_ready())
        signalled = asyncio.create_task(self._signalled.wait())
        all_ended = asyncio.ensure_future(asyncio.gather(*agents))
        await self._wait_for_shutdown(signalled, all_ended, entry, ready)
        ready.cancel()
        code = await self._stop(all_ended, entry)
        tail.cancel()
        self._show_new_events()
        self._printer.show(own_event("stopped", self._final_message(code), code=code))
        return code

    async def _wait_for_shutdown(
        self,
        signalled: asyncio.Task[Any],
        all_ended: asyncio.Future[Any],
        entry: list[asyncio.Task[None]],
        ready: asyncio.Task[Any],
    ) -> None:
        """Wait for a signal, or until nothing is left to supervise. Re-raises a task's error."""
        watched: set[asyncio.Future[Any]] = {signalled, all_ended, *entry, ready}
        while watched:
            done, watched = await asyncio.wait(watched, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
            if done - {ready}:
                signalled.cancel()
                return

    def _on_signal(self) -> None:
        self._signals += 1
        self._signalled.set()

    def _show_location(self) -> None:
        cluster = self._cluster
        self._progress(
            f"{len(cluster.nodes)} members of PostgreSQL {cluster.server.version} in {cluster.path}"
        )
        if cluster.nodes_dir != cluster.path / "nodes":
            why = "PostgreSQL cannot run as root, and its user cannot enter the cluster's directory"
            self._progress(f"the data directories are in {cluster.nodes_dir}: {why}")

    def _progress(self, why: str) -> None:
        if why != self._last_progress:
            self._printer.show(own_event("progress", why))
            self._last_progress = why

    async def _tail(self) -> None:
        while True:
            self._show_new_events()
            await asyncio.sleep(_TAIL_POLL_S)

    def _show_new_events(self) -> None:
        events: list[Event] = [event for file in self._files for event in file.poll()]
        for event in sorted(events, key=_when):
            self._printer.show(event)
            if event.get("event") == "archiving":
                self._stop_progress_at = time.monotonic()

    async def _become_ready(self) -> None:
        """Report `ready` once writes are accepted and a failover would work, however long that
        takes. A single member is ready without a failover."""
        started = time.monotonic()
        statuses = await self._wait_for_writes()
        outlook = "a single member has no failover"
        if len(self._cluster.nodes) > 1:
            statuses = await self._wait_for_candidate()
            outlook = "a standby can take over"
        took = time.monotonic() - started
        why = f"writes are accepted; primary {statuses.primary}, ready after {took:.1f} s"
        self._printer.show(_connection_event("ready", f"{why}; {outlook}", self._cluster, statuses))

    async def _wait_for_writes(self) -> Statuses:
        while True:
            statuses = await fetch_statuses(self._cluster.agents)
            waiting_for = await make_writable(self._cluster, statuses)
            if waiting_for is None:
                return statuses
            self._progress(f"{waiting_for} ({_describe_members(statuses)})")
            await asyncio.sleep(_STATUS_POLL_S)

    async def _wait_for_candidate(self) -> Statuses:
        """Wait until a failover would work. That may never happen, for example in a paused cluster,
        so the user gets the connection details first."""
        statuses = await fetch_statuses(self._cluster.agents)
        if obstacle := failover_obstacle(statuses):
            why = f"writes are accepted, but {obstacle}"
            self._printer.show(_connection_event("writable", why, self._cluster, statuses))
        while obstacle:
            members = _describe_members(statuses)
            self._progress(f"waiting until a failover would work: {obstacle} ({members})")
            await asyncio.sleep(_STATUS_POLL_S)
            statuses = await fetch_statuses(self._cluster.agents)
            obstacle = failover_obstacle(statuses)
        return statuses

    async def _stop(self, all_ended: asyncio.Future[Any], entry: list[asyncio.Task[None]]) -> int:
        """Stop the agents with PostgreSQL, then the rest, with timeouts. Return the exit code."""
        for agent in self._agents.values():
            agent.stop(signal.SIGINT)
        self._progress("stopping the cluster: shutting down all members")
        self._stop_progress_at = time.monotonic()
        signals_before = self._signals
        while not all_ended.done() and self._signals <= signals_before:
            if time.monotonic() - self._stop_progress_at > time_limit(_STOP_TIMEOUT_S):
                break
            await asyncio.wait({all_ended}, timeout=_STATUS_POLL_S)
            if left := self._still_running():
                self._progress(f"stopping: waiting for {', '.join(left)}")
        for process in self._entry:
            # PgBouncer shuts down cleanly on SIGINT.
            process.stop(signal.SIGTERM if process.spec.blocks_sigint else signal.SIGINT)
        _, pending = await asyncio.wait(entry, timeout=time_limit(_GATE_STOP_TIMEOUT_S))
        if pending:
            for process in self._entry:
                process.send(signal.SIGKILL)
            await asyncio.wait(pending, timeout=time_limit(_GATE_STOP_TIMEOUT_S))
        if self._errors():
            return EXIT_BAD_INPUT
        return 1 if self._still_running() or self._stop_failures() else 0

    def _still_running(self) -> list[str]:
        """Describe the agents and PostgreSQL servers that are still running."""
        left: list[str] = []
        for name in self._agents:
            living = processes.member_processes(self._cluster, name)
            left += [f"agent {name} (process {living.agent})"] if living.agent else []
            if living.postmaster:
                left.append(f"PostgreSQL of {name} (process {living.postmaster})")
        return left

    def _errors(self) -> list[str]:
        supervised = (*self._agents.values(), *self._entry)
        return [f"{s.spec.name}: {s.error}" for s in supervised if s.error]

    def _stop_failures(self) -> list[str]:
        """Describe the agents that have stopped with an error, such as an incomplete archive."""
        return [f"{s.spec.name}: {s.stop_failure}" for s in self._agents.values() if s.stop_failure]

    def _final_message(self, code: int) -> str:
        if code == 0:
            return "everything is stopped"
        left = self._still_running()
        parts = [*self._errors(), *self._stop_failures()]
        if left:
            parts.append(f"still running: {', '.join(left)}")
        return "; ".join(parts) or "stopped"


def _when(event: Event) -> float:
    ts = event.get("ts")
    return float(ts) if isinstance(ts, int | float) else 0.0


def _describe_members(statuses: Statuses) -> str:
    """Return a summary such as "n1 running, n2 is being cloned, n3 does not answer"."""
    return ", ".join(f"{name} {_describe(name, own)}" for name, own in statuses.by_node.items())


def _describe(name: str, own: Status | None) -> str:
    if own is None:
        return "does not answer"
    if own.clone_failure:
        return f"could not be cloned yet: {own.clone_failure}"
    if own.reinitializing:
        return "is being cloned"
    return next((m.state for m in own.members if m.name == name), "unknown")


def _connection_event(kind: str, why: str, cluster: ClusterDir, statuses: Statuses) -> Event:
    """Return an event with the connection details."""
    return own_event(
        kind,
        why,
        dsn=cluster.dsn(),
        dsn_ro=cluster.dsn(read_only=True),
        primary=statuses.primary,
        directory=str(cluster.path),
        psql=shutil.which("psql") or str(Path(cluster.server.run_dir) / "psql"),
        members=[
            {
                "name": node.name,
                "data_dir": str(cluster.data_dir(node.name)),
                "port": node.port,
                "api_url": node.api_url,
            }
            for node in cluster.nodes
        ],
    )
