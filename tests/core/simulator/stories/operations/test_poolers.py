"""Tests in the simulator that a primary stops for a planned change only once all connection poolers
are paused, or after it has reported why they are not."""

from collections.abc import Callable

import pytest

from pgregent.core.events import Event, Leave, PoolerHeard, Restart, Switchover
from pgregent.core.reasons import code_of
from pgregent.core.routing.pause_timer import PauseTimer
from pgregent.core.state import State
from pgregent.core.timing import LONG_WAIT, RECOVERY_LIMIT
from pgregent.core.types.record import PoolerReport
from tests.rigs.sim.cluster import Gate
from tests.rigs.sim.story import Story

SESSION = "process 4711"
CHECKPOINT = 5.0
"""The longest that a simulated checkpoint takes."""


class Watcher:
    """A pooler's watcher. It hears the heartbeats that an entry point hears."""

    def __init__(self, story: Story, name: str) -> None:
        self.story, self.name, self.timer = story, name, PauseTimer()
        self.alive, self.blocked, self.paused, self.pauses = True, False, 0, 0
        self.gate: Gate = next(iter(story.cluster.gates.values()))
        self._step()

    def _step(self) -> None:
        gate, world = self.gate, self.story.world
        assert gate.newest is not None
        primary = gate.records[gate.newest.primary.name]
        serves = primary.record.serving and world.now - primary.at < 1.0
        before, self.paused = self.paused, self.timer.update(primary, world.now, serves=serves)
        self.pauses += bool(self.paused and not before)
        drained, obstacle = (0, SESSION) if self.blocked else (self.paused, "")
        report = PoolerReport(
            name=self.name, drained=drained, obstacle=obstacle, process=str(id(self))
        )
        for node in self.story.cluster.nodes.values():
            if self.alive and node.agent is not None:
                node.agent.post(PoolerHeard(report))
        world.call(0.05, None, self._step)


def with_poolers() -> tuple[Story, Watcher, Watcher]:
    story = Story()
    watchers = Watcher(story, "p1"), Watcher(story, "p2")
    story.run(0.5)
    return story, *watchers


def state_of(story: Story, name: str = "n1") -> State:
    agent = story[name].agent
    assert agent is not None
    return agent.state


def ask(story: Story, event: Event) -> None:
    agent = story["n1"].agent
    assert agent is not None
    agent.post(event)


def stops(story: Story) -> Callable[[], bool]:
    return lambda: not story.serves("n1")


def any_serves(story: Story) -> bool:
    return any(map(story.serves, story.cluster.nodes))


@pytest.mark.parametrize(
    "event", [Switchover(term=1), Restart(), Leave(False)], ids=lambda e: type(e).__name__
)
def test_all_poolers_are_paused_until_a_primary_serves(event: Event) -> None:
    story, first, second = with_poolers()
    second.blocked = True
    ask(story, event)
    story.until("a second attempt", lambda: first.pauses == 2 or not story.serves("n1"), 8.0)
    assert story.serves("n1"), "stopped before all poolers were drained"
    second.blocked = False
    story.until("n1 stops", stops(story), 1.0)
    story.until("resumed", lambda: not (first.paused and second.paused), 8.0)
    assert any_serves(story), "resumed before a primary serves"
    story.silent("refused", "election")


@pytest.mark.parametrize("event", [Switchover(term=1), Restart()], ids=lambda e: type(e).__name__)
def test_a_long_transaction_cancels_the_change(event: Event) -> None:
    story, first, second = with_poolers()
    second.blocked, starts = True, story["n1"].starts
    ask(story, event)
    story.run(CHECKPOINT + 12.0)
    last = state_of(story).operations.last
    failure = last.switchover_failure or last.restart_failure
    assert code_of(failure) == "pooler_busy" and "p2" in failure and SESSION in failure
    assert (first.pauses, first.paused, story["n1"].starts) == (3, 0, starts)
    story.acknowledges("n1")


@pytest.mark.parametrize(
    "event",
    [Switchover(term=1, ends_sessions=True), Restart(ends_sessions=True), Leave(False)],
    ids=lambda e: type(e).__name__,
)
def test_sessions_are_ended_on_request_and_at_a_shutdown(event: Event) -> None:
    story, first, second = with_poolers()
    second.blocked = True
    ask(story, event)
    story.until("n1 stops", stops(story), CHECKPOINT + 12.0)
    assert first.paused
    assert any("[pooler]" in line and SESSION in line for line in story.transcript().splitlines())


def test_a_dead_watcher_is_missed_even_by_a_new_agent_and_then_forgotten() -> None:
    story, first, second = with_poolers()
    second.alive = False
    story["n1"].kill_agent()
    story["n1"].start_agent()
    story.primary_is("n1", within=5.0)
    story.run(3.0)
    ask(story, Switchover(term=1))
    story.run(CHECKPOINT + 7.0)
    assert code_of(state_of(story).operations.last.switchover_failure) == "pooler_silent", (
        "p2 was not missed"
    )
    assert first.pauses == 0
    story.run(LONG_WAIT)
    ask(story, Switchover(term=1, candidate="n2"))
    story.primary_is("n2", within=CHECKPOINT + 5.0)


def test_a_watcher_resumes_if_no_primary_returns() -> None:
    story, first, _ = with_poolers()
    ask(story, Restart())
    story.until("n1 stops", stops(story), 5.0)
    for node in story.cluster.nodes.values():
        node.kill()
    story.run(RECOVERY_LIMIT - 1.0)
    assert first.paused
    story.run(2.0)
    assert not first.paused, "clients stay paused"


def test_stopping_a_standby_or_the_whole_cluster_pauses_nothing() -> None:
    story, first, _ = with_poolers()
    story["n2"].leave()
    story.run(3.0)
    story["n1"].leave(whole_cluster=True)
    story.run(3.0)
    assert first.pauses == 0


def test_an_idle_watcher_cannot_answer_for_a_busy_one_of_the_same_name() -> None:
    story = Story()
    Watcher(story, "p").blocked = True
    Watcher(story, "p")
    story.run(0.5)
    ask(story, Switchover(term=1))
    story.until("the refusal", lambda: state_of(story).operations.last.switchovers > 0, 15.0)
    assert code_of(state_of(story).operations.last.switchover_failure) == "pooler_busy"
