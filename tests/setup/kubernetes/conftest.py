"""Starts a Kubernetes with one node for each file of tests. Those tests are left out if the kernel
cannot run one, and pytest's summary counts them."""

from collections.abc import Iterator

import pytest

from tests.rigs.suites.needs import NEEDS
from tests.setup.kubernetes.cluster import Cluster, running

_NODE = "kubernetes-node"


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config) -> None:
    if NEEDS[_NODE].problem():
        config.option.without = [*config.option.without, _NODE]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with running(node=True) as found:
        try:
            yield found
        finally:
            print(found.logs())  # pytest shows it after a failure.
