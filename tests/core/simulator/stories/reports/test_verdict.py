"""Tests in the simulator what members report about the cluster's condition during an outage."""

from typing import Any

import pytest

from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.operations.accepted_loss import why_loss_cannot_be_accepted
from pgregent.core.reasons import code_of
from pgregent.member.health.verdict import Verdict, verdict
from tests.core.simulator.stories.failover.sites_helpers import configure, state_of
from tests.rigs.sim.story import Story
from tests.rigs.sim.truth import agents_to_stop


def verdict_of(story: Story, name: str) -> Verdict:
    state = state_of(story, name)
    return verdict(state, record_of(state))


def said(story: Story, name: str) -> tuple[str, ...]:
    """The condition, the reason's code, and the members that are needed."""
    found = verdict_of(story, name)
    return found.condition, code_of(found.reason or ""), *found.needed


def power_off(story: Story, *names: str) -> None:
    for name in names:
        story[name].kill(silently=True)
    story.run(8.0)


def test_the_primary_and_a_standby_are_lost() -> None:
    story = Story()
    lost_at = state_of(story, "n2").now
    power_off(story, "n1", "n3")
    assert said(story, "n2") == ("no_primary", "waiting_for_votes", "n1", "n3")
    assert verdict_of(story, "n2").since == pytest.approx(lost_at, abs=0.3)
    assert "`pgregent failover --candidate n2 --accept-loss`" in verdict_of(story, "n2").remedy
    story["n3"].start_agent()
    story.until("n2 knows a primary", lambda: said(story, "n2") == ("writable", ""), 15.0)


def test_the_remedy_names_a_member_that_prevents_an_accepted_loss() -> None:
    story = Story()
    story["n3"].disk.usable = False
    story["n3"].kill_server()
    power_off(story, "n1")
    assert code_of(why_loss_cannot_be_accepted(state_of(story, "n2"))) == "better_candidate"
    assert agents_to_stop(verdict_of(story, "n2")) == ["n3"]
    power_off(story, "n3")
    assert not why_loss_cannot_be_accepted(state_of(story, "n2"))


def test_a_primary_without_data_names_all_members_that_are_needed() -> None:
    story = Story()
    story["n1"].lose_data(state_too=False)
    power_off(story, "n2", "n3")
    assert said(story, "n1") == ("no_primary", "waiting_for_votes", "n1", "n2", "n3")


def test_a_new_agent_does_not_believe_an_old_record_in_the_dcs() -> None:
    story = Story()
    story.run(5.0)
    power_off(story, "n1", "n2", "n3")
    story["n2"].start_agent()
    story.run(2.0)
    assert (said(story, "n2")[0], verdict_of(story, "n2").since) == ("unknown", None)


@pytest.mark.parametrize(
    ("cut", "condition"), [(("peers", "sql", "dcs"), "unknown"), (("peers", "sql"), "writable")]
)
def test_a_standby_that_is_cut_off_reports_no_outage(cut: tuple[str, ...], condition: str) -> None:
    story = Story()
    story.isolate("n3", *cut)
    assert not story.cluster.run(20.0, lambda: said(story, "n3")[0] == "no_primary")
    assert said(story, "n3")[0] == condition


@pytest.mark.parametrize(
    ("settings", "code"), [({"paused": True}, "paused"), ({"nofailover": True}, "no_candidate")]
)
def test_a_setting_prevents_the_failover(settings: dict[str, Any], code: str) -> None:
    story = Story()
    configure(story, **settings)
    power_off(story, "n1")
    assert said(story, "n2") == ("no_primary", code)
    assert verdict_of(story, "n2").remedy


def test_the_dcs_prevents_the_failover() -> None:
    story = Story()
    story.dcs.away = True
    story["n1"].kill()
    story.run(8.0)
    assert said(story, "n2") == ("no_primary", "dcs_unavailable")


def test_every_member_knows_that_commits_are_blocked() -> None:
    story = Story(minimum_k=1)
    story.isolate("n1", "sql")
    story.never_acknowledges("n1", 5.0)
    for name in ("n1", "n2"):
        assert said(story, name) == ("commits_blocked", "waiting_for_standby")
        assert "n2, n3" in verdict_of(story, name).remedy
    story.heal()
    story.well()
    assert said(story, "n2") == ("writable", "")


@pytest.mark.parametrize("state_too", [True, False])
def test_a_primary_with_an_empty_data_directory_is_still_needed(state_too: bool) -> None:
    """Its disk may only be unmounted."""
    story = Story()
    story["n3"].kill(silently=True)
    story["n1"].lose_data(state_too)
    if state_too:
        story["n1"].start_agent()
    story.run(8.0)
    assert said(story, "n2") == ("no_primary", "waiting_for_votes", "n1", "n3")
    remedy = verdict_of(story, "n2").remedy
    assert remedy.index("mounted") < remedy.index("--accept-loss")


def test_a_primary_in_a_long_shutdown_is_not_called_writable() -> None:
    story = Story(2)
    story["n2"].freeze()
    story.run(5.0)
    story["n1"].tablespace_hangs_since = story.now
    story["n1"].leave()
    story.run(3.0)
    assert said(story, "n1")[0] == "no_primary"
