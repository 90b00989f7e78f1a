"""Tests that a copied simulated cluster behaves like the original, so that a story's outcome does
not depend on which stories ran before it."""

import pytest

from tests.rigs.sim import story as module
from tests.rigs.sim.story import Story


@pytest.mark.parametrize("synchronous", [True, False])
def test_a_copied_cluster_behaves_as_the_original(synchronous: bool) -> None:
    module._starts.clear()
    original, copy = Story(synchronous=synchronous), Story(synchronous=synchronous)
    assert module._starts, "the cluster could not be pickled, which makes all stories slower"
    for story in (original, copy):
        story["n1"].kill_server()
        story.well()
    assert copy.register.term == 2
    assert copy.world.trace == original.world.trace
