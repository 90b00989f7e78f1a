"""Where the kernel cannot run a node, its tests are left out, and pytest's summary names them."""

import pytest

from tests.rigs.suites.needs import NEEDS

_NODE = "kubernetes-node"


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config) -> None:
    if NEEDS[_NODE].problem():
        config.option.without = [*config.option.without, _NODE]
