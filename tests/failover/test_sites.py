"""Tests the commands of docs/sites.md on a real cluster of `pgregent up --sites`."""

import json
import urllib.request
from functools import partial
from pathlib import Path

import psycopg
import pytest

from pgregent.operations.drill.verdict import lost_or_repeated
from tests.failover.sites_helpers import done
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import run_cli
from tests.rigs.cluster.faults import kill_postgres
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.waiting import LIMIT_S, until

pytestmark = [pytest.mark.postgresql(18), pytest.mark.slow]

SITES = {"n1": "a", "n2": "a", "n3": "b", "n4": "c"}
CONFIRM = """SELECT split_part(application_name, '@', 1) FROM pg_stat_replication
WHERE sync_state <> 'async' ORDER BY 1"""
CLUSTER = partial(Cluster, nodes=len(SITES), arguments=("--sites", ",".join(SITES.values())))


def fetch(cluster: Cluster, name: str, path: str) -> str:
    with urllib.request.urlopen(cluster.members[name].api_url + path, timeout=LIMIT_S) as answer:
        return answer.read().decode()


def gauge(cluster: Cluster, name: str, metric: str) -> int:
    lines = fetch(cluster, name, "/metrics").splitlines()
    return next(int(line.split()[-1]) for line in lines if line.startswith(metric + "{"))


def protected_primary(cluster: Cluster) -> str:
    """Wait until PostgreSQL lets exactly the other site's standbys confirm commits."""
    primary = cluster.wait_healthy()
    remote = [(name,) for name, site in SITES.items() if site != SITES[primary]]
    cluster.wait_sql(primary, CONFIRM, remote)
    until("protection", lambda: not gauge(cluster, primary, "pgregent_site_unprotected"))
    return primary


def move_to(cluster: Cluster, site: str) -> str:
    if SITES[protected_primary(cluster)] != site:
        done(cluster, "switchover", "--site", site, "--force")
    return protected_primary(cluster)


def test_commands_show_the_sites(cluster: Cluster) -> None:
    protected_primary(cluster)
    assert {row["Member"]: row["Site"] for row in cluster.listed()} == SITES
    members = json.loads(fetch(cluster, "n2", "/cluster"))["members"]
    assert {member["name"]: member["site"] for member in members} == SITES
    losses = json.loads(done(cluster, "why", "-f", "json"))["sites"]
    assert sorted(losses) == ["a", "b", "c"]
    assert not any(one["loses_commits"] or one["stops_writes"] for one in losses.values())
    for arguments in (("--site", "d"), ("--site", "a", "--candidate", "n2")):
        assert cluster.cli("switchover", *arguments, "--force").code == 2


@pytest.mark.timing
def test_the_primary_stays_in_its_site_until_that_fails(cluster: Cluster) -> None:
    first = move_to(cluster, "a")
    with psycopg.connect(cluster.dsn, autocommit=True) as conn:
        conn.execute(CREATE.encode())
    with Writers(cluster.dsn) as writers:
        until("writes", lambda: writers.acknowledged_since(0.0) > 20)
        mark = cluster.events.mark()
        kill_postgres(cluster, first)
        second = cluster.events.wait_named("primary", mark).body["member"]
        assert second != first and SITES[second] == "a"
        protected_primary(cluster)
        done(cluster, "switchover", "--force")
        assert protected_primary(cluster) == first
    with psycopg.connect(cluster.dsn) as conn:
        keys = [key for (key,) in conn.execute(f"SELECT key FROM {TABLE}".encode())]
    assert not lost_or_repeated(writers.history, keys)

    done(cluster, "drill", "--fault", "site")
    assert SITES[protected_primary(cluster)] != "a"

    mark = cluster.events.mark()
    done(cluster, "reinit", "n2", "--force", "--wait")
    assert "from n1" in cluster.events.named("rejoin", mark, member="n2")[0].body["why"]

    done(cluster, "edit-config", "--force", "-s", "failback.site=a", "-s", "failback.after=1")
    cluster.events.wait_named("primary", mark)
    assert SITES[protected_primary(cluster)] == "a"
    done(cluster, "edit-config", "--force", "-s", "failback=null")


def test_a_misspelt_site_is_reported(cluster: Cluster) -> None:
    primary, file = move_to(cluster, "b"), cluster.dir / "nodes" / "n3" / "agent.yml"
    correct = file.read_text()
    file.write_text(correct.replace("site: b\n", "site: bb\n"))
    done(cluster, "reload", "n3", "--force")
    for metric in ("pgregent_site_unknown", "pgregent_site_unprotected"):
        until(metric, lambda: gauge(cluster, primary, metric))  # noqa: B023
    assert '"bb"' in done(cluster, "list")
    findings = json.loads(cluster.cli("doctor", "-f", "json").out)["findings"]
    assert {"site_unknown", "site_unprotected"} <= {finding["kind"] for finding in findings}
    refused = cluster.cli("edit-config", "--force", "-s", "synchronous_cross_site=remote_only")
    assert refused.code == 2 and "n3" in refused.message
    file.write_text(correct)
    done(cluster, "reload", "n3", "--force")
    assert protected_primary(cluster) == primary


@pytest.mark.parametrize("arguments", [("a,a",), ("a,,b",), ("a,b", "--nodes", "3"), ("A,a",)])
def test_up_refuses_sites_that_make_no_layout(arguments: tuple[str, ...], tmp_path: Path) -> None:
    assert run_cli("up", str(tmp_path / "c"), "--sites", *arguments).code == 2
    assert not (tmp_path / "c").exists()
