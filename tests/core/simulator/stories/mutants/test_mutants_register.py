"""Tests in the simulator that a member treats a register write whose reply was lost as pending,
until one of its later writes has been stored."""

import pytest

from pgregent.core.effects import WriteRegister
from pgregent.core.events import Switchover
from tests.rigs.sim.story import Story
from tests.rigs.sim.world import Work


def test_a_pending_switchover_write_is_overtaken_before_the_old_primary_restarts(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """n1's switchover write for n2 is delayed. n1 restarts in place and acknowledges commits with
    n3, and then the write arrives."""
    story = Story()
    under_way: list[WriteRegister] = []
    whole = story.dcs.cas

    def cas(member: str, write: WriteRegister) -> Work:
        if write.register.term == 2 and not under_way:
            under_way.append(write)
            yield 1.0
            return None
        return (yield from whole(member, write))

    monkeypatch.setattr(story.dcs, "cas", cas)
    agent = story["n1"].agent
    assert agent is not None
    agent.post(Switchover(term=1, candidate="n2"))
    story.until("n1 switches over", lambda: bool(under_way), 10.0)
    # With evidence of a crash, the standbys would write the register themselves.
    story["n1"].kill_agent(silently=True)
    story["n1"].start_agent()
    story.primary_is("n1", within=5.0)
    story.block("sql", "n1", "n2")
    story.acknowledges("n1")
    assert not story.dcs.apply(under_way[0]), "n2 is elected, and n1 and n3 continue without it"
    story.heal()
    story.well()
