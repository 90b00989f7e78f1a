"""Makes each test begin without the cached cluster snapshots of earlier tests, which an injected
bug may have affected."""

from collections.abc import Iterator

import pytest


@pytest.fixture(autouse=True)
def _no_snapshot_outlives_an_injected_bug() -> Iterator[None]:
    from tests.rigs.sim import snapshot

    yield
    snapshot.taken.cache_clear()
