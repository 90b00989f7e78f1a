"""Keeps `make test` quick by marking most stories as slow, and by reusing started clusters."""

from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

import pytest

from tests.rigs.sim.story import Story

_BASIC_FILES = ("test_transcripts", "test_failover", "test_switchover", "test_sync_sets")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """`make test` plays the first variant of each basic story, and `.ci/run` all the rest."""
    stories = (item for item in items if item.path.is_relative_to(Path(__file__).parent))
    for _, variants in groupby(stories, _story_of):
        for number, item in enumerate(variants):
            if number > 0 or item.path.stem not in _BASIC_FILES:
                item.add_marker(pytest.mark.slow)


def _story_of(item: pytest.Item) -> object:
    """A story is a function, or a file that test_transcripts.py plays."""
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    return parameters.get("story_file") or item.nodeid.partition("[")[0]


@pytest.fixture(autouse=True)
def _copy_starts(request: pytest.FixtureRequest) -> Iterator[None]:
    """Stories with the same arguments begin with copies of one cluster. A story that patches the
    core or the simulator may change how its cluster starts, so it starts its own."""
    Story.copies_start = "monkeypatch" not in request.fixturenames
    yield
    Story.copies_start = False
