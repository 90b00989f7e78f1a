"""Tests in the simulator which members get readers and take over, if their libraries differ."""

from dataclasses import replace

import pytest

from pgregent.core.events import Switchover
from pgregent.core.fitness.collations import collation_problems, note_collation_versions
from pgregent.core.routing.readers import takes_reads
from pgregent.core.state import State
from pgregent.core.types.observation import Collations, Mismatch
from tests.rigs.sim.story import Story

RECORDED = Collations(versions=("icu 1", "libc 1"), mismatches=())
UNCHECKED = Collations(versions=("icu 2", "libc 1"))
UNUSED = replace(UNCHECKED, mismatches=())
NEWER = replace(UNCHECKED, mismatches=(Mismatch(version="icu 2", text="en"),))
NEWEST = Collations(versions=("icu 3", "libc 1"), mismatches=(Mismatch(version="icu 3", text=""),))
NEWER_WITH_OTHER_LIBC = replace(NEWER, versions=("icu 2", "libc 2"))
NEWER_WITH_OTHER_RULES = replace(NEWER, versions=("icu 2", "icu 2.1", "libc 1"))


def story_with(*collations: Collations) -> Story:
    story = Story(len(collations))
    for number, one in enumerate(collations, 1):
        story.observes(f"n{number}", collations=one)
    story.run(2.0)
    return story


def state_of(story: Story, name: str) -> State:
    agent = story[name].agent
    assert agent is not None
    return agent.state


def readable(story: Story) -> list[str]:
    return [name for name in ("n2", "n3") if takes_reads(state_of(story, name))]


@pytest.mark.parametrize(
    ("collations", "expected"),
    [
        ((RECORDED, NEWER, RECORDED), ["n3"]),
        ((RECORDED, NEWER, NEWER), []),
        ((RECORDED, UNCHECKED, UNUSED), ["n3"]),
        ((NEWER, NEWER, NEWER), ["n2", "n3"]),
        ((UNCHECKED, UNCHECKED, UNCHECKED), ["n2", "n3"]),
        ((NEWER, NEWER, RECORDED), ["n2", "n3"]),
        ((NEWER, NEWEST, NEWER), ["n3"]),
        ((NEWER, NEWER_WITH_OTHER_LIBC, NEWER_WITH_OTHER_RULES), ["n2", "n3"]),
        ((Collations(), NEWER, RECORDED), ["n3"]),
        ((Collations(), NEWER, NEWER), ["n2", "n3"]),
    ],
)
def test_a_standby_that_differs_from_the_record_and_the_primary_gets_no_readers(
    collations: tuple[Collations, ...], expected: list[str]
) -> None:
    assert readable(story_with(*collations)) == expected


@pytest.mark.parametrize(
    ("collations", "sound"),
    [((RECORDED, NEWER, RECORDED), "n3"), ((RECORDED, RECORDED, NEWER), "n2")],
)
@pytest.mark.parametrize("is_planned", [False, True])
def test_the_sound_standby_takes_over(
    collations: tuple[Collations, ...], sound: str, is_planned: bool
) -> None:
    story = story_with(*collations)
    story.cluster.checkpoint_seconds = (0.2, 0.2)
    if is_planned:
        agent = story["n1"].agent
        assert agent is not None
        agent.post(Switchover(term=story.register.term))
    else:
        story["n1"].kill()
    story.primary_is(sound, 5.0)


def test_the_sound_standby_fetches_the_commits_that_only_the_other_has() -> None:
    story = story_with(RECORDED, NEWER, RECORDED)
    story.block("sql", "n1", "n3")
    story.acknowledges("n1")
    story["n1"].kill_server()
    story.primary_is("n3", 10.0)


def test_without_a_sound_standby_another_one_takes_over_without_delay() -> None:
    story = story_with(RECORDED, NEWER, NEWER)
    story["n1"].kill_server()
    story.until("a failover", lambda: story.serves("n2") or story.serves("n3"), 1.0)
    story.run(1.0)
    assert readable(story) == ["n2", "n3"]


def test_the_primarys_versions_outlast_its_agent_but_not_a_downgrade() -> None:
    state = state_of(story_with(RECORDED, NEWER), "n2")
    peer = state.peers["n1"]
    assert peer.record is not None
    for reported, has_problem in (((), True), (None, False)):
        peer.record = replace(peer.record, collation_versions=reported)
        note_collation_versions(state)
        assert bool(collation_problems(state)) == has_problem


def test_its_idle_sessions_are_ended_only_once_the_mismatch_is_known() -> None:
    story = story_with(RECORDED, UNCHECKED, RECORDED)
    server = story["n2"].server
    assert server is not None
    server.idle_readers = (story["n2"].wall(),)
    story.run(10.0)
    assert server.idle_readers
    story.observes("n2", collations=NEWER)
    story.until("the reader leaves", lambda: not server.idle_readers, 5.0)
