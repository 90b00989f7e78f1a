"""Tests a cluster with sites in which one member runs the last release that ignored sites."""

from pathlib import Path

import pytest

from tests.failover.test_sync_priority import CONFIRMS
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.releases import source_of
from tests.rigs.waiting import until

pytestmark = [pytest.mark.needs("git"), pytest.mark.postgresql(18)]

SETTING = ("--force", "--set", "synchronous_cross_site=prefer_remote")


def problems(cluster: ConfiguredCluster, name: str) -> set[str]:
    members = cluster.get(name, "/pgregent/status")[1]["members"]
    return {problem["kind"] for m in members if m["name"] == name for problem in m["problems"]}


def is_candidate(cluster: ConfiguredCluster, name: str) -> bool:
    """Whether the primary has heard that the member streams, and has seen its walsender."""
    members = cluster.get("n1", "/pgregent/status")[1]["members"]
    senders = cluster.get("n1", "/patroni")[1].get("replication", ())
    streams = any(s["application_name"] == name and s.get("state") == "streaming" for s in senders)
    return streams and any(m["name"] == name and m["state"] == "streaming" for m in members)


def test_an_older_member_never_weakens_the_guarantee_silently(
    bin_dir: Path, tmp_path: Path
) -> None:
    older = source_of("7fdf951", tmp_path)
    with ConfiguredCluster(bin_dir, ("n1", "n2", "n3"), {"synchronous_mode": "quorum"}) as cluster:
        cluster.sites = {"n1": "a", "n2": "a", "n3": "b"}
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2", release=older).start("n3")
        cluster.wait_sql("n1", f"{CONFIRMS} ORDER BY 1", [("n2",), ("n3",)])
        refused = cluster.cli("edit-config", *SETTING)
        assert refused.code == 2 and "n2" in refused.message

        cluster.stop("n2")
        cluster.start("n2").wait_sql("n1", f"{CONFIRMS} ORDER BY 1", [("n2",), ("n3",)])
        changed = cluster.cli("edit-config", *SETTING)
        assert changed.code == 0, changed.message
        cluster.wait_sql("n1", CONFIRMS, [("n3",)])

        cluster.stop("n2")
        cluster.start("n2", release=older)
        until("the warning", lambda: problems(cluster, "n1") == {"site_unknown"})
        cluster.sql("n1", "CREATE TABLE rows AS SELECT 1 AS i")
        until("n2 may take over", lambda: is_candidate(cluster, "n2"))
        switched = cluster.cli("switchover", "--candidate", "n2", "--force")
        assert switched.code == 0, switched.message
        assert cluster.sql("n2", "SELECT i FROM rows") == [(1,)]
        until("the alarm", lambda: "site_unprotected" in problems(cluster, "n3"))
        assert cluster.cli("switchover", "--site", "b", "--force").code == 2
