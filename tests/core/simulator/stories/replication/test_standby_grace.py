"""Tests in the simulator that a long `standby_grace` does not lengthen an outage."""

import pytest

from pgregent.core.events import StartUpgrade
from tests.rigs.sim.story import Story

LONG = 600.0


@pytest.mark.parametrize("grace", [5.0, LONG])
def test_a_new_primary_gives_up_a_standby_that_cannot_connect(grace: float) -> None:
    """Until then it acknowledges nothing alone, because the standby may only be slow."""
    story = Story(standby_grace=grace)
    story.block("sql", "n2", "n3")
    story["n1"].kill()
    story.until("a member is elected", lambda: story.register.term == 2, 3.0)
    acknowledged = story.checker.acked
    took = story.until("a commit succeeds", lambda: story.checker.acked > acknowledged, 8.0)
    assert took > 4.0


def test_a_strict_new_primary_lets_a_member_rejoin_while_its_standby_is_silent() -> None:
    """The old primary needs a rewind, which has to wait until the new one has opened."""
    story = Story(minimum_k=1, standby_grace=LONG)
    story.isolate("n1", "sql")
    story.never_acknowledges("n1", for_seconds=0.1)
    story.block("sql", "n2", "n3")
    story["n1"].kill()
    story.until("a member is elected", lambda: story.register.term == 2, 3.0)
    successor = story.register.primary.name
    story["n3" if successor == "n2" else "n2"].freeze()
    story.heal()
    story["n1"].start_agent()
    story.until("commits wait for n1", lambda: story.rule() == "ANY 1 (n1)", 15.0)
    story.acknowledges(successor)


def test_an_upgraded_primary_gives_up_a_standby_that_cannot_connect() -> None:
    story = Story(2, standby_grace=LONG)
    agent = story["n1"].agent
    assert agent is not None
    agent.post(StartUpgrade(seq=story.register.seq, bin_dir="/new/bin", major=18))
    story.until("the upgrade is committed", lambda: bool(story.register.committed_upgrade), 60.0)
    story.block("sql", "n1", "n2")
    story.primary_is("n1", within=15.0)
    story.acknowledges("n1")
