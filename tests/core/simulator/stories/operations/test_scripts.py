"""Uses the simulator to test Patroni's scripts `pre_promote` and `before_stop`. A simulated script
consists of its duration and its exit code."""

from dataclasses import replace

import pytest

from pgregent.core.events import Leave, Restart, Switchover
from pgregent.core.state import State
from tests.rigs.sim.story import Story


def state_of(story: Story, name: str) -> State:
    agent = story[name].agent
    assert agent is not None
    return agent.state


def set_pre_promote(story: Story, name: str, *command: str) -> None:
    state = state_of(story, name)
    state.settings = replace(state.settings, pre_promote=command)


@pytest.mark.parametrize("synchronous", [True, False])
def test_all_members_wait_for_a_slow_pre_promote(synchronous: bool) -> None:
    story = Story(clients=False, pre_promote=("12", "0"), synchronous=synchronous)
    story["n1"].kill()
    story.run(11.0)
    winner = story.register.primary.name
    assert "pre_promote" in state_of(story, winner).why
    assert story[winner].disk.standby
    story.primary_is(winner, within=10.0)
    assert (story.register.term, story.register.round) == (2, 1)


@pytest.mark.parametrize("command", [("0.1", "1"), ("1000", "0")])
def test_a_failed_pre_promote_gives_way(command: tuple[str, str]) -> None:
    story = Story(clients=False, script_timeout=8.0)
    set_pre_promote(story, "n2", *command)
    story["n1"].kill()
    story.primary_is("n3", within=11.0)
    assert [term.primary.name for term in story.register.terms] == ["n1", "n2", "n3"]
    story.acknowledges("n3", within=5.0)


@pytest.mark.parametrize("nodes", [2, 3])
def test_a_pre_promote_that_fails_everywhere_is_retried_ever_later(nodes: int) -> None:
    story = Story(nodes, clients=False, pre_promote=("0.1", "1"))
    story["n1"].kill()
    story.run(25.0)
    assert story.transcript().count("pre_promote exits") == 3 * (nodes - 1)
    assert all(story[name].disk.standby for name in ("n2", "n3")[: nodes - 1])
    assert "pre_promote failed" in state_of(story, "n2").why
    set_pre_promote(story, "n2", "0.1", "0")
    story.primary_is("n2", within=15.0)


def test_pre_promote_is_killed_when_its_member_is_cut_off() -> None:
    story = Story(clients=False)
    set_pre_promote(story, "n2", "20", "0")
    story["n1"].kill_server()
    story.until("n2 runs it", lambda: state_of(story, "n2").scripts.current is not None, 5.0)
    story.isolate("n2", "peers", "sql", "dcs")
    story.run(6.0)
    assert state_of(story, "n2").scripts.current is None
    story.expect("n2 script", "n2 script")


@pytest.mark.parametrize(
    ("asked", "command"),
    [
        (Switchover(term=1, candidate="n2"), ("7", "1")),
        (Restart("asked"), ("1000", "0")),
        (Leave(cluster=False), ("7", "0")),
    ],
)
def test_a_primary_serves_until_before_stop_has_ended(
    asked: Switchover | Restart | Leave, command: tuple[str, str]
) -> None:
    story = Story(clients=False, before_stop=command, script_timeout=8.0)
    server, agent = story["n1"].server, story["n1"].agent
    assert server is not None
    assert agent is not None
    agent.post(asked)
    story.until("it runs", lambda: agent.state.why.code == "script", 12.0)
    story.run(6.0)
    assert story.serves("n1")
    story.acknowledges("n1")
    story.until("PostgreSQL stops", lambda: not server.alive, 5.0)
    story.until("a member serves", lambda: any(map(story.serves, story.cluster.nodes)), 5.0)
    assert story.register.round == 0
    assert story.transcript().count("[script] running") == 1


def test_before_stop_does_not_delay_the_fencing_of_a_primary() -> None:
    story = Story(before_stop=("1000", "0"))
    server, agent = story["n1"].server, story["n1"].agent
    assert server is not None
    assert agent is not None
    agent.post(Leave(cluster=False))
    story.until("it runs", lambda: agent.state.why.code == "script", 12.0)
    story.isolate("n1", "peers", "sql")
    story.until("another serves", lambda: story.serves("n2") or story.serves("n3"), 5.0)
    story.until("the old primary is stopped", lambda: not server.alive, 5.0)
