"""Uses the simulator to test a standby that does not accept connections. A transaction with more
than 64 subtransactions was open when it started, and PostgreSQL waits for WAL that shows the end of
that transaction."""

import pytest

from tests.rigs.sim.story import Story

LATER = 10**12


def closed(story: Story, name: str) -> None:
    """Make the WAL of `name` insufficient for accepting connections."""
    story[name].disk.needed_lsn = story[name].disk.end + 1


def checks_its_wal(story: Story) -> None:
    """The power of all hosts fails, and n1, which was the primary, is started as a standby."""
    story.run(6.0)
    for name in story.cluster.nodes:
        story[name].kill()
        closed(story, name)
    for name in story.cluster.nodes:
        story[name].start_agent()

    def looks() -> bool:
        server = story["n1"].server
        return server is not None and server.settled and story["n1"].disk.standby

    story.until("n1 checks its WAL", looks, 20.0)


@pytest.mark.parametrize("seed", range(1, 4))
def test_the_power_fails_again_while_the_primary_checks_its_wal(seed: int) -> None:
    story = Story(seed=seed)
    checks_its_wal(story)
    for name in story.cluster.nodes:
        story[name].kill()
    for name in story.cluster.nodes:
        story[name].start_agent()
    story.well(60.0)


@pytest.mark.parametrize("seed", range(1, 4))
def test_the_agent_exits_while_the_primary_checks_its_wal(seed: int) -> None:
    story = Story(seed=seed)
    checks_its_wal(story)
    story["n1"].kill_agent()
    story["n1"].start_agent()
    story.well(60.0)


def test_a_standby_was_down_at_a_failover() -> None:
    story = Story()
    story["n3"].kill()
    closed(story, "n3")
    story.run(story["n1"].settings.standby_grace + 3.0)
    story["n1"].kill()
    story.primary_is("n2", within=20.0)
    story["n3"].start_agent()
    story.until("n3 streams from n2", lambda: streams(story, "n3"), 30.0)


def streams(story: Story, name: str) -> bool:
    """Whether it receives WAL of this term's primary."""
    server = story[name].server
    link = server.receiver if server is not None else None
    return link is not None and link.timeline == story.register.term


@pytest.mark.parametrize("has_agent", [True, False])
def test_a_standby_was_starting_at_a_failover(has_agent: bool) -> None:
    """The standby waits for WAL from n1, which is gone."""
    story = Story()
    story["n3"].kill()
    story["n3"].disk.needed_lsn = LATER
    story["n3"].start_agent()
    story.until("n3 streams from n1", lambda: streams(story, "n3"), 30.0)
    story.run(story["n1"].settings.standby_grace + 3.0)
    if not has_agent:
        story["n3"].kill_agent()
    story["n1"].kill()
    story.primary_is("n2", within=20.0)
    if not has_agent:
        story["n3"].start_agent()
    closed(story, "n3")
    story.until("n3 streams from n2", lambda: streams(story, "n3"), 30.0)


def test_a_standby_that_died_in_an_election_follows_without_accepting_connections() -> None:
    """Its agent last knew of an election, in which its server might have taken WAL from a voter."""
    story = Story(5, synchronous_node_count=2)
    story["n1"].kill()

    def votes() -> bool:
        store = story["n5"].store
        return store.register is not None and (store.register.electing or store.sealed_seq > 0)

    story.until("n5 knows of the election", votes, 5.0)
    story["n5"].kill()
    story["n5"].disk.needed_lsn = story["n5"].disk.end + 1
    story.until("another serves", lambda: any(map(story.serves, ("n2", "n3", "n4"))), 5.0)
    story["n5"].start_agent()
    story["n1"].start_agent()
    story.well()
