"""Tests in the simulator that a primary which responds late keeps its role as long as its WAL
reaches the standbys."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from pgregent.core.effects import Follow, Stop
from pgregent.core.events import Done, Observed, PeerHeard, RegisterRead
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.types.durable import Durable
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import CPU_THROTTLED
from pgregent.core.types.record import Record
from pgregent.core.types.register import Position
from pgregent.core.types.settings import Settings
from tests.core.simulator.stories.failover.asynchronous_helpers import state_of
from tests.core.simulator.stories.faults.busy_and_refusing_helpers import (
    N1,
    N2,
    OFFICE,
    PRIMARY,
    STANDBY,
)
from tests.rigs.sim.cluster import Cluster
from tests.rigs.sim.sick_port import SickPort
from tests.rigs.sim.story import Story

THROTTLED = (Problem(kind=CPU_THROTTLED, text="the limit is used up"),)
NEVER = float("inf")


def suspected_after(
    heartbeat: Callable[[float], Record | None], wal_until: float, polls_until: float = NEVER
) -> float:
    """When a standby suspects its primary, in seconds after the last timely heartbeat."""
    state = State.at_start(Settings(name="n2"), Durable(incarnation=N2, register=OFFICE), 90.0, 1e9)
    seen = Postgres(PgState.STANDBY, Position(1, 9000), 9000, streaming=True, system_id="1")
    for tick in range(-100, 600):
        late, now = tick / 10, 100.0 + tick / 10
        step(state, RegisterRead(OFFICE, now), now)
        if (record := heartbeat(late) if late > 0 else PRIMARY) is not None:
            step(state, PeerHeard(replace(record, beat=tick + 101)), now)
        seen = replace(
            seen, answered_at=now, queried_at=now, wal_received_at=100.0 + min(late, wal_until)
        )
        if late <= polls_until:
            step(state, Observed(seen, state.process.effects_done), now)
        if isinstance(state.running_effect, Follow):
            step(state, Done(state.running_effect), now)
        if state.suspicion is not None:
            return late
    return NEVER


@pytest.mark.parametrize(
    ("wal_until", "expected"),
    [(0.0, 1.0), (0.1, 1.0), (2.0, 3.0), (NEVER, 5.0)],
    ids=["frozen", "frozen-between-heartbeats", "busy-then-frozen", "until-the-lease-ends"],
)
def test_wal_excuses_missing_heartbeats(wal_until: float, expected: float) -> None:
    assert suspected_after(lambda late: None, wal_until) == pytest.approx(expected, abs=0.05)


@pytest.mark.parametrize(
    ("record", "wal_until", "expected"),
    [
        (PRIMARY, NEVER, 3.0),
        (replace(PRIMARY, slow=True), 0.0, 3.0),
        (replace(PRIMARY, slow=True), NEVER, 10.0),
        (replace(PRIMARY, slow=True, problems=THROTTLED), NEVER, NEVER),
        (replace(PRIMARY, slow=True, problems=THROTTLED), 20.0, 23.0),
    ],
    ids=["frozen-postmaster", "no-commits", "slow", "throttled", "throttled-then-hung"],
)
def test_wal_excuses_late_responses(record: Record, wal_until: float, expected: float) -> None:
    found = suspected_after(lambda late: replace(record, answered_ago=late), wal_until)
    assert found == pytest.approx(expected, abs=0.05)


@pytest.mark.parametrize(
    ("commits", "suspect_after", "expected"),
    [(False, 1.0, 5.1), (True, 1.0, 10.1), (False, 3.0, 15.1)],
    ids=["hung", "still-commits", "standbys-would-suspect-it-after-9-s"],
)
def test_when_an_agent_stops_a_silent_server(
    commits: bool, suspect_after: float, expected: float
) -> None:
    settings = Settings(name="n1", suspect_after=suspect_after)
    state = State.at_start(
        settings, Durable(incarnation=N1, register=OFFICE, promoted=1), 100.0, 1e9
    )
    state.server.opened = True
    seen = Postgres(PgState.UNKNOWN, answered_at=100.0, postmaster_runs=True)
    for tick in range(200):
        now = 100.0 + tick / 10
        record = replace(STANDBY, beat=tick, position=Position(1, 9000 + tick * commits))
        events = (
            RegisterRead(OFFICE, now),
            PeerHeard(record),
            Observed(seen, state.process.effects_done),
        )
        if any(isinstance(e, Stop) for event in events for e in step(state, event, now)):
            break
    assert state.now - 100.0 == pytest.approx(expected, abs=0.15)


def test_a_late_poll_delays_a_suspicion_by_at_most_half_a_second() -> None:
    assert suspected_after(lambda late: None, 0.0, polls_until=0.0) == pytest.approx(1.5, abs=0.05)


def await_poll(story: Story, name: str) -> None:
    """Run until this member's agent has polled its server."""
    state = state_of(story, name)
    last = state.postgres
    story.until(f"{name} polls its server", lambda: state.postgres is not last, 1.0)


def test_a_primary_at_its_cpu_limit_stays_while_its_wal_arrives(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Cluster, "port_class", SickPort)
    story = Story(2, clients=False, suspect_after=0.7)
    story["n1"].throttled_since = story.now
    story.run(3.0)
    await_poll(story, "n2")
    story.run(0.2)
    stalled = story["n1"].agent.proc
    stalled.frozen += 1
    # The clients commit from just after a poll; the next routine one is due after suspect_after.
    await_poll(story, "n2")
    for _ in range(20):
        story.cluster.write("n1", lambda: None)
        story.run(0.05)
    assert story.checker.acked
    story.world.thaw(stalled)
    story.well()

    assert story.register.term == 1, story.transcript()
