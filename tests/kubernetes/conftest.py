"""Leaves out the tests of a node if the kernel cannot run one. pytest's summary counts them."""

import pytest

from tests.rigs.suites.needs import NEEDS

_NODE = "kubernetes-node"


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config) -> None:
    if NEEDS[_NODE].problem():
        config.option.without = [*config.option.without, _NODE]
