"""Tests the primary's lease in an asynchronous cluster that has members or guards of earlier
releases."""

import signal
import time
from pathlib import Path

import pytest

from pgregent.adapters.faults import frozen
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.faults import HeldSession
from tests.rigs.cluster.leases import short_lease_standbys
from tests.rigs.cluster.processes import alive, belonging_to, send
from tests.rigs.releases import source_of
from tests.rigs.waiting import until

pytestmark = [pytest.mark.timing, pytest.mark.needs("git")]

WITHOUT_SHORT_LEASE = "16854a1"
"""The first release cannot take part: it refuses asynchronous mode."""
LEASE = 5.0


def holders(cluster: ConfiguredCluster, primary: str) -> int | None:
    return short_lease_standbys(cluster.members[primary].api_url)


def wait_for_takeover_text(cluster: ConfiguredCluster, primary: str, text: str) -> None:
    def says_so() -> bool:
        return text in cluster.get(primary, "/pgregent/status")[1].get("if_dies", {}).get(
            primary, ""
        )

    until(f"{primary} reports {text!r}", says_so)


def test_older_guards_and_members_keep_the_full_lease(bin_dir: Path, tmp_path: Path) -> None:
    older = source_of(WITHOUT_SHORT_LEASE, tmp_path)
    full_lease = f"would take over, after {LEASE + 1.5:.1f} s"
    with ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": False}) as cluster:
        cluster.start("n1", release=older).wait_passing("/primary")
        cluster.start("n2")
        wait_for_takeover_text(cluster, "n1", f"would take over, after {LEASE:.0f} s")

        agent = cluster.get("n1", "/pgregent/status")[1]["processes"]["agent"]
        send([agent], signal.SIGUSR1)
        until("the older agent exits", lambda: not alive(agent))
        cluster.start("n1").wait_passing("/primary", "n1")
        cluster.patch("n1", "/config", {"primary_silence_timeout": 1.3})
        wait_for_takeover_text(cluster, "n1", full_lease)
        assert holders(cluster, "n1") == 0
        began = time.monotonic()
        cluster.kill("n1")
        cluster.wait_passing("/primary", "n2")
        assert time.monotonic() - began > LEASE

        cluster.start("n1", release=older).wait_passing("/replica", "n1")
        wait_for_takeover_text(cluster, "n2", full_lease)
        assert holders(cluster, "n2") == 0
        cluster.stop("n1")
        cluster.start("n1")
        until("the short lease", lambda: holders(cluster, "n2") == 1)
        for name in cluster.names:
            log = (cluster.base / name / "agent.log").read_text()
            assert "short lease" not in log and "suspend" not in log


def test_beside_a_release_that_fails_over_after_a_second(bin_dir: Path, tmp_path: Path) -> None:
    """The primary's release decides. An older standby begins an election early, but waits."""
    older = source_of("7fdf951", tmp_path)
    with ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": False}) as cluster:
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2", release=older)
        until("the short lease", lambda: holders(cluster, "n1") == 1)
        with HeldSession(cluster.superuser("n1")) as session:
            with frozen(sorted(belonging_to(cluster.base / "n1"))):
                until("an election", lambda: is_electing(cluster, "n2"))
                time.sleep(3.0)
            until("it is cancelled", lambda: not is_electing(cluster, "n2"))
            cluster.wait_passing("/primary", "n1")
            assert session.intact()

        cluster.wait_passing("/replica", "n2")
        cluster.stop("n1")
        cluster.wait_passing("/primary", "n2")
        cluster.start("n1")
        until("the short lease", lambda: holders(cluster, "n2") == 1)
        with HeldSession(cluster.superuser("n2")) as session:
            with frozen(sorted(belonging_to(cluster.base / "n2"))):
                cluster.wait_passing("/primary", "n1")
            cluster.wait_passing("/replica", "n2")
            assert not session.intact()


def is_electing(cluster: ConfiguredCluster, name: str) -> bool:
    return bool(cluster.get(name, "/pgregent/status")[1]["register"]["electing"])
