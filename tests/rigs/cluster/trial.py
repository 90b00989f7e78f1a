"""Runs a trial: a test injects one fault while clients write, and the results are then checked.

The clients write through every entry point, and directly to every member.
"""

import time
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from pgregent.operations.drill.downtime import Downtime, measure_downtime
from pgregent.operations.drill.history import Attempt
from pgregent.operations.drill.writers import ENTRY, Pace
from tests.rigs.cluster.checkers import late_acknowledgements, shared_terms
from tests.rigs.cluster.checkers.rows import acknowledged, lost_or_repeated
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.nodes import Event, Nodes, execute
from tests.rigs.cluster.writers import CREATE, TABLE, Writers, patient_pace
from tests.rigs.waiting import LIMIT_S, until

_ENOUGH = 25
_TEST_RATE = 15.0
"""The rate at which tests write. Benchmarks write faster, to measure short downtimes."""


class Trial[C: Nodes = Cluster]:
    """A test's view of a running trial. `primary` and `standbys` are the roles before the fault.
    All times come from `time.monotonic()`."""

    def __init__(self, cluster: C, writers: Writers, primary: str) -> None:
        self.cluster = cluster
        self.primary = primary
        self.standbys = sorted(name for name in cluster.members if name != primary)
        self.mark = cluster.events.mark()
        self.started = time.monotonic()
        self.violations: list[str] = []
        self._writers = writers

    @property
    def history(self) -> list[Attempt]:
        """Return the attempts of this trial so far."""
        return self._writers.history

    def events(self, name: str, **wanted: object) -> list[Event]:
        """Return the events with this name and these values since the trial began."""
        return self.cluster.events.named(name, self.mark, **wanted)

    def rejoined(self, member: str) -> list[str]:
        """Return the ways in which the member rejoined ("follow", "rewind", "clone"), oldest first.

        This waits for the first such event, which may be read a moment after the member is seen to
        stream.
        """
        matches = lambda e: e.has(member=member) and "how" in e.body  # noqa: E731
        self.cluster.events.wait(matches, since=self.mark, what=f"how {member} came back")
        return [str(e.body["how"]) for e in filter(matches, self.cluster.events.since(self.mark))]

    def wait_rejoined(self, member: str, how: str) -> Event:
        """Wait for the event that says the member came back in this way."""
        return self.cluster.events.wait(
            lambda e: e.has(member=member, how=how), since=self.mark, what=f"{how} of {member}"
        )

    def wait_writes(self, since: float, count: int = _ENOUGH, timeout: float = LIMIT_S) -> None:
        """Wait until each entry point has acknowledged `count` writes that began after `since`."""
        entries = (ENTRY, *self.cluster.other_entries())

        def enough() -> bool:
            return all(self._writers.acknowledged_since(since, e) >= count for e in entries)

        try:
            until(f"{count} acknowledgements through the entry point", enough, timeout=timeout)
        except AssertionError as error:
            error.add_note(f"last attempt: {[a for a in self.history if a.path == ENTRY][-1:]}")
            raise

    def outage(self, fault: float) -> Downtime:
        """Return the write downtime at the entry point around the time `fault`."""
        return measure_downtime(self.history, ENTRY, fault, time.monotonic())

    def not_acknowledged(self, path: str = ENTRY) -> list[Attempt]:
        """Return the attempts on a path that were refused or are in doubt."""
        return [a for a in self.history if a.path == path and a.outcome != "ok"]


class Trials[C: Nodes = Cluster]:
    """Runs one trial after another on a cluster.

    With `strict`, each trial also checks the rows of earlier ones, and a violation raises
    AssertionError. Benchmarks, which run many trials, turn it off: each trial then starts with an
    empty table, and only records its `violations`.
    """

    def __init__(self, cluster: C, strict: bool = True) -> None:
        self.cluster = cluster
        self._strict = strict
        self._history: list[Attempt] = []
        self._next_number = 0

    @contextmanager
    def trial(self) -> Generator[Trial[C]]:
        """Keep clients writing during the block. Then wait for a healthy cluster, and check the
        writes."""
        primary = self.cluster.wait_healthy()
        execute(self.cluster.dsn, CREATE)
        if not self._strict:
            execute(self.cluster.dsn, f"TRUNCATE {TABLE}")
            self._history.clear()
        elif len(self.cluster.members) > 1:
            until("a standby could take over", lambda: self.cluster.can_fail_over(primary))
        writers = Writers(
            self.cluster.with_password(),
            self.cluster.direct_all(),
            others=self.cluster.other_entries(),
            first_number=self._next_number,
            pace=patient_pace(_TEST_RATE) if self._strict else Pace(),
        )
        self._next_number = writers.next_number
        try:
            with writers:
                trial = Trial(self.cluster, writers, primary)
                trial.wait_writes(trial.started)
                yield trial
                self.cluster.wait_healthy()
                trial.wait_writes(time.monotonic())
        finally:
            self._history += writers.history
        trial.violations += self._violations()
        if self._strict and trial.violations:
            shown = "\n".join(trial.violations[:20])
            raise AssertionError(f"{len(trial.violations)} violations:\n{shown}")

    def _violations(self) -> list[str]:
        assert len(acknowledged(self._history)) >= 2 * _ENOUGH
        entries = (ENTRY, *self.cluster.other_entries())
        found = late_acknowledgements(self._history) + shared_terms(self._history, *entries)
        if why := self.cluster.unhealthy_by_list():
            found.append(f"`pgregent list`: {why}")
        for name, keys in self._keys_everywhere().items():
            found += [f"{name}: {text}" for text in lost_or_repeated(self._history, keys)]
        found += [f"set aside, but in no event: {path}" for path in self._unnamed_copies()]
        return found + [f"not a JSON object: {line!r}" for line in self.cluster.foreign_lines()]

    def _keys_everywhere(self) -> dict[str, list[int]]:
        """Return the keys on every member, once each has replayed the primary's current WAL."""
        ((end,),) = execute(self.cluster.dsn, "SELECT pg_current_wal_lsn()::text")
        for name in self.cluster.standbys():
            self.cluster.wait_sql(name, f"SELECT pg_last_wal_replay_lsn() >= '{end}'", [(True,)])
        return {
            name: [int(key) for (key,) in execute(conninfo, f"SELECT key FROM {TABLE}")]
            for name, conninfo in self.cluster.direct_all().items()
        }

    def _unnamed_copies(self) -> list[Path]:
        """Return the copies of data directories that no event names."""
        named = {Path(e.body["path"]).resolve() for e in self.cluster.ever("set_aside")}
        live = {member.data_dir.resolve() for member in self.cluster.members.values()}
        patterns = ("*/PG_VERSION", "*/*/PG_VERSION")
        versions = [p for data in live for pattern in patterns for p in data.parent.glob(pattern)]
        found = {p.parent.resolve() for p in versions if p.parent.parent.name != "base"}
        # The agents' regular probes make a trial start in a directory that they remove again.
        return sorted(path for path in found - live - named if ".trial-" not in path.name)
