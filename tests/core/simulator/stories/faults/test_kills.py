"""Tests in the simulator when an agent kills its unresponsive primary, and that it says so."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.types.observation import PgState, Postgres
from tests.core.simulator.stories.failover.asynchronous_helpers import state_of
from tests.core.simulator.stories.faults.network_faults_helpers import cluster, modes, sizes
from tests.rigs.sim.fake_postgres import Server
from tests.rigs.sim.story import Story

IDLE_LIMIT = 60.0


def hang(story: Story) -> Server:
    server = story["n1"].server
    assert server is not None
    server.hung = True
    return server


def without_successor(mode: str, how: str) -> Story:
    story = cluster(1 if how == "alone" else 2, mode, clients=False)
    state = state_of(story, "n1")
    state.settings = replace(state.settings, primary_start_timeout=IDLE_LIMIT)
    if how == "standby lost":
        story["n2"].kill()
    elif how == "nofailover":
        standby = state_of(story, "n2")
        standby.settings = story["n2"].settings = replace(standby.settings, nofailover=True)
    story.run(8.0)
    return story


@sizes
@modes
def test_with_a_successor_it_is_killed_soon(members: int, mode: str) -> None:
    story = cluster(members, mode)
    server = hang(story)
    story.until("the kill", lambda: not server.alive, 8.0)
    story.well()
    assert story.register.term == 2
    story.expect("n1 killed")


def test_a_standby_that_cannot_be_elected_is_no_successor() -> None:
    story = cluster(3, "on")
    server = hang(story)
    story.run(2.0)
    story["n3"].kill()
    story.run(15.0)
    assert server.alive


@modes
@pytest.mark.parametrize("how", ["alone", "standby lost", "nofailover"])
def test_without_a_successor_it_may_recover(mode: str, how: str) -> None:
    story = without_successor(mode, how)
    server = hang(story)
    story.run(IDLE_LIMIT - 5.0)
    assert server.alive, "a primary without a successor was killed"
    server.hung = False
    story.primary_is("n1", within=5.0)
    story.silent("killed", "election")


def test_without_progress_it_is_restarted_in_the_end() -> None:
    story = without_successor("on", "alone")
    server = hang(story)
    story.until("the kill", lambda: not server.alive, IDLE_LIMIT + 5.0)
    story.primary_is("n1", within=10.0)
    story.expect("n1 killed", "n1 primary")


def test_while_it_writes_wal_it_is_left_alone() -> None:
    story = without_successor("on", "alone")
    node: Any = story["n1"]
    server, answered_at = node.server, node.clock()
    node.agent.port.look = lambda: Postgres(
        PgState.UNKNOWN, answered_at=answered_at, wrote_wal_at=node.clock()
    )
    story.run(IDLE_LIMIT + 10.0)
    assert server.alive


def test_a_shutdown_without_a_successor_is_not_cut_short() -> None:
    story = without_successor("on", "alone")
    server = story["n1"].server
    assert server is not None
    server.proc.frozen += 1
    story.run(6.0)
    story["n1"].leave()
    story.run(15.0)
    assert server.alive
    story.world.thaw(server.proc)
    story.until("the agent exits", lambda: story["n1"].agent is None, 10.0)
    story.silent("killed")


def test_the_kill_of_a_replaced_primary_is_an_event() -> None:
    story = cluster(3, "on")
    story.isolate("n1")
    story.until("a successor", lambda: story.register.term == 2, 5.0)
    story.heal()
    story.well()
    story.expect("n1 killed")
