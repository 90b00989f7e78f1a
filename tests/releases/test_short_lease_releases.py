"""Tests the short lease between the previous release and the current one, in both directions."""

from pathlib import Path

import pytest

from pgregent.common.adapters.faults import frozen
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.leases import short_lease_standbys
from tests.rigs.cluster.processes import belonging_to
from tests.rigs.releases import PREVIOUS, source_of
from tests.rigs.waiting import until

pytestmark = [pytest.mark.timing, pytest.mark.needs("git")]


def test_each_release_promises_it_to_the_other(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": False}) as cluster:
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2", release=source_of(PREVIOUS))
        for primary, standby in (("n1", "n2"), ("n2", "n1")):
            url = cluster.members[primary].api_url
            until("the short lease", lambda url=url: short_lease_standbys(url) == 1)
            with frozen(sorted(belonging_to(cluster.base / primary))):
                cluster.wait_passing("/primary", standby)
            cluster.wait_passing("/replica", primary)
