"""A bug for the tests that need a failing schedule. The catalogue of bugs is in tests/mutants."""

import pytest

from pgregent.core.primary import serving
from pgregent.core.state import State
from pgregent.core.types.register import SyncSet

NO_BARRIER_SEED = 98
"""The seed at which the theme "crashes" last found `no_barrier`: a search begins there."""


def no_barrier(patch: pytest.MonkeyPatch) -> None:
    """The older sync sets are dropped as soon as the names are in force."""

    def commit_barrier(state: State, rule: SyncSet, term: int) -> None:
        state.server.confirmed = rule

    patch.setattr(serving, "commit_barrier", commit_barrier)
