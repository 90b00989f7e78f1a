"""Stories with the same arguments begin with copies of one cluster."""

from collections.abc import Iterator

import pytest

from tests.stories.story import Story


@pytest.fixture(autouse=True)
def _copy_starts(request: pytest.FixtureRequest) -> Iterator[None]:
    """A story that patches the core or the simulator may change how its cluster starts."""
    Story.copies_start = "monkeypatch" not in request.fixturenames
    yield
    Story.copies_start = False
