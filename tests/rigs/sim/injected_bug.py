"""Provides a bug for tests that need a failing schedule. The other bugs are in tests/mutants."""

import pytest

from pgregent.core.primary import serving
from pgregent.core.state import State
from pgregent.core.types.register import SyncSet

NO_BARRIER_SEED = 374
"""The theme "crashes" last found `no_barrier` with this seed, so a search begins here. Any
change of the core can move it, and only about one seed in 150 finds the bug."""


def no_barrier(patch: pytest.MonkeyPatch) -> None:
    """Make the primary drop its older sync sets as soon as it has applied the new one, without
    waiting for a test commit (the barrier)."""

    def commit_barrier(state: State, rule: SyncSet, term: int) -> None:
        state.server.confirmed = rule

    patch.setattr(serving, "commit_barrier", commit_barrier)
