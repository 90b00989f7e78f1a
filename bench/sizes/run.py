"""Measures everything on a cluster of one size."""

import shutil
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial
from itertools import cycle
from pathlib import Path

from bench.sizes import commands, routes
from bench.sizes.cluster import LIMIT_S, SizedCluster
from bench.sizes.commands import Command
from bench.sizes.meter import Cost, Meter
from bench.sizes.results import IDLE, PAGE
from bench.tables import print_progress
from tests.rigs.cluster.command import COMMAND, run_command

_REQUESTS = 100
"""In each round of a route. One request takes less CPU time than the meter can tell."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    cluster: SizedCluster
    new_bin_dir: Path
    rounds: int
    idle_seconds: float

    def costs(self) -> Iterator[tuple[str, Cost]]:
        """Build the cluster's size, and yield each cost with its label."""
        cluster = self.cluster
        print_progress(f"building {cluster.size}")
        cluster.add_backups()
        cluster.add_tenants()
        cluster.wait_archived()
        yield commands.UPGRADE_CHECK.label, self._time_command(commands.UPGRADE_CHECK, rounds=1)
        cluster.add_tables()
        cluster.add_slots()
        for command in commands.WITH_WORKING_ARCHIVE:
            cluster.wait_archived()
            yield command.label, self._time_command(command, rounds=1)
        for event in cluster.events.named("set_aside"):
            shutil.rmtree(event.body["path"])
        cluster.wait_archived()
        cluster.add_waiting_wal_files()
        yield PAGE, self._time_first_view()
        for command in commands.READING:
            yield command.label, self._time_command(command, self.rounds)
        yield IDLE, self._time_idling()
        for path in routes.reading_routes():
            yield f"GET {path}", self._time_route(path)
        for command in commands.CHANGING:
            yield command.label, self._time_command(command, rounds=1)

    @property
    def _meter(self) -> Meter:
        """A guard outlives its agent, and then no longer descends from `up`."""
        guards = (self.cluster.node(name).guard for name in self.cluster.members)
        return Meter(self.cluster.up_pid, *filter(None, guards))

    def _time_command(self, command: Command, rounds: int) -> Cost:
        cluster = self.cluster
        # No standby takes over in a paused cluster, so `resume` cannot wait for that.
        names = {} if command.name == "resume" else cluster.wait_whole()
        files = [str(cluster.agent_file(name)) for name in cluster.members]
        report = cluster.base / "report.tar.gz"
        values = {"file": files[0], "new_bin_dir": self.new_bin_dir, "report": report, **names}
        words = command.name.split()
        for option in command.options.split():
            words += files if option == "{files}" else [option.format_map(values)]

        def run() -> int:
            done = run_command(*COMMAND, *words, timeout=LIMIT_S, PGREGENT_DIR=str(cluster.dir))
            if done.code not in command.succeeds_with:
                raise RuntimeError(f"`{command.label}` has exit code {done.code}: {done.message}")
            report.unlink(missing_ok=True)
            return len(done.out.encode())

        return self._meter.measure(run, rounds=rounds)

    def _time_idling(self) -> Cost:
        """Return the cost of one second of one member."""

        def wait() -> int:
            time.sleep(self.idle_seconds)
            return 0

        cost = self._meter.measure(wait)
        cpu_ms = cost.cpu_ms / cost.wall_ms * 1000 / len(self.cluster.members)
        return replace(cost, wall_ms=1000, cpu_ms=round(cpu_ms, 3))

    def _time_first_view(self) -> Cost:
        """Only once: for a second view, the agent would reuse its report of `doctor`."""
        names = self.cluster.wait_whole()
        primary = self.cluster.members[names["primary"]].api_url
        return self._meter.measure(partial(routes.view_page, primary))

    def _time_route(self, path: str) -> Cost:
        """Ask the members in turn, as a load balancer does."""
        urls = cycle(member.api_url for member in self.cluster.members.values())
        calls = routes.MOST_REQUESTS.get(path, _REQUESTS)
        request = lambda: len(routes.get(next(urls), path))  # noqa: E731
        return self._meter.measure(request, rounds=self.rounds, calls=calls)
