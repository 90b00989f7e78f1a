"""Provides the fixtures of cluster tests, and adds the logs' last lines to a failure's report."""

from collections.abc import Generator, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from tests.rigs.cluster.nodes import Nodes
    from tests.rigs.cluster.plain import PlainCluster
    from tests.rigs.cluster.trial import Trials


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest, bin_dir: Path) -> Iterator[Nodes]:
    """The healthy cluster that the tests of a file share; after a failure, the next gets a new one.

    It is `pgregent up` with three nodes, unless the file has a `CLUSTER` that makes another one
    from `bin_dir`."""
    from tests.rigs.cluster.cluster import Cluster

    with getattr(request.module, "CLUSTER", Cluster)(bin_dir) as found:
        found.wait_healthy()
        yield found


@pytest.fixture(scope="module")
def trials(cluster: Nodes) -> Trials[Nodes]:
    """Runs faults under checked writes on the fixture `cluster`, and keeps the writes' history."""
    from tests.rigs.cluster.trial import Trials

    return Trials(cluster)


@pytest.fixture
def plain(bin_dir: Path) -> Iterator[PlainCluster]:
    """One plain server, without pgregent."""
    from tests.rigs.cluster.plain import PlainCluster

    with PlainCluster(bin_dir, nodes=1) as found:
        yield found


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    is_shown = item.config.getoption("tbstyle") != "no"
    if report.when == "call" and report.failed and is_shown:
        from tests.rigs.cluster.nodes import Nodes
        from tests.rigs.hosts.demo import Demo

        arguments: dict[str, object] = getattr(item, "funcargs", {})
        values = [v for a in arguments.values() for v in (a if type(a) is tuple else (a,))]
        for found in {id(c): c for c in (getattr(v, "cluster", v) for v in values)}.values():
            if isinstance(found, Nodes):
                report.sections.append(("logs of the cluster", found.tail()))
            elif isinstance(found, Demo):
                report.sections.append(("logs of the hosts", found.logs()))
    return report
