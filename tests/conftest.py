"""For every test: the plugins of tests/suites, and which files a parallel run begins first."""

import sys
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

pytest_plugins = [
    "tests.suites.selection",  # Before those that import it.
    "tests.suites.isolation",
    "tests.suites.journal",
    "tests.suites.postgresql",
    "tests.suites.programs",
    "tests.suites.time_limits",
]

HERE = Path(__file__).parent
LONGEST = (
    "cluster/test_short_lease.py",
    "cluster/test_patroni_keys.py",
    "cluster/test_zookeeper.py",
    "cluster/test_primary.py",
    "cluster/test_chaos.py",
    "cluster/test_production.py",
    "cluster/test_logical_slots.py",
    "cluster/test_cli.py",
    "cluster/test_services.py",
    "cluster/test_smoke.py",
    "cluster/test_releases.py",
    "cluster/test_standby_cluster.py",
    "cluster/test_drill.py",
    "patroni/test_adopt_five.py",
    "patroni/test_adopt.py",
    "patroni/test_overtaken.py",
    "conformance/test_dcs_etcd.py",
    "conformance/test_dcs_zookeeper.py",
    "conformance/test_peers.py",
    "sim/test_sim.py",
)
"""So that no process is left alone with one of them at the end."""


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    place = {HERE / name: number for number, name in enumerate(LONGEST)}
    items.sort(key=lambda item: place.get(item.path, len(LONGEST)))
