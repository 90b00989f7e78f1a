"""Tests in the simulator that a member's problems are published while they last, and are announced
only once."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.backoff import Backoff, next_attempt_at
from pgregent.core.errors import Unavailable
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.reports.forecast import forecasts
from pgregent.core.standby import when_to_clone
from pgregent.core.types.observation import Postgres, Problem
from pgregent.core.types.problem_kinds import ARCHIVE_FAILING, FAILOVER_LAG, STANDBY_STUCK
from tests.rigs.sim.port import Port
from tests.rigs.sim.story import Story
from tests.rigs.sim.world import Work


def test_a_problem_that_flaps_is_announced_once() -> None:
    story = Story(clients=False)
    problem = Problem(kind=ARCHIVE_FAILING, text="the archive is full")
    later = Problem(kind=ARCHIVE_FAILING, text=problem.text + next_attempt_at(0.0))
    for found in ((problem,), (), (later,)):
        story.observes("n2", problems=found)
        story.run(1.0)
    story["n2"].kill_server()
    story.well()
    story.observes("n2", problems=(problem,))
    story.run(1.0)
    assert story.transcript().count("[problem] the archive is full") == 1


def test_a_problem_is_reported_while_all_standbys_lag_too_far_to_take_over() -> None:
    story = Story(synchronous=False, maximum_lag=200)
    primary, standby = story["n1"].agent, story["n2"].agent
    assert primary is not None and standby is not None

    def fate() -> str:
        return forecasts(standby.state, record_of(standby.state), None).hosts["n1"].text

    story.block("sql", "n1", "n2")
    story.run(2.0)
    assert not record_of(primary.state).problems
    story.block("sql", "n1", "n3")
    story.until("it is known", lambda: "maximum_lag_on_failover" in fate(), 3.0)
    assert [p.kind for p in record_of(primary.state).problems] == [FAILOVER_LAG]
    story.heal()
    story.until("it is over", lambda: "n2 or n3 would take over" in fate(), 3.0)
    story.silent("problem")


def test_a_streaming_standby_that_receives_no_wal_reports_it() -> None:
    story = Story()
    stuck, healthy = story["n2"].agent, story["n3"].agent
    assert stuck is not None and healthy is not None
    seen = stuck.state.postgres
    story.observes("n2", streaming=True, position=seen.position, replay_lsn=seen.replay_lsn)
    took = story.until("it is reported", lambda: bool(record_of(stuck.state).problems), 65.0)
    assert took > 55.0
    assert [p.kind for p in record_of(stuck.state).problems] == [STANDBY_STUCK]
    assert not record_of(healthy.state).problems
    story.observes("n2")
    story.until("it is over", lambda: not record_of(stuck.state).problems, 3.0)


def test_a_standby_whose_replay_stands_still_is_stuck_unless_it_is_delayed() -> None:
    """PostgreSQL reconnects only after replaying the WAL that it has, and logs nothing about it."""
    story = Story()
    delayed, blocked = story["n2"].agent, story["n3"].agent
    assert delayed is not None and blocked is not None
    end = delayed.state.postgres.position
    story.observes("n2", streaming=False, position=end, replay_lsn=1, replay_delayed=True)
    story.observes("n3", streaming=False, position=end, replay_lsn=1)
    story.until("it is reported", lambda: bool(record_of(blocked.state).problems), 65.0)
    story.run(2.0)
    assert [p.kind for p in record_of(blocked.state).problems] == [STANDBY_STUCK]
    assert not record_of(delayed.state).problems


def test_a_standby_that_cannot_log_in_is_neither_restarted_nor_cloned() -> None:
    story = Story(clients=False)
    agent = story["n2"].agent
    assert agent is not None
    server, incarnation = story["n2"].server, agent.state.me
    story.observes("n2", streaming=False, upstream_error="no walsender is free")
    story.run(70.0)
    assert "no walsender is free" in agent.state.why
    assert story["n2"].server is server and agent.state.me == incarnation


def test_clones_that_do_not_help_back_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(when_to_clone, "RECLONING", Backoff(first=8.0, limit=100.0))
    story = Story(clients=False)
    agent, kind = story["n2"].agent, type(story["n2"].server)
    assert agent is not None
    look: Any = getattr(kind, "look")  # noqa: B009

    def never_streams(server: object, at: float) -> Postgres:
        seen = look(server, at)
        return replace(seen, streaming=False) if server is story["n2"].server else seen

    def next_clone() -> float:
        before = agent.state.me
        return story.until("it is cloned", lambda: agent.state.me != before, 60.0)

    monkeypatch.setattr(kind, "look", never_streams)
    next_clone()
    assert next_clone() > 16.0
    story.until("it says when", lambda: "next attempt" in agent.state.why, 15.0)
    monkeypatch.undo()
    story.until("it streams", lambda: agent.state.rejoining.stuck_clones == 0, 5.0)


def test_standbys_of_an_idle_primary_are_not_stuck() -> None:
    story = Story(clients=False)
    story.run(65.0)
    for node in story.cluster.nodes.values():
        assert node.agent is not None and not record_of(node.agent.state).problems


def test_a_primary_shows_why_its_barrier_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    def barrier(port: Port, names: str) -> Work:
        yield 0.01
        raise Unavailable("postgres", "out of transaction IDs")

    story = Story()
    agents = [agent for name in ("n2", "n3") if (agent := story[name].agent) is not None]

    def is_shown() -> bool:
        return any("out of transaction IDs" in agent.state.why for agent in agents)

    monkeypatch.setattr(Port, "barrier", barrier)
    story["n1"].kill_server()
    story.until("it is shown", is_shown, 3.0)
    monkeypatch.undo()
    story.well()
    assert not is_shown()
