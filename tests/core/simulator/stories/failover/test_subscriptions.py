"""Uses the simulator to test that the successor of a crashed primary with subscriptions gets all
its WAL, or reports that it has not."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.effects import Promote
from pgregent.core.errors import Unavailable
from pgregent.core.failover.subscriptions import missing_wal
from pgregent.core.heartbeats.announced_work import running_operation
from pgregent.core.timing import CATCH_UP_LIMIT, EARLY_VOTES_LAST, STEP_TIMEOUT
from pgregent.core.types.missing_wal import MissingWal
from pgregent.core.types.observation import PgState
from pgregent.core.types.operation_kinds import SWITCHOVER
from pgregent.core.types.register import Term
from tests.core.simulator.stories.operations.switchover_helpers import ask
from tests.rigs.sim.fake_wal import extends
from tests.rigs.sim.port import Port
from tests.rigs.sim.story import Story
from tests.rigs.sim.world import Work


def subscriber(nodes: int = 3, seed: int = 1) -> Story:
    story = Story(nodes, seed=seed)
    story.cluster.subscribes = True
    story.run(1.0)
    return story


def leave_wal_unsent(story: Story) -> None:
    for name in story.cluster.nodes.keys() - {"n1"}:
        story.block("sql", "n1", name)
    for _ in range(5):
        story.cluster.write("n1", lambda: None)
    story.run(0.2)
    assert story["n1"].disk.end > story["n2"].disk.end


def promotion(story: Story, within: float) -> tuple[str, Promote]:
    """Wait until a standby is being promoted, and return its name and that effect."""

    def find() -> list[tuple[str, Promote]]:
        agents = ((name, node.agent) for name, node in story.cluster.nodes.items() if node.agent)
        effects = ((name, agent.state.running_effect) for name, agent in agents)
        return [(name, effect) for name, effect in effects if isinstance(effect, Promote)]

    story.until("a promotion", lambda: bool(find()), within)
    return find()[0]


def reports_gap(effect: Promote) -> bool:
    """Whether even a subscription whose commits wait for a standby is reported."""
    return effect.missing_wal is MissingWal.ANY


@pytest.mark.parametrize("seed", range(1, 7))
@pytest.mark.parametrize("nodes", [2, 3, 4])
def test_the_successor_has_all_wal_of_a_crashed_subscriber(nodes: int, seed: int) -> None:
    story = subscriber(nodes, seed)
    leave_wal_unsent(story)
    story["n1"].kill_server()
    heir, effect = promotion(story, 2.0)
    assert extends(story["n1"].disk.log, story[heir].disk.log), "confirmed rows are missing"
    assert effect.missing_wal is MissingWal.NONE
    story.heal()
    story.well()


def test_without_a_subscription_no_wal_is_fetched() -> None:
    story = Story()
    leave_wal_unsent(story)
    story["n1"].kill_server()
    heir, effect = promotion(story, 0.5)
    assert story[heir].disk.end < story["n1"].disk.end
    assert effect.missing_wal is MissingWal.UNAWAITED


def test_a_lost_host_is_not_awaited_and_takes_only_unawaited_commits_along() -> None:
    story = subscriber()
    leave_wal_unsent(story)
    story["n1"].kill(silently=True)
    assert promotion(story, 1.5)[1].missing_wal is MissingWal.UNAWAITED


def test_a_successor_that_has_not_heard_of_the_crash_still_misses_wal() -> None:
    story = subscriber(nodes=2)
    leave_wal_unsent(story)
    story["n2"].kill_agent()
    story["n1"].kill(silently=True)
    story["n2"].start_agent()
    assert promotion(story, 30.0)[1].missing_wal is MissingWal.UNAWAITED


def test_an_asynchronous_cluster_can_miss_any_commit_of_a_lost_host() -> None:
    story = Story(synchronous=False)
    story["n1"].kill(silently=True)
    assert reports_gap(promotion(story, 60.0)[1])


def test_the_first_primarys_wal_does_not_make_up_for_that_of_a_lost_successor() -> None:
    story = Story(clients=False)
    agent: Any = story["n3"].agent
    lost = Term(term=2, primary=story.register.sync_set.members[0], parent=1, start=9)
    own = Term(term=3, primary=agent.state.me, parent=1, start=9, has_all_wal=True)
    register = replace(story.register, term=3, terms=(*story.register.terms, lost, own))
    assert missing_wal(agent.state, register) is MissingWal.UNAWAITED


def test_a_switchover_is_not_reported() -> None:
    story = subscriber()
    assert not ask(story, "n1", "n2")
    assert promotion(story, 20.0)[1].missing_wal is MissingWal.NONE


def test_a_switchover_is_known_by_its_field_and_by_the_words_of_release_0_7() -> None:
    story = subscriber()
    assert not ask(story, "n1", "n2")
    heir, _ = promotion(story, 20.0)
    agent: Any = story[heir].agent
    *earlier, own = agent.state.register.terms
    assert own.why.startswith("switchover from n1 "), "0.7 reads this"
    for term, is_switchover in (
        (replace(own, why="reworded"), True),
        (replace(own, stored_switchover_from=""), True),
        (replace(own, stored_switchover_from="", by_vote=True), False),
    ):
        register = replace(agent.state.register, terms=(*earlier, term))
        agent.state.durable = replace(agent.state.durable, register=register)
        assert register.switchover_from == ("n1" if is_switchover else "")
        assert (missing_wal(agent.state, register) is MissingWal.NONE) == is_switchover
        assert (running_operation(agent.state) == SWITCHOVER) == is_switchover


def test_a_host_that_is_lost_after_the_crash_is_reported() -> None:
    story = subscriber()
    leave_wal_unsent(story)
    story["n1"].kill_server()
    standby: Any = story["n2"].agent
    other: Any = story["n3"].agent
    peers = (standby.state.peer("n1"), other.state.peer("n1"))
    story.until("the offer arrives", lambda: all(peer.record.offers_wal for peer in peers), 0.5)
    story["n1"].kill(silently=True)
    assert reports_gap(promotion(story, 3.0)[1])
    story.heal()
    story["n1"].start_agent()
    story.well()


def test_unreadable_wal_delays_the_failover_for_a_limited_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def fail(port: Port, round_: int) -> Work:
        yield 0.01
        raise Unavailable("postgres", "could not read the WAL")

    story = subscriber()
    monkeypatch.setattr(Port, "read_wal_end", fail)
    leave_wal_unsent(story)
    story["n1"].kill_server()
    heir, effect = promotion(story, EARLY_VOTES_LAST + STEP_TIMEOUT + 1.0)
    assert reports_gap(effect) == (not extends(story["n1"].disk.log, story[heir].disk.log))


def test_a_vote_that_misses_the_winner_causes_no_report() -> None:
    """n2 has all WAL, and is elected by n3 without having heard n1's vote."""
    story = Story(clients=False)
    story.cluster.subscribes = True
    story.run(1.0)
    story["n1"].server.die("killed")
    standby: Any = story["n2"].agent
    peer = standby.state.peer("n1")
    story.until("the offer arrives", lambda: peer.record.offers_wal, 1.0)
    story.block("peers", "n1", "n2")
    heir, effect = promotion(story, 1.0)
    assert (heir, peer.record.vote, effect.missing_wal) == ("n2", None, MissingWal.NONE)


