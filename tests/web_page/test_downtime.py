"""Tests how write downtime is divided into phases, with the real core in the simulator."""

from collections import defaultdict
from collections.abc import Mapping
from typing import Any

import pytest

from pgregent.agent.downtime import PHASES, DowntimeTimer
from pgregent.core.effects import Announce, Effect
from pgregent.core.events import Switchover
from pgregent.core.state import State
from pgregent.core.step import step
from tests.rigs.sim import agent
from tests.rigs.sim.story import Story

Announcements = list[tuple[Announce, Mapping[str, int]]]


@pytest.fixture
def announcements(monkeypatch: pytest.MonkeyPatch) -> Announcements:
    """The announcements of new primaries, with the phases that their agents recorded."""
    found: Announcements = []
    outages: dict[int, DowntimeTimer] = defaultdict(DowntimeTimer)
    kept: list[State] = []

    def watched(state: State, *given: Any) -> list[Effect]:
        if id(state) not in outages:
            kept.append(state)  # So that no later one gets its id.
        outage = outages[id(state)]
        outage.observe(state)
        effects = step(state, *given)
        for effect in effects:
            if isinstance(effect, Announce):
                parts = outage.phases(effect.outage)
                if effect.event == "primary":
                    found.append((effect, parts))
        return effects

    monkeypatch.setattr(agent, "step", watched)
    return found


def test_a_failover_has_all_phases_and_a_switchover_no_election(
    announcements: Announcements,
) -> None:
    story = Story()
    story["n1"].kill_server()
    story.primary_is("n2", within=1.0)
    story.well()
    (created, nothing), (failover, parts) = announcements
    assert (created.member, nothing) == ("n1", {})
    assert failover.member == "n2"
    assert tuple(parts) == PHASES
    assert sum(parts.values()) == round(failover.outage * 1000) > 0
    old = story["n2"].agent
    assert old is not None
    old.post(Switchover(term=2, candidate="n3"))
    story.primary_is("n3", within=7.0)  # Its checkpoint takes up to 5 s.
    switchover, parts = announcements[-1]
    assert tuple(parts) == ("appointed", "promoted", "committed", "opened")
    assert sum(parts.values()) == round(switchover.outage * 1000)


def test_downtime_does_not_count_while_a_primary_serves_without_its_agent(
    announcements: Announcements,
) -> None:
    story = Story()
    story["n1"].kill_agent()
    story.until("another serves", lambda: story.serves("n2") or story.serves("n3"), 15.0)
    assert 0 < announcements[-1][0].outage < 2.0, story.transcript()
