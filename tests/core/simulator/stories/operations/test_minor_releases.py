"""Tests in the simulator who gets the primary's role, if the members' minor releases differ."""

import pytest

from pgregent.core.events import Restart, Switchover
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.minor_releases import needed_version
from pgregent.core.operations.restart import restart_refusal
from pgregent.core.operations.switchover import switchover_refusal
from pgregent.core.reasons import code_of
from pgregent.core.types.problem_kinds import POSTGRES_TOO_OLD
from tests.core.simulator.stories.failover.sites_helpers import configure, state_of
from tests.core.simulator.stories.operations.failback_helpers import stays
from tests.rigs.sim.story import Story

OLDER, OLD, NEW, NEWER = 150018, 150019, 150020, 150021
WAIT = 40.0


def story_with(*versions: int) -> Story:
    story = Story(len(versions), primary_start_timeout=WAIT)
    for number, version in enumerate(versions, 1):
        node = story[f"n{number}"]
        node.version = node.installed_version = version
    story.run(2.0)
    return story


def post(story: Story, name: str, event: Restart | Switchover) -> None:
    agent = story[name].agent
    assert agent is not None
    agent.post(event)


def refusal(story: Story, candidate: str = "") -> str:
    state = state_of(story, story.register.primary.name)
    asked = Switchover(term=story.register.term, candidate=candidate)
    return code_of(switchover_refusal(state, asked))


def is_reported(story: Story, name: str) -> bool:
    return any(p.kind == POSTGRES_TOO_OLD for p in record_of(state_of(story, name)).problems)


@pytest.mark.parametrize(
    ("version", "newest", "needed"),
    [
        *((OLD, NEW, NEW), (OLDER, NEWER, NEW), (140024, 140025, 140025), (180006, 180007, 180007)),
        *((OLDER, OLD, 0), (NEW, NEWER, 0), (NEW, OLD, 0), (0, NEW, 0), (OLD, 0, 0)),
        *((OLD, 170012, 0), (170010, NEW, 0)),
    ],
)
def test_only_a_change_of_the_format_makes_a_release_too_old(
    version: int, newest: int, needed: int
) -> None:
    assert needed_version(version, newest) == needed


@pytest.mark.parametrize(
    ("versions", "candidate", "code"),
    [
        ((NEW, OLD, OLD), "", POSTGRES_TOO_OLD),
        ((NEW, OLD, NEW), "n2", POSTGRES_TOO_OLD),
        ((NEW, OLD, NEW), "", ""),
        ((NEWER, NEW, NEW), "n2", ""),
        ((OLD, OLDER, NEW), "n2", ""),
        ((NEW, 0, 0), "n2", ""),
    ],
)
def test_a_switchover_to_a_release_that_is_too_old_is_refused(
    versions: tuple[int, ...], candidate: str, code: str
) -> None:
    assert refusal(story_with(*versions), candidate) == code


def test_the_write_that_names_a_new_primary_records_its_release() -> None:
    story = story_with(OLD, NEW, OLD)
    post(story, "n1", Switchover(term=1, candidate="n2"))
    story.until("the handover", lambda: story.register.term == 2, 10.0)
    assert story.register.newest_server_version == NEW
    story.well()
    assert refusal(story, "n1") == POSTGRES_TOO_OLD
    assert [is_reported(story, name) for name in ("n1", "n2", "n3")] == [True, False, True]


def test_a_failback_waits_for_the_update_of_the_preferred_member() -> None:
    story = story_with(NEW, OLD, OLD)
    configure(story, failback_member="n2", failback_after=1.0)
    stays(story)
    story["n2"].installed_version = NEW
    post(story, "n2", Restart("updated"))
    story.primary_is("n2", 30.0)


@pytest.mark.parametrize("newer", ["n2", "n3"])
@pytest.mark.parametrize("how", ["leave", "kill", "kill_server"])
def test_the_newer_standby_takes_over(newer: str, how: str) -> None:
    story = story_with(NEW, *(NEW if name == newer else OLD for name in ("n2", "n3")))
    getattr(story["n1"], how)()
    story.primary_is(newer, 10.0)
    assert story.register.term == 2


def test_the_newer_standby_fetches_the_commits_that_only_the_older_has() -> None:
    story = story_with(NEW, OLD, NEW)
    story.block("sql", "n1", "n3")
    story.acknowledges("n1")
    story["n1"].kill_server()
    story.primary_is("n3", 10.0)


def test_an_older_standby_is_elected_at_once_if_no_other_is_left_and_the_fact_stays() -> None:
    story = story_with(NEW, OLD, OLD)
    story["n1"].kill()
    story.until("a failover", lambda: story.serves("n2") or story.serves("n3"), 2.0)
    story.run(2.0)
    for name in ("n2", "n3"):
        story[name].kill()
    for name in ("n1", "n2", "n3"):
        story[name].start_agent()
    story.well()
    assert story.register.newest_server_version == NEW
    assert is_reported(story, "n2")
    assert refusal(story, "n3" if story.serves("n2") else "n2") == POSTGRES_TOO_OLD


@pytest.mark.parametrize("standbys", [(OLD,), (OLD, OLD)])
def test_older_standbys_wait_for_a_primary_whose_agent_is_restarted(
    standbys: tuple[int, ...],
) -> None:
    story = story_with(NEW, *standbys)
    story["n1"].leave()
    stays(story, WAIT / 2)
    assert story["n1"].left
    assert code_of(state_of(story, "n2").why) == POSTGRES_TOO_OLD
    story["n1"].start_agent()
    story.primary_is("n1", 10.0)
    assert story.register.term == 1
    story.well()
    story["n1"].kill()
    story.until("a failover", lambda: story.register.term > 1, 5.0)


def test_older_standbys_take_over_from_a_stopped_primary_that_does_not_return() -> None:
    story = story_with(NEW, OLD, OLD)
    story["n1"].leave()
    stays(story, WAIT - 1.0)
    story.until("a failover", lambda: story.serves("n2") or story.serves("n3"), 10.0)


def test_an_updated_standby_ends_the_wait_for_a_stopped_primary() -> None:
    story = story_with(NEW, OLD, OLD)
    story["n1"].leave()
    stays(story, 5.0)
    story["n3"].installed_version = NEW
    post(story, "n3", Restart("updated"))
    story.primary_is("n3", 15.0)


def test_a_primary_that_is_too_old_itself_hands_over_when_it_stops() -> None:
    story = story_with(NEW, OLD, OLD)
    story["n1"].version = story["n1"].installed_version = OLD
    story.run(1.0)
    assert restart_refusal(state_of(story, "n1")) == ""
    story["n1"].leave()
    story.until("a new primary", lambda: story.serves("n2") or story.serves("n3"), 15.0)
    story.silent("election")


@pytest.mark.parametrize("name", ["n1", "n2"])
@pytest.mark.parametrize(("installed", "code"), [(OLD, POSTGRES_TOO_OLD), (NEW, "")])
def test_a_restart_on_downgraded_programs_is_refused(name: str, installed: int, code: str) -> None:
    story = story_with(NEWER, NEWER, NEWER)
    story[name].installed_version = installed
    story.run(1.0)
    assert code_of(restart_refusal(state_of(story, name))) == code


def test_a_restart_on_newer_programs_records_them_before_they_start() -> None:
    story = story_with(OLD, OLD, OLD)
    story["n1"].installed_version = NEW
    story.run(1.0)
    assert story.register.newest_server_version == OLD
    post(story, "n1", Restart("updated"))
    story.until("the start", lambda: story["n1"].version == NEW, 10.0)
    assert story.register.newest_server_version == NEW
