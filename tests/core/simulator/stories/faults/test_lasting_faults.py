"""Tests in the simulator that another member takes over if a candidate has a lasting fault which
matters only once the primary is lost."""

from collections.abc import Generator
from dataclasses import replace

import pytest

from pgregent.core.errors import Unavailable
from tests.rigs.sim.fake_postgres import Server
from tests.rigs.sim.port import Port
from tests.rigs.sim.story import Story


def any_member_serves(story: Story, *names: str, within: float = 15.0) -> None:
    """One of these members serves in time, while the faults continue."""
    story.run(0.5)
    story.until(f"one of {', '.join(names)} serves", lambda: any(map(story.serves, names)), within)


def test_a_member_that_does_not_reach_the_dcs_is_passed_over() -> None:
    """n2 streams, and would be the first by its name; all three hosts live."""
    story = Story(clients=False)
    story.isolate("n2", "dcs")
    story.run(2.0)
    story["n1"].kill_server()
    any_member_serves(story, "n1", "n3", within=3.0)


def test_a_primary_that_loses_the_dcs_before_it_serves_steps_down() -> None:
    """The primary cannot drop its predecessor's sync sets, and so never serves."""
    story = Story()
    story["n1"].kill_server()
    story.until("n2 is elected", lambda: story.register.primary.name == "n2", 3.0)
    story.isolate("n2", "dcs")
    any_member_serves(story, "n1", "n3")


@pytest.mark.parametrize("progress", [1, 0])
def test_a_slow_promotion_is_waited_for_while_it_makes_progress(progress: int) -> None:
    story = Story(clients=False)
    server = story["n2"].server
    assert server is not None
    server.promotion_takes = (12.0, 12.0)
    story["n1"].kill()
    for _ in range(11):
        story.run(1.0)
        server.promotion_steps += progress
    assert ("has not come up as the primary" in story.transcript()) == (progress == 0)
    any_member_serves(story, "n2", "n3", within=30.0)


def test_a_member_that_cannot_be_promoted_is_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    """No byte is free on n2's disk for its configuration files."""
    promote = Port.promote

    def without_room(
        port: Port, term: int, names: str, standbys: tuple[str, ...]
    ) -> Generator[float, object, object]:
        if port.node.name == "n2":
            yield 0.01
            raise Unavailable("postgres", "No space left on device")
        return (yield from promote(port, term, names, standbys))

    monkeypatch.setattr(Port, "promote", without_room)
    story = Story()
    story["n1"].kill()
    any_member_serves(story, "n3")


def test_a_member_whose_server_dies_at_each_promotion_is_replaced(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    promote = Server._promote

    def die(server: Server) -> None:
        if server.node.name == "n2":
            server.die("could not create file: No space left on device")
        else:
            promote(server)

    monkeypatch.setattr(Server, "_promote", die)
    story = Story()
    story["n1"].kill()
    any_member_serves(story, "n3")


@pytest.mark.parametrize("nodes", [3, 5])
def test_a_member_without_an_agent_leaves_the_sync_set(nodes: int) -> None:
    """n2's PostgreSQL streams on, but no election can have its vote."""
    story = Story(nodes)
    story.cluster.pace = 5.0
    story["n2"].kill_agent()
    story.run(story["n1"].settings.standby_grace + 10.0)
    story["n1"].kill()
    any_member_serves(story, *(f"n{i}" for i in range(3, nodes + 1)))


def test_the_only_standby_stays_in_the_sync_set_without_its_agent() -> None:
    """Its flushed WAL counts, although no election can succeed before its agent is back."""
    story = Story(2)
    story["n2"].kill_agent()
    story.run(story["n1"].settings.standby_grace + 10.0)
    assert story.rule() == "ANY 1 (n2)"


def test_agents_connected_only_through_the_dcs_elect_a_primary() -> None:
    story = Story()
    story.block("peers", "n2", "n3")
    story.run(2.0)
    story["n1"].kill()
    any_member_serves(story, "n2", "n3", within=5.0)


@pytest.mark.parametrize("seed", range(1, 9))
def test_an_ineligible_standby_does_not_block_the_election(seed: int) -> None:
    """n2 is tagged nofailover, and ahead of n3 when n1's host is lost: n3 gets the rest from n2."""
    story = Story(seed=seed)
    story["n2"].settings = replace(story["n2"].settings, nofailover=True)
    story["n2"].kill_agent()
    story["n2"].start_agent()
    story.well()
    story.cluster.pace = 0.01
    story.run(0.5)
    story.block("sql", "n1", "n3")
    story.acknowledges("n1")
    story["n1"].kill()
    story.cluster.pace = 1.0
    any_member_serves(story, "n3", within=5.0)


@pytest.mark.parametrize(("nodes", "count"), [(3, 1), (3, 2), (5, 2), (5, 4)])
def test_a_standby_that_is_cut_off_alone_causes_no_failover(nodes: int, count: int) -> None:
    """n2 reaches the DCS but no member. With `count` = all standbys, its vote alone would
    suffice."""
    story = Story(nodes, synchronous_node_count=count)
    story.isolate("n2", "peers", "sql")
    story.run(20.0)
    assert story.register.term == 1, story.transcript()


def test_a_standby_with_lower_parameters_than_its_primary_is_restarted() -> None:
    """Its replay has paused, so it could not be promoted if it were the last member."""
    story = Story()
    story["n3"].kill()
    server = story["n2"].server
    assert server is not None
    server.outgrown = True
    story.run(1.0)
    story.until("n2 replays", lambda: story["n2"].server not in (None, server), 10.0)
    story.run(3.0)
    story["n1"].kill_server()
    any_member_serves(story, "n2", "n1", within=10.0)
