"""Compares the recorded write downtime with a client's, with the real core in the simulator."""

from collections.abc import Callable
from dataclasses import replace
from itertools import pairwise
from typing import Any

import pytest

from pgregent.core.effects import Effect
from pgregent.core.events import Event, Observed, Restart, Switchover
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.timing import POLL_EVERY
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.history.decisions.phases import PHASES
from pgregent.member.history.decisions.stop import Cause
from pgregent.member.history.decisions.watch import Downtime, DowntimeWatch
from tests.rigs.sim import agent
from tests.rigs.sim.sick_port import SickPort
from tests.rigs.sim.story import Story

WRITE_EVERY = 0.05


def _dated(seen: Postgres, before: Postgres, now: float) -> Postgres:
    """Date each answered poll as server/monitor/observer.py does. The simulator dates fewer."""
    if seen.postmaster_runs:
        return replace(seen, queried_at=now, answered_at=max(before.queried_at, now - POLL_EVERY))
    return replace(seen, queried_at=before.queried_at, answered_at=before.answered_at)


class Watched:
    """A cluster whose agents time its downtime, and a client that writes to whoever serves."""

    def __init__(self, patch: pytest.MonkeyPatch, *, is_idle: bool = False, **settings: Any):
        self.recorded: list[Downtime] = []
        self._watches: dict[int, tuple[State, DowntimeWatch]] = {}
        self._commits: list[tuple[float, float]] = []
        """When each was sent and acknowledged."""
        self._primary = (1, "n1")
        patch.setattr(agent, "step", self._step)
        patch.setattr(Story, "copies_start", False)
        patch.setattr("tests.rigs.sim.cluster.Cluster.port_class", SickPort)
        self.story = Story(clients=False, **settings)
        if not is_idle:
            self._write()
        self.story.run(2.0)
        assert not self.recorded

    def _step(self, state: State, event: Event, now: float, *given: Any) -> list[Effect]:
        if isinstance(event, Observed) and event.postgres.state is PgState.PRIMARY:
            event = replace(event, postgres=_dated(event.postgres, state.postgres, now))
        effects = step(state, event, now, *given)
        _, watch = self._watches.setdefault(id(state), (state, DowntimeWatch()))
        if ended := watch.observe(state, event):
            self.recorded.append(ended)
        if state.register and state.is_primary and state.server.opened:
            self._primary = max(self._primary, (state.register.term, state.me.name))
        return effects

    def _write(self) -> None:
        story = self.story
        story.world.call(WRITE_EVERY, None, self._write)
        sent = story.now
        story.cluster.write(self._primary[1], lambda: self._commits.append((sent, story.now)))

    def post(self, event: Event) -> None:
        primary = self.story["n1"].agent
        assert primary is not None
        primary.post(event)

    def freeze(self, part: str, names: str, seconds: float) -> None:
        """Freeze the `agent` or the `server` of these members."""
        processes = [getattr(self.story[name], part).proc for name in names.split()]
        for process in processes:
            process.frozen += 1
        self.story.run(seconds)
        for process in processes:
            self.story.world.thaw(process)

    def freeze_hosts(self, names: str, seconds: float) -> None:
        for name in names.split():
            self.story[name].freeze()
        self.story.run(seconds)
        for name in names.split():
            self.story[name].thaw()

    def hang_disk(self, seconds: float) -> None:
        self.story["n1"].hang_disk(True)
        self.story.run(seconds)
        self.story["n1"].hang_disk(False)

    def outcome(self) -> tuple[Downtime, float]:
        """Return the only recorded downtime, and the client's."""
        self.story.until("a record", lambda: bool(self.recorded), 12.0)
        self.story.run(3.0)
        assert len(self.recorded) == 1, self.story.transcript()
        gaps = pairwise(acknowledged for _, acknowledged in self._commits)
        return self.recorded[0], max(end - start for start, end in (*gaps, *self._commits))


