"""Tests on a real idle cluster that a fault of all members causes no failover."""

from contextlib import ExitStack
from pathlib import Path

import psycopg
import pytest

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.waiting import until

NAMES = ("n1", "n2", "n3")


@pytest.mark.timing
def test_standbys_notice_in_time_that_all_logins_hang(bin_dir: Path) -> None:
    """This needs an idle machine, because agents excuse slow logins while the CPUs are busy."""
    dynamic = {"synchronous_mode": "quorum", "failover_timeout": 10}
    with ConfiguredCluster(bin_dir, NAMES, dynamic) as cluster, ExitStack() as stack:
        cluster.start().wait_healthy()
        primary = cluster.wait_passing("/primary")
        postmaster = cluster.postmaster(primary)
        sessions = [
            stack.enter_context(psycopg.connect(cluster.direct(name), autocommit=True))
            for name in sorted(NAMES, key=lambda name: name == primary)
        ]

        def delay_logins(seconds: int) -> None:
            for session in sessions:
                session.execute(f"ALTER SYSTEM SET pre_auth_delay = {seconds}")
                session.execute("SELECT pg_reload_conf()")

        def are_all_unfit() -> bool:
            members = cluster.status(primary)["members"]
            return all("member_unfit" in (p["kind"] for p in one["problems"]) for one in members)

        delay_logins(60)
        until("every member has given its server up", are_all_unfit, timeout=120)
        assert cluster.status(primary)["term"] == 1
        assert cluster.postmaster(primary) == postmaster
        delay_logins(0)
