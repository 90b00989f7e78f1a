"""Tests real applications that connect with `sslmode=verify-full`. They use their drivers' defaults
through a gate on their own host, and the manual's settings through the members' HAProxy."""

from itertools import product
from pathlib import Path

import pytest

from bench.drivers.results import GATE, HAPROXY, TEST_CLIENT
from bench.drivers.run import measure
from tests.rigs.applications.drivers import install
from tests.rigs.applications.running import DRIVERS
from tests.rigs.waiting import LIMIT_S


@pytest.mark.needs("drivers", "etcd", "haproxy", "namespaces", "openssl")
def test_no_driver_loses_a_row_or_is_left_hanging(bin_dir: Path, tmp_path: Path) -> None:
    install()
    unharmed = dict.fromkeys(product((GATE, HAPROXY), (TEST_CLIENT, *DRIVERS)), (0, 0))

    for case in measure(
        "pgregent", ("switchover", "crash", "both"), bin_dir, tmp_path, int(LIMIT_S)
    ):
        found = {(one.way, one.client): (one.lost, one.hanging) for one in case.effects}
        assert found == unharmed, case.fault
