"""Tests that members with long timeouts send fewer heartbeats and fewer messages to their guards,
and that they still tolerate the same faults and notice crashes as soon."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.state import State
from pgregent.core.types.observation import Fault
from tests.rigs.sim.story import Story

LONG: dict[str, Any] = {"suspect_after": 5.0}
ASYNCHRONOUS: dict[str, Any] = {"synchronous": False, "silence_timeout": 5.0}
DEFAULT: dict[str, Any] = {"failover_timeout": 6.0, "silence_timeout": 6.0, "lease": 5.48}
PATIENT = pytest.mark.parametrize("settings", [LONG, ASYNCHRONOUS], ids=["sync", "async"])
NAMES = ("n1", "n2", "n3")


def state_of(story: Story, name: str) -> State:
    agent = story[name].agent
    assert agent is not None
    return agent.state


def paces(story: Story) -> set[int]:
    """Run for four seconds, and return how many heartbeats the members have sent each second."""
    before = {name: state_of(story, name).heartbeats.beat for name in NAMES}
    story.run(4.0)
    return {round((state_of(story, name).heartbeats.beat - before[name]) / 4) for name in NAMES}


def change_settings(story: Story, name: str, **changes: Any) -> None:
    story[name].settings = replace(story[name].settings, **changes)
    state_of(story, name).settings = story[name].settings


def run_until_heard(story: Story) -> None:
    """Run until n2 has just received a heartbeat of the primary."""
    primary = state_of(story, "n2").peer("n1")
    before = primary.heard_at
    story.until("n2 hears n1", lambda: primary.heard_at > before, 1.0)


@pytest.mark.parametrize(
    ("settings", "pace"),
    [
        ({}, 10),
        (LONG, 2),
        ({"suspect_after": 20.0, "lease": 25.0}, 2),
        (LONG | {"lease": 1.5}, 10),
        ({"silence_timeout": 20.7}, 10),
        (ASYNCHRONOUS | {"silence_timeout": 20.7}, 2),
        (ASYNCHRONOUS | {"silence_timeout": 1.3}, 10),
    ],
)
def test_the_interval_follows_the_timeout(settings: dict[str, Any], pace: int) -> None:
    assert paces(Story(clients=False, **settings)) == {pace}


def test_a_cluster_that_commits_all_the_time_sends_no_more_heartbeats() -> None:
    story = Story(**LONG)
    story.run(2.0)
    assert paces(story) == {2}


def test_the_standbys_follow_the_primarys_interval() -> None:
    story = Story(clients=False, **LONG)
    change_settings(story, "n1", suspect_after=0.5)
    story.run(0.7)
    assert paces(story) == {10}
    change_settings(story, "n1", **LONG)
    story.run(0.7)
    assert paces(story) == {2}
    story.silent("suspect")


@pytest.mark.parametrize("phase", [0.0, 0.1, 0.2, 0.3, 0.4])
def test_a_lost_standby_delays_commits_for_less_than_two_seconds(phase: float) -> None:
    story = Story(2, **DEFAULT)
    story.run(2.0)
    run_until_heard(story)
    story.run(phase)
    story["n2"].freeze()
    took = story.until("n1 does without n2", lambda: story.register.sync_set.k == 0, 1.9)
    assert took > 1.2


@PATIENT
def test_members_stay_settled_and_leave_the_dcs_alone(settings: dict[str, Any]) -> None:
    story = Story(2, clients=False, **settings)
    story.run(10.0)
    stored = dict(story.dcs.members)
    states = [state_of(story, name) for name in ("n1", "n2")]
    assert not story.cluster.run(10.0, lambda: not all(state.agent.settled for state in states))
    assert story.dcs.members == stored
    assert all(
        peer.probe_asked_at < state.now - 10 for state in states for peer in state.peers.values()
    )


@PATIENT
def test_new_wal_is_reported_at_once(settings: dict[str, Any]) -> None:
    story = Story(clients=False, **settings)
    primary = state_of(story, "n1")
    heard = state_of(story, "n2").peer("n1")
    for _ in range(5):
        story.acknowledges("n1")
        before = primary.postgres.position
        story.until("n1 sees its WAL", lambda at=before: primary.postgres.position != at, 1.0)
        story.run(0.17)
        assert heard.record is not None
        assert heard.record.position == primary.postgres.position


@PATIENT
def test_the_timeout_counts_from_when_the_next_heartbeat_was_due(settings: dict[str, Any]) -> None:
    """At the shortest interval, a fault begins at most 0.1 s after a heartbeat."""
    story = Story(clients=False, **settings)
    run_until_heard(story)
    story.run(0.38)
    story["n1"].freeze()
    took = story.until("n1 is replaced", lambda: story.register.term == 2, 5.5)
    assert took > 4.9
    story["n1"].thaw()
    story.well()


@PATIENT
@pytest.mark.parametrize("crash", ["kill", "kill_server"])
def test_a_crash_is_noticed_without_a_heartbeat(settings: dict[str, Any], crash: str) -> None:
    story = Story(clients=False, **settings)
    run_until_heard(story)
    getattr(story["n1"], crash)()
    story.until("n2 suspects n1", lambda: state_of(story, "n2").suspicion is not None, 0.1)
    if settings is LONG:
        story.until("another member serves", lambda: story.serves("n2") or story.serves("n3"), 0.5)


@pytest.mark.parametrize(("lease", "most"), [(1.0, 20), (5.0, 5)])
def test_the_guards_deadline_moves_in_steps_that_suit_the_lease(lease: float, most: int) -> None:
    story = Story(clients=False, lease=lease)
    node = story["n1"]
    assert node.guard is not None
    deadlines: set[float] = set()
    for _ in range(60):
        story.run(0.05)
        assert node.guard.deadline is not None
        assert node.guard.deadline - node.clock() > 0.8 * lease - 0.25
        deadlines.add(node.guard.deadline)
    assert len(deadlines) <= most


def test_a_primary_that_is_cut_off_gets_its_whole_lease() -> None:
    story = Story(clients=False)
    guard = story["n1"].guard
    assert guard is not None
    before = guard.deadline
    story.until("the deadline moves", lambda: guard.deadline != before, 1.5)
    story.run(0.7)
    story.isolate("n1")
    assert story.until("n1 is suspended", lambda: story.is_suspended("n1"), 5.1) > 4.8


def test_a_shorter_lease_reaches_the_guard_at_once() -> None:
    story = Story(clients=False)
    node = story["n1"]
    guard = node.guard
    assert guard is not None
    before = guard.deadline
    story.until("the deadline moves", lambda: guard.deadline != before, 1.5)
    change_settings(story, "n1", lease=4.5)
    story.run(0.15)
    assert guard.deadline is not None
    assert guard.deadline <= node.clock() + 4.5


def test_a_fault_of_the_primarys_server_shortens_the_interval() -> None:
    """The primary has to learn soon whether its standbys have the same fault."""
    story = Story(clients=False, **ASYNCHRONOUS)
    story.observes("n1", fault=Fault(text="no login works", seconds=1.0, of_disk=False))
    story.run(1.0)
    assert paces(story) == {10}


def test_a_short_lease_that_cannot_be_revoked_keeps_the_interval_short() -> None:
    story = Story(clients=False, **ASYNCHRONOUS | {"silence_timeout": 1.3})
    story.run(2.0)
    story.dcs.away = True
    for name in NAMES:
        change_settings(story, name, silence_timeout=20.7)
    assert paces(story) == {10}
