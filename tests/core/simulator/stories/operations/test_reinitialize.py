"""Tests in the simulator that the operator can reclone a standby without blocking commits."""

from dataclasses import replace
from itertools import count

import pytest

from pgregent.core.errors import Refused
from pgregent.core.events import Reinitialize, Restart, Tick
from pgregent.core.operations.reinitialize import reinitialize_refusal
from pgregent.core.operations.restart import restart_refusal
from pgregent.core.reasons import code_of
from pgregent.core.step import step
from pgregent.core.timing import STEP_TIMEOUT
from pgregent.core.types.observation import PgState, Postgres
from tests.core.simulator.stories.failover import accepted_loss_helpers as accepted_loss
from tests.rigs.sim.fake_link import Link
from tests.rigs.sim.fake_postgres import Server
from tests.rigs.sim.port import Port
from tests.rigs.sim.story import Story
from tests.rigs.sim.world import Work


def ask(story: Story, of: str) -> str:
    """Ask this member's agent; the refusal, or empty."""
    agent = story[of].agent
    assert agent is not None
    refusal = reinitialize_refusal(agent.state)
    agent.post(Reinitialize())
    return refusal


def test_the_standby_leaves_the_sync_set_and_is_then_cloned() -> None:
    story = Story()
    story.checker.ways.clear()
    before = story["n2"].store.incarnation
    assert ask(story, "n2") == ""
    story.until("n2 is not counted on", lambda: story.rule() == "ANY 1 (n3)", 5.0)
    server = story["n2"].server
    assert server is not None and server.answers, "the standby stopped before it left the sync set"
    story.until("n2 has a new copy", lambda: story["n2"].store.incarnation != before, 10.0)
    story.well()
    story.expect("n2 reinitialize", "n1 rule", "n2 rejoin", "n2 follow", "n1 rule")
    story.silent("suspect", "election", "refused")
    assert "clone" in story.checker.ways and "rewind" not in story.checker.ways


def test_a_standby_that_streams_during_its_clone_shows_the_clone() -> None:
    """`pgregent reinit --wait` prints each new state, and a clone can take hours."""
    story = Story()
    agent = story["n2"].agent
    assert agent is not None
    before = agent.state.why
    assert ask(story, "n2") == ""
    story.until("the copy begins", lambda: agent.state.rejoining.clone_in_progress is not None, 1.0)
    assert code_of(agent.state.why) == code_of(before) == "streaming"
    assert agent.state.why != before


def test_the_only_standby_is_reinitialized_in_strict_mode() -> None:
    """The standby stays in the sync set during the clone, so commits wait, as they must."""
    story = Story(nodes=2, minimum_k=1)
    before = story["n2"].store.incarnation
    assert ask(story, "n2") == ""
    story.until("n2 has a new copy", lambda: story["n2"].store.incarnation != before, 10.0)
    story.well()


def test_an_agent_crash_before_the_clone_cancels_the_request() -> None:
    story = Story()
    before = story["n2"].store.incarnation
    assert ask(story, "n2") == ""
    story.until("n2 stops", lambda: story["n2"].server is None, 8.0)
    story["n2"].kill_agent()
    story["n2"].start_agent()
    story.well()
    assert story["n2"].store.incarnation == before


def test_an_election_cancels_the_reinitialization() -> None:
    story = Story(nodes=2, minimum_k=1)
    before = story["n2"].store.incarnation
    story["n1"].kill()
    assert ask(story, "n2") == ""
    story.primary_is("n2", within=15.0)
    assert story["n2"].store.incarnation == before
    story["n1"].start_agent()
    story.well()


