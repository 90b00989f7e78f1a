"""Tests in the simulator that a standby which lacks a database's locale, or has a similar fault,
takes over only if no other standby can."""

import pytest

from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.types import problem_kinds as kinds
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import LOCALE_MISSING, MEMBER_UNFIT
from tests.rigs.sim.story import Story


def story_without_locale(*names: str) -> Story:
    story = Story()
    for name in names:
        story.observes(name, problems=(Problem(kind=LOCALE_MISSING, text="no xx_XX"),))
    story.run(1.0)
    return story


def is_unfit(story: Story, name: str) -> bool:
    agent = story[name].agent
    assert agent is not None
    record = record_of(agent.state)
    assert record.eligible != any(problem.kind == MEMBER_UNFIT for problem in record.problems)
    return not record.eligible


@pytest.mark.parametrize(("lacking", "sound"), [("n2", "n3"), ("n3", "n2")])
def test_the_standby_with_the_locale_is_elected(lacking: str, sound: str) -> None:
    story = story_without_locale(lacking)
    assert is_unfit(story, lacking)
    story["n1"].kill_server()
    story.primary_is(sound, 1.0)
    story.well()


@pytest.mark.parametrize(
    "kind", [kinds.CHECKSUM_FAILURE, kinds.TABLESPACE_STALLED, kinds.STORAGE_INCOMPLETE]
)
def test_a_standby_with_sound_data_is_elected(kind: str) -> None:
    story = Story()
    story.observes("n2", problems=(Problem(kind=kind, text="a fault"),))
    story.run(1.0)
    assert is_unfit(story, "n2")
    story["n1"].kill_server()
    story.primary_is("n3", 1.0)


def test_if_all_standbys_lack_it_one_takes_over_without_delay() -> None:
    story = story_without_locale("n2", "n3")
    assert not is_unfit(story, "n2") and not is_unfit(story, "n3")
    story["n1"].kill_server()
    story.until("a failover", lambda: story.serves("n2") or story.serves("n3"), 1.0)
    story.well()


def test_it_takes_over_if_the_other_standby_cannot_win() -> None:
    story = story_without_locale("n2")
    story.block("sql", "n1", "n3")
    story.block("sql", "n2", "n3")
    story.acknowledges("n1")
    story["n1"].kill_server()
    story["n1"].kill_agent()
    story.until("n2 is elected", lambda: story.register.primary.name == "n2", 15.0)
