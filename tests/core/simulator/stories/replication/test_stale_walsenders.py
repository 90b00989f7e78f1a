"""Tests in the simulator that the primary ends a walsender without a standby, and no other."""

import pytest

from pgregent.member.health.verdict import Condition
from tests.rigs.sim.story import Story
from tests.rigs.sim.why import ask_why


@pytest.mark.parametrize("seed", range(1, 5))
def test_commits_resume_soon_after_a_standby_returns_from_a_power_cut(seed: int) -> None:
    """Its old walsender would hold the slot for 10 s."""
    story = Story(2, seed=seed, minimum_k=1)
    story["n2"].kill(silently=True)
    story.run(0.5)
    story["n2"].start_agent()
    story.acknowledges("n1", within=5.0)
    story.well()


def test_the_walsender_of_a_standby_that_is_cut_off_stays() -> None:
    story = Story(2, minimum_k=1)
    server = story["n2"].server
    assert server is not None
    link = server.receiver
    story.block("sql", "n1", "n2")
    story.never_acknowledges("n1", for_seconds=6.0)
    story.heal()
    story.well()
    assert server.receiver is link


def test_an_old_report_ends_no_walsender() -> None:
    """The standby's last heartbeat says that it has no stream. Then it connects, and stalls."""
    story = Story(2, minimum_k=1, suspect_after=10.0)
    story["n2"].kill()
    story.block("sql", "n1", "n2")
    story["n2"].start_agent()
    story.run(3.0)
    server = story["n2"].server
    assert server is not None
    story.heal()
    story.isolate("n2", "peers", "dcs")  # A newer report would also arrive through the DCS.
    story.until("n2 connects", lambda: server.receiver is not None, 1.0)
    link = server.receiver
    story.block("sql", "n1", "n2")
    story.never_acknowledges("n1", for_seconds=5.0)
    story.heal()
    story.well()
    assert server.receiver is link


def test_a_repeated_observation_ends_no_walsender() -> None:
    """The standby's status queries are late, so its agent still sees it without a stream."""
    story = Story(2, minimum_k=1)
    server = story["n2"].server
    assert server is not None
    link = server.receiver
    story.observes("n2", streaming=False, queried_at=story["n2"].clock())
    story.block("sql", "n1", "n2")
    story.never_acknowledges("n1", for_seconds=6.0)
    assert server.receiver is link


def test_why_does_not_ask_to_bring_back_a_standby_that_runs() -> None:
    story = Story(2, minimum_k=1)
    story["n2"].kill()
    story.run(3.0)
    agent = story["n1"].agent
    assert agent is not None
    assert ask_why(agent).needed == ("n2",)
    story.block("sql", "n1", "n2")
    story["n2"].start_agent()
    story.run(3.0)
    said = ask_why(agent)
    assert (said.condition, said.needed) == (Condition.COMMITS_BLOCKED, ())
    assert "n2" in said.remedy


@pytest.mark.parametrize("is_strict", [True, False])
def test_why_names_all_that_a_primary_without_the_dcs_needs(is_strict: bool) -> None:
    story = Story(2, minimum_k=int(is_strict))
    story.isolate("n1", "dcs")
    story.run(3.0)
    story.block("sql", "n1", "n2")
    story["n2"].kill()
    story["n2"].start_agent()
    story.never_acknowledges("n1", for_seconds=8.0)
    agent = story["n1"].agent
    assert agent is not None
    remedy = ask_why(agent).remedy
    assert ("DCS" in remedy, "synchronous_mode_strict" in remedy) == (True, is_strict)
