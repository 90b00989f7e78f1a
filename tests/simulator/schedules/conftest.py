"""Each test of the simulator begins without the snapshots of earlier ones."""

from collections.abc import Iterator

import pytest


@pytest.fixture(autouse=True)
def _no_snapshot_outlives_an_injected_bug() -> Iterator[None]:
    from tests.rigs.sim import snapshot

    yield
    snapshot.taken.cache_clear()
