"""Tests in the simulator when clients may reach a new primary before its test commit (the barrier)
is confirmed. They may if nothing that they can read there can be lost."""

from pgregent.core.routing.routes import route
from tests.rigs.sim.story import Story


def _routed_term(story: Story) -> int:
    """The term of the primary to which the gate sends clients; 0 if it holds them."""
    gate = story.cluster.gates["gate"]
    routes = route(gate.records.values(), story.now, 3.0, gate.newest)
    return routes.term if routes.primary else 0


def _quiet_story() -> Story:
    """All members have the same WAL, and the standbys cannot stream from each other."""
    story = Story(standby_grace=30.0)
    story.cluster.pace = 1000.0
    story.run(1.0)
    story.cluster.pace = 1.0
    story.block("sql", "n2", "n3")
    return story


def test_clients_get_in_while_the_standby_connects_and_their_commits_wait_for_it() -> None:
    story = _quiet_story()
    story["n1"].kill()
    story.until("the gate routes to n2", lambda: _routed_term(story) == 2, 1.0)
    story.never_acknowledges("n2", for_seconds=1.0)
    assert not story.serves("n2")
    story.heal()
    story.acknowledges("n2")


def test_clients_are_held_while_only_the_winner_has_the_last_commits() -> None:
    story = _quiet_story()
    story.block("sql", "n1", "n3")
    story.acknowledges("n1")
    story["n1"].kill()
    story.until("n2 is elected", lambda: story.register.term == 2, 1.0)
    story.run(2.0)
    assert _routed_term(story) == 0
    story.heal()
    story.until("the gate routes to n2", lambda: _routed_term(story) == 2, 2.0)


def test_clients_do_not_wait_for_the_write_that_drops_the_old_sync_sets() -> None:
    story = Story(2)
    story["n1"].kill()
    agent = story["n2"].agent
    story.until("n2 promotes", lambda: bool(agent and agent.state.durable.promoting), 1.0)
    story.dcs.away = True
    story.until("the gate routes to n2", lambda: _routed_term(story) == 2, 1.0)
    story.acknowledges("n2")
    assert len(story.register.sync_sets) == 2
