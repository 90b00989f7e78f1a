"""Tests the interval of the heartbeats, and failovers, in a real cluster with long timeouts that
has a member of the previous release."""

import time
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.adapters.faults import frozen
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.faults import HeldSession
from tests.rigs.releases import PREVIOUS, source_of
from tests.rigs.waiting import until

pytestmark = [pytest.mark.timing, pytest.mark.needs("git")]

TIMEOUT = 5.0


class PatientCluster(ConfiguredCluster):
    def write_file(self, name: str, **sections: Any) -> None:
        super().write_file(name, pgregent={"suspect_after": TIMEOUT, "lease": 10}, **sections)


def seconds_for_ten_heartbeats(cluster: ConfiguredCluster, name: str) -> float:
    def beat() -> int:
        members = cluster.get(name, "/pgregent/status")[1]["members"]
        return next(member["beat"] for member in members if member["name"] == name)

    began, first = time.monotonic(), beat()
    until("ten heartbeats", lambda: beat() >= first + 10, every=0.2)
    return time.monotonic() - began


def wait_ready(cluster: ConfiguredCluster) -> str:
    """Wait until the primary's failure would cause a failover, and return the primary."""
    until("two standbys", lambda: len(cluster.passes("/quorum")) == 2)
    primary = cluster.wait_passing("/primary")
    until("a failover is possible", lambda: cluster.can_fail_over(primary))
    return primary


def seconds_until_replaced(cluster: ConfiguredCluster, primary: str) -> float:
    began = time.monotonic()
    others = [name for name in cluster.names if name != primary]
    until("a new primary", lambda: any(cluster.get(n, "/primary")[0] == 200 for n in others))
    return time.monotonic() - began


def test_long_timeouts_hold_beside_the_previous_release(bin_dir: Path) -> None:
    older = source_of(PREVIOUS)
    with PatientCluster(bin_dir, ("n1", "n2", "n3"), {"synchronous_mode": "quorum"}) as cluster:
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2")
        until("a long interval", lambda: seconds_for_ten_heartbeats(cluster, "n1") >= 4)
        cluster.start("n3", release=older)
        assert wait_ready(cluster) == "n1"
        assert seconds_for_ten_heartbeats(cluster, "n1") < 2
        assert seconds_for_ten_heartbeats(cluster, "n2") < 2
        with HeldSession(cluster.superuser("n1")) as session:
            with frozen(sorted(cluster.all_processes_of("n1"))):
                time.sleep(TIMEOUT - 1.0)  # This is the fault's length.
            assert wait_ready(cluster) == "n1"
            assert session.intact()

        with frozen(sorted(cluster.all_processes_of("n1"))):
            after_freeze = seconds_until_replaced(cluster, "n1")
        assert after_freeze > TIMEOUT - 0.2

        primary = wait_ready(cluster)
        cluster.kill(primary)
        after_crash = seconds_until_replaced(cluster, primary)
        assert after_crash < TIMEOUT / 2
