"""Tests on a real cluster that a subscriber with pglogical never loses rows silently."""

import json
import re
from collections.abc import Iterator
from contextlib import AbstractContextManager
from pathlib import Path

import psycopg
import pytest

from pgregent.common.adapters import faults
from pgregent.core.types.problem_kinds import SUBSCRIPTION_GAP, SUBSCRIPTION_UNPROTECTED
from pgregent.member.server.subscriptions import gaps
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.pglogical import COUNTS, PARAMETERS, Provider, running_provider
from tests.rigs.hosts.page import recipe
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("pglogical")]

STRICT = {"synchronous_mode": True, "synchronous_mode_strict": True}


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    """`a` is the primary."""
    dynamic = {**STRICT, "postgresql": {"parameters": PARAMETERS}}
    with ConfiguredCluster(bin_dir, ("a", "b", "c"), dynamic, {"c": {"nofailover": True}}) as made:
        made.start("a").wait_passing("/primary")
        made.start("b", "c").wait_healthy()
        yield made


@pytest.fixture
def provider(cluster: ConfiguredCluster) -> Iterator[Provider]:
    with running_provider(cluster.base, cluster.bin_dir) as made:
        made.add_subscriber(cluster.dsn)
        cluster.wait_sql("b", COUNTS, [(1, 1)])
        (warning,) = wait_findings(cluster, SUBSCRIPTION_UNPROTECTED)
        assert "moving" in warning
        until("a standby could take over", lambda: cluster.can_fail_over("a"))
        yield made


def findings(cluster: ConfiguredCluster, kind: str) -> list[str]:
    report = json.loads(cluster.cli("doctor", "-f", "json").out)
    return [one["text"] for one in report["findings"] if one["kind"] == kind]


def wait_findings(cluster: ConfiguredCluster, kind: str) -> list[str]:
    return until(f"doctor reports {kind}", lambda: findings(cluster, kind), every=2.0)


def no_wal_is_sent(cluster: ConfiguredCluster) -> AbstractContextManager[object]:
    return faults.frozen(
        [pid for (pid,) in cluster.sql("a", "SELECT pid FROM pg_stat_replication")]
    )


def test_a_lost_host_is_reported_with_a_command_that_brings_the_rows_back(
    cluster: ConfiguredCluster, provider: Provider
) -> None:
    with no_wal_is_sent(cluster):
        provider.publish()
        provider.wait_confirmed()
        cluster.kill("a")
    cluster.wait_passing("/primary", "b")
    faults.kill_at_once([cluster.node("b").agent])
    cluster.restart_agent("b")
    provider.publish()
    cluster.wait_sql("b", "SELECT key FROM items ORDER BY 1", [(1,), (3,)])

    (report,) = wait_findings(cluster, SUBSCRIPTION_GAP)
    command = re.search(r"DO \$\$.*\$\$", report)
    assert command is not None
    cluster.sql("b", "SELECT pglogical.replication_set_add_table('default', 'items')")
    with pytest.raises(psycopg.errors.RaiseException):
        cluster.sql("b", command[0])
    cluster.sql("b", "SELECT pglogical.replication_set_remove_table('default', 'items')")
    cluster.sql("b", command[0])
    provider.publish()
    cluster.wait_sql("b", COUNTS, [(4, 4)])


def test_no_row_is_lost_when_only_postgresql_crashes(
    cluster: ConfiguredCluster, provider: Provider
) -> None:
    with no_wal_is_sent(cluster):
        provider.publish()
        provider.wait_confirmed()
        faults.kill_at_once([cluster.node("a").postmaster])
        cluster.wait_passing("/primary", "b")
    assert cluster.sql("b", COUNTS) == [(2, 2)]
    assert not list(cluster.base.glob(f"b/*/{gaps.FILE}"))
    assert not findings(cluster, SUBSCRIPTION_GAP)


def test_the_manuals_trigger_keeps_the_rows_of_a_lost_host(
    cluster: ConfiguredCluster, provider: Provider
) -> None:
    cluster.sql("a", recipe("operations.md", "Subscribe to another server", "CREATE TRIGGER"))
    with no_wal_is_sent(cluster):
        provider.publish()
        waits = "SELECT wait_event FROM pg_stat_activity WHERE backend_type ~ '^pglogical apply'"
        cluster.wait_sql("a", waits, [("SyncRep",)])
        cluster.kill("a")
    cluster.wait_passing("/primary", "b")
    cluster.wait_sql("b", COUNTS, [(2, 2)])