def test_a_standby_whose_wal_the_primary_has_removed_is_cloned(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """PostgreSQL reports the standby as streaming for a moment at each attempt."""
    story = Story()
    before = story["n2"].store.incarnation
    streams, look, looks = Server._streams, Server.look, count()

    def behind(server: Server) -> bool:
        return server.node is story["n2"] and server.node.store.incarnation == before

    def fails(server: Server, up: Server) -> type[Link] | None:
        return None if behind(server) else streams(server, up)

    def flickers(server: Server, answered_at: float) -> Postgres:
        seen = look(server, answered_at)
        return replace(seen, streaming=next(looks) % 5 == 0) if behind(server) else seen

    monkeypatch.setattr(Server, "_streams", fails)
    monkeypatch.setattr(Server, "look", flickers)
    story["n2"].kill_server()
    story.until("n2 has a new copy", lambda: story["n2"].store.incarnation != before, 120.0)
    story.well()


def test_a_standby_that_has_just_begun_to_stream_is_not_restarted() -> None:
    """It reconnects just before it would count as stuck. Only a server that is older than the term
    would be restarted."""
    story = Story(clients=False)
    story["n1"].kill_server()
    story.well()
    story.run(8.0)
    standby = story["n3" if story.register.primary.name == "n2" else "n2"]
    assert standby.agent is not None
    state, before = standby.agent.state, standby.server
    story.observes(standby.name, streaming=False)
    story.run(STEP_TIMEOUT - 1.0)
    story.observes(standby.name)
    story.until("one look finds it streaming", lambda: state.postgres.streaming, 0.5)
    state.server.stuck_since -= 2.0
    step(state, Tick(), standby.clock())
    assert state.running_effect is None
    story.run(3.0)
    assert standby.server is before


def test_refusals_change_nothing() -> None:
    story = Story()
    assert code_of(ask(story, "n1")) == "is_primary"
    assert ask(story, "n2") == ""
    story.until("it is under way", lambda: code_of(ask(story, "n2")) == "busy", 5.0)
    story.well()
    story.dcs.away = True
    story.run(3.0)
    assert code_of(ask(story, "n3")) == "still_needed"
    story.heal()
    story.well()
    assert story.register.term == 1


def test_a_standby_is_kept_while_its_primary_cannot_reach_the_dcs() -> None:
    """The primary cannot change the sync set: commits would block, and its lease would expire."""
    story = Story(nodes=2)
    story.isolate("n1", "dcs")
    story.run(5.0)
    story.acknowledges("n1")
    assert code_of(ask(story, "n2")) == "still_needed"
    story.run(12.0)
    story.acknowledges("n1")
    story.silent("rejoin")


def test_a_data_directory_that_cannot_be_read(monkeypatch: pytest.MonkeyPatch) -> None:
    """pg_controldata rejects the directory. A restart neither helps nor blocks the reclone."""
    look = Port.look

    def unreadable(self: Port) -> Postgres:
        return Postgres(PgState.STOPPED) if self.node.disk is broken else look(self)

    story = Story()
    story["n2"].kill()
    broken = story["n2"].disk
    monkeypatch.setattr(Port, "look", unreadable)
    story["n2"].start_agent()
    story.run(5.0)
    agent = story["n2"].agent
    assert agent is not None
    agent.post(Restart())
    story.run(5.0)
    assert story["n2"].server is None
    assert ask(story, "n2") == ""
    story.well()
    story.expect("n2 restart", "n2 reinitialize", "n2 rejoin", "n2 follow")


def test_another_clusters_directory_is_not_replaced() -> None:
    story = Story()
    story["n2"].kill()
    story["n2"].disk.system_id = "4711"
    story["n2"].start_agent()
    story.run(5.0)
    assert code_of(ask(story, "n2")) == "foreign_data"
    story.run(5.0)
    story.silent("rejoin")


def test_a_failed_clone_ends_the_reinitialization(monkeypatch: pytest.MonkeyPatch) -> None:
    """The clone may never fit on the disk. The member continues as before, and can be restarted."""

    def copy(self: Port, source: str, of: str, term: int) -> Work:
        yield 0.5
        raise Refused("no space left on device")

    story = Story()
    before = story["n2"].store.incarnation
    monkeypatch.setattr(Port, "prepare_clone", copy)
    assert ask(story, "n2") == ""
    story.run(2.0)
    story.expect("n2 reinitialize", "n2 failed", "n2 refused")
    agent = story["n2"].agent
    assert agent is not None and restart_refusal(agent.state) == ""
    assert "no space left" in agent.state.rejoining.clone_failure, "`pgregent reinit` shows it"
    story.well()
    assert story["n2"].store.incarnation == before


@pytest.mark.parametrize("agent_dies", [False, True])
def test_the_old_data_serves_if_the_primary_is_lost_at_the_swap(agent_dies: bool) -> None:
    story = Story(nodes=2, minimum_k=1)
    n2, before = story["n2"], story["n2"].store.incarnation
    assert ask(story, "n2") == ""
    story.until("the swap begins", lambda: n2.store.incarnation != before, 15.0)
    story["n1"].kill()
    if agent_dies:
        n2.kill_agent()
        n2.start_agent()
    story.run(accepted_loss.PATIENCE)
    assert accepted_loss.ask(story, "n2") == ""
    story.primary_is("n2", within=10.0)
    assert not story.checker.given_up
