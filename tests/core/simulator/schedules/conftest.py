"""Keeps an injected bug and the other tests from sharing cached cluster snapshots."""

from collections.abc import Iterator

import pytest


@pytest.fixture(autouse=True)
def _no_snapshot_outlives_an_injected_bug(request: pytest.FixtureRequest) -> Iterator[None]:
    from tests.rigs.sim import snapshot

    may_inject = "monkeypatch" in request.fixturenames
    if may_inject:
        snapshot.taken.cache_clear()
    yield
    if may_inject:
        snapshot.taken.cache_clear()
