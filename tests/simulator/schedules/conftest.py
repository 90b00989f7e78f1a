"""The simulator's modules import each other as tests.rigs.sim, from the checkout's root."""

from collections.abc import Iterator

import pytest


@pytest.fixture(autouse=True)
def _no_snapshot_outlives_an_injected_bug() -> Iterator[None]:
    from tests.rigs.sim import snapshot

    yield
    snapshot.taken.cache_clear()
