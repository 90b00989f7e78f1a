"""Tests in the simulator that planned work keeps the rows of unlogged tables, unless they are
disposable."""

from typing import Any

import pytest

from pgregent.core.events import KeepRole, Switchover
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.reasons import code_of
from pgregent.core.timing import LONG_WAIT
from pgregent.member.health.verdict import verdict
from tests.core.simulator.stories.failover.sites_helpers import next_primary, state_of
from tests.rigs.sim.story import Story

START_TIMEOUT = 40.0


def _with_rows(members: int = 3, **settings: Any) -> Story:
    story = Story(members, clients=False, primary_start_timeout=START_TIMEOUT, **settings)
    story["n1"].disk.has_unlogged_rows = True
    return story


def _post(story: Story, event: KeepRole | Switchover) -> None:
    agent = story["n1"].agent
    assert agent is not None
    agent.post(event)


def _assert_refused(story: Story) -> None:
    last = state_of(story, "n1").operations.last
    story.until("the switchover has ended", lambda: last.switchovers == 1, 10.0)
    assert code_of(last.switchover_failure) == "unlogged_tables"
    assert story.serves("n1") and story.register.term == 1


def _stop_to_return(story: Story) -> None:
    _post(story, KeepRole(story.register.term))
    story["n1"].leave()
    story.until("the agent has exited", lambda: story["n1"].agent is None, 10.0)


def test_a_switchover_is_refused_before_it_prepares_anything() -> None:
    story = _with_rows()
    checkpoints = state_of(story, "n1").process.checkpoints
    _post(story, Switchover(term=1))
    _assert_refused(story)
    assert state_of(story, "n1").process.checkpoints == checkpoints


def test_a_switchover_is_refused_if_the_tables_cannot_be_checked() -> None:
    story = Story(3, clients=False)
    server = story["n1"].server
    assert server is not None
    server.has_unlogged = None
    _post(story, Switchover(term=1))
    _assert_refused(story)


def test_rows_that_arrive_during_the_checkpoint_are_noticed() -> None:
    story = Story(3, clients=False)
    server = story["n1"].server
    assert server is not None
    server.checkpoint_ends = story.now + 3.0
    _post(story, Switchover(term=1))
    story.run(1.0)
    story["n1"].disk.has_unlogged_rows = True
    _assert_refused(story)


def test_the_flag_gives_up_the_rows_and_leaves_an_event() -> None:
    story = _with_rows()
    _post(story, Switchover(term=1, candidate="n2", empties_unlogged=True))
    story.primary_is("n2", within=5.0)
    story.expect("n2 unlogged")


def test_the_setting_gives_up_the_rows_without_an_event() -> None:
    story = _with_rows(disposable_unlogged_tables=True)
    _post(story, Switchover(term=1, candidate="n2"))
    story.primary_is("n2", within=5.0)
    story.silent("unlogged")


@pytest.mark.parametrize("end", ["leave", "kill"])
def test_a_stop_and_a_failover_go_ahead_and_leave_an_event(end: str) -> None:
    story = _with_rows()
    getattr(story["n1"], end)()
    next_primary(story, within=15.0)
    story.expect(f"{story.register.primary.name} unlogged")


@pytest.mark.parametrize("seed", range(1, 4))
@pytest.mark.parametrize("members", [2, 3])
@pytest.mark.parametrize("synchronous", [True, False])
@pytest.mark.parametrize("absence", [0.5, START_TIMEOUT - 5.0])
def test_a_primary_that_keeps_its_role_comes_back_with_its_rows(
    absence: float, synchronous: bool, members: int, seed: int
) -> None:
    story = _with_rows(members, synchronous=synchronous, seed=seed)
    _stop_to_return(story)
    story.run(absence)
    story["n1"].start_agent()
    story.well()
    story.silent("suspect", "election")
    assert story.register.term == 1 and story["n1"].disk.has_unlogged_rows

    story["n1"].kill()
    next_primary(story, within=30.0)


@pytest.mark.parametrize("synchronous", [True, False])
def test_a_primary_that_does_not_come_back_is_replaced(synchronous: bool) -> None:
    story = _with_rows(synchronous=synchronous)
    _stop_to_return(story)
    story.run(5.0)
    standby = state_of(story, "n2")
    assert "primary_start_timeout" in (verdict(standby, record_of(standby)).reason or "")
    next_primary(story, within=START_TIMEOUT + 30.0)


def test_a_much_later_stop_switches_over() -> None:
    story = _with_rows()
    _post(story, KeepRole(1))
    story.run(LONG_WAIT + 1.0)
    story["n1"].leave()
    next_primary(story, within=5.0)
