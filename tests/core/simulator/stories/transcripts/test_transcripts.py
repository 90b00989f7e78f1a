"""Plays every .story file with several seeds, which change the order of concurrent events."""

from pathlib import Path

import pytest

from tests.core.simulator.stories.transcripts.transcript import Player, read

STORIES = sorted(Path(__file__).parent.glob("*.story"))


@pytest.mark.parametrize("seed", range(1, 6))
@pytest.mark.parametrize("story_file", STORIES, ids=lambda path: path.stem)
def test_story(story_file: Path, seed: int) -> None:
    played = Player(read(story_file), seed).play()
    assert not played.problem, f"{played.problem}\n{played.transcript[-6000:]}"


def test_a_story_that_is_not_true_fails() -> None:
    story = read(STORIES[0])
    story.lines = ["kill postgres of old", "  s1 rule it never says this"]
    assert "did not happen" in Player(story, 1).play().problem