Fault = Callable[[Watched], object]
TIMED: dict[str, tuple[Fault, Cause]] = {
    "PostgreSQL is killed": (lambda it: it.story["n1"].kill_server(), Cause.EXIT),
    "the agent is killed": (lambda it: it.story["n1"].kill_agent(), Cause.SILENCE),
    "the host is killed": (lambda it: it.story["n1"].kill(), Cause.SILENCE),
    "the host freezes": (lambda it: it.freeze_hosts("n1", 6.0), Cause.SILENCE),
    "the primary is cut off": (lambda it: it.story.isolate("n1"), Cause.SILENCE),
    "PostgreSQL hangs": (lambda it: it.freeze("server", "n1", 8.0), Cause.HANG),
    "the agent freezes": (lambda it: it.freeze("agent", "n1", 9.0), Cause.SILENCE),
    "all agents freeze": (lambda it: it.freeze("agent", "n1 n2 n3", 7.0), Cause.SUSPENDED),
    "a switchover": (lambda it: it.post(Switchover(term=1, candidate="n3")), Cause.SWITCHOVER),
    "a restart": (lambda it: it.post(Restart("asked")), Cause.RESTART),
}
BOUNDED: dict[str, tuple[Fault, Cause]] = {
    "the standbys freeze": (lambda it: it.freeze_hosts("n2 n3", 4.0), Cause.COMMITS_BLOCKED),
    "all hosts freeze": (lambda it: it.freeze_hosts("n1 n2 n3", 3.0), Cause.STALL),
    "all hosts freeze for long": (lambda it: it.freeze_hosts("n1 n2 n3", 7.0), Cause.SUSPENDED),
    "the disk hangs briefly": (lambda it: it.hang_disk(3.0), Cause.DISK),
    "the disk hangs": (lambda it: it.hang_disk(12.0), Cause.DISK),
}


@pytest.mark.parametrize("name", TIMED)
def test_the_downtime_is_the_clients(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    fault, cause = TIMED[name]
    fault(watched := Watched(monkeypatch))
    recorded, clients = watched.outcome()
    assert recorded.at_most == pytest.approx(clients, abs=0.3)
    assert recorded.at_most - recorded.at_least < 0.7
    assert recorded.cause is cause


@pytest.mark.parametrize("name", BOUNDED)
def test_the_bounds_hold_the_clients_downtime(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    fault, cause = BOUNDED[name]
    fault(watched := Watched(monkeypatch))
    recorded, clients = watched.outcome()
    assert recorded.at_least - 2 * WRITE_EVERY <= clients <= recorded.at_most + 2 * WRITE_EVERY
    assert recorded.at_most < clients + 1.5
    assert recorded.cause is cause


def test_an_asynchronous_primary_that_is_cut_off_may_have_committed_for_longer(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    watched = Watched(monkeypatch, synchronous=False)
    watched.story.isolate("n1")
    recorded, clients = watched.outcome()
    assert recorded.at_least - 2 * WRITE_EVERY <= clients < recorded.at_most - 0.5


def test_a_hang_without_a_failover_has_bounds(monkeypatch: pytest.MonkeyPatch) -> None:
    watched = Watched(monkeypatch, suspect_after=2.0)
    watched.freeze("server", "n1", 3.5)
    recorded, clients = watched.outcome()
    assert (recorded.cause, recorded.by_opening) == (Cause.HANG, False)
    assert clients - 2 < recorded.at_least <= clients <= recorded.at_most + 2 * WRITE_EVERY


def test_a_hang_of_an_idle_server_has_bounds(monkeypatch: pytest.MonkeyPatch) -> None:
    watched = Watched(monkeypatch, is_idle=True)
    watched.story["n1"].server.proc.frozen += 1
    took = watched.story.until("a failover", lambda: bool(watched.recorded), 10.0)
    assert took - 1.2 < watched.recorded[0].at_least <= took <= watched.recorded[0].at_most


@pytest.mark.parametrize("is_synchronous", [True, False])
def test_faults_that_let_writes_go_on_leave_no_record(
    is_synchronous: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    watched = Watched(monkeypatch, synchronous=is_synchronous)
    story = watched.story
    story.dcs.away = True
    story.run(8.0)
    story.heal()
    story.run(3.0)
    story["n1"].restart_agent(1.0)
    story.run(8.0)
    story["n3"].kill()
    story.run(8.0)
    assert not watched.recorded


@pytest.mark.parametrize(
    ("name", "phases"),
    [
        ("PostgreSQL is killed", PHASES),
        ("a switchover", ("appointed", "promoted", "committed", "opened")),
        ("a restart", ("stopped", "committed", "opened")),
    ],
)
def test_only_a_failure_is_detected_and_the_phases_add_up(
    name: str, phases: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    TIMED[name][0](watched := Watched(monkeypatch))
    recorded, _ = watched.outcome()
    assert tuple(recorded.phases_ms) == phases
    assert sum(recorded.phases_ms.values()) == round(recorded.at_most * 1000)