def test_a_slow_fetch_is_not_cut_off(monkeypatch: pytest.MonkeyPatch) -> None:
    """An agent sends no WAL files while its server runs."""
    complete_wal = Port.complete_wal

    def slow_fetch(port: Port, round_: int, names: str, source: str, until: int) -> Work:
        yield 2 * STEP_TIMEOUT
        return (yield from complete_wal(port, round_, names, source, until))

    story = subscriber(nodes=2)
    monkeypatch.setattr(Port, "complete_wal", slow_fetch)
    leave_wal_unsent(story)
    story["n1"].server.die("killed")
    heir, effect = promotion(story, CATCH_UP_LIMIT)
    assert (heir, effect.missing_wal, story["n1"].server) == ("n2", MissingWal.NONE, None)


def test_the_wal_is_also_fetched_from_a_standby_that_has_as_much() -> None:
    story = subscriber()
    assert not ask(story, "n1", "n3")
    story.primary_is("n3", 20.0)
    story.well()
    agent: Any = story["n1"].agent
    tagged = replace(story["n1"].settings, nofailover=True, nosync=True)
    story["n1"].settings = agent.state.settings = tagged
    story.run(5.0)
    story.block("sql", "n3", "n2")
    story.cluster.write("n3", lambda: None)
    story.run(0.2)
    story["n3"].server.die("killed")
    heir, effect = promotion(story, 2.0)
    assert (heir, effect.missing_wal) == ("n2", MissingWal.NONE)


def test_a_restart_ends_the_offer_only_once_the_primary_serves() -> None:
    """n1 restarts, because n3 cannot vote. It is lost before a standby has its WAL."""
    story = subscriber()
    story["n3"].kill_agent()
    leave_wal_unsent(story)
    story["n1"].server.die("killed")
    standby: Any = story["n2"].agent
    peer = standby.state.peer("n1")
    story.until("the offer arrives", lambda: peer.record.offers_wal, 2.0)
    story.until("n1 runs again", lambda: peer.record.state is PgState.PRIMARY, 20.0)
    story["n1"].kill(silently=True)
    story["n3"].start_agent()
    heir, effect = promotion(story, 30.0)
    assert heir == "n2" and reports_gap(effect)


@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.parametrize("obstacle", ["slow", "unheard"])
def test_a_vote_from_disk_does_not_replace_that_of_a_standby(
    obstacle: str, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only n3 has the last commits, because the end of n1's WAL is damaged."""
    seal = Port.seal

    def slow_seal(port: Port, round_: int, names: str) -> Work:
        yield 0.7 * (port.node.name == "n3")
        return (yield from seal(port, round_, names))

    story = subscriber(seed=seed)
    if obstacle == "slow":
        monkeypatch.setattr(Port, "seal", slow_seal)
    else:
        story.block("peers", "n2", "n3")
        story.run(2.0)
    log = story["n1"].disk.log
    intact = len(log)
    story.block("sql", "n1", "n2")
    story.acknowledges("n1")
    story["n1"].server.die("killed")
    del log[intact:]
    heir, _ = promotion(story, 3.0)
    assert extends(story["n3"].disk.log, story[heir].disk.log), "a commit is missing"
