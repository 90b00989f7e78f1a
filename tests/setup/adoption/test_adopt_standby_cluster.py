"""Tests that a real Patroni standby cluster keeps its data when it is adopted and released."""

import json
from pathlib import Path

import pytest

from tests.patroni.patroni_pair import done
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("etcd")


def follow(first: ConfiguredCluster, second: ConfiguredCluster, row: int) -> None:
    first.sql("a1", f"INSERT INTO rows VALUES ({row})")
    for name in second.names:
        second.wait_sql(name, "SELECT max(i) FROM rows", [(row,)])


def proxy_url(cluster: ConfiguredCluster, name: str) -> str:
    return json.loads(cluster.patroni_key(f"members/{name}") or "")["proxy_url"]


def test_patroni_promoted_it_meanwhile(bin_dir: Path) -> None:
    """Its agents do not start again: only the new primary has its commits."""
    with (
        ConfiguredCluster(bin_dir, ("a1",)) as first,
        ConfiguredCluster(bin_dir, ("b1", "b2"), dcs="etcd") as second,
    ):
        first.start().wait_passing("/primary")
        follows = {"host": HOST, "port": first.ports["a1"]}
        second.dynamic = {"ttl": 20, "loop_wait": 1, "standby_cluster": follows}
        second.start().wait_passing("/health", "b1", "b2")
        for name in second.names:
            second.stop(name)

        second.start_patroni("b2")
        second.wait_passing("/standby-leader", "b2")
        assert second.patch("b2", "/config", {"standby_cluster": None}) == 200
        second.wait_sql("b2", "SELECT pg_is_in_recovery()", [(False,)])
        until("Patroni's history", lambda: "b2" in (second.patroni_key("history") or ""))
        second.stop("b2")
        gone = "members/b2", "leader"  # Agents do not start beside a Patroni.
        until("its keys go", lambda: not any(map(second.patroni_key, gone)))
        for command in ("adopt", "agent"):
            refused = second.on_host("b1", command)
            assert refused.code == 2 and "[superseded]" in refused.err and "b2" in refused.err


def test_over_and_back(bin_dir: Path) -> None:
    with (
        ConfiguredCluster(bin_dir, ("a1",)) as first,
        ConfiguredCluster(bin_dir, ("b1", "b2"), dcs="etcd") as second,
    ):
        first.start().wait_passing("/primary")
        first.sql("a1", "CREATE TABLE rows (i int)")
        follows = {"host": HOST, "port": first.ports["a1"]}
        second.dynamic = {"ttl": 20, "loop_wait": 1, "standby_cluster": follows}
        second.postgresql = {"proxy_address": "pool:6432"}
        second.start_patroni("b1")
        second.wait_passing("/standby-leader", "b1")
        second.start_patroni("b2")
        follow(first, second, 1)
        proxy = proxy_url(second, "b1")
        data = [(second.base / name / "data") for name in second.names]
        before = [path.stat().st_ino for path in data]

        for name in second.names:
            second.stop(name)
        output = done(second, "adopt", "b2")
        assert "b2 is adopted as the standby cluster's leader" in output
        second.start("b2").wait_passing("/standby-leader", "b2")
        assert "b1 is adopted as a standby" in done(second, "adopt", "b1")
        second.start("b1").wait_passing("/replica", "b1")
        follow(first, second, 2)
        assert [path.stat().st_ino for path in data] == before
        assert proxy_url(second, "b1") == proxy == "postgres://pool:6432/postgres"

        for name in second.names:
            second.stop(name)
        for name in second.names:
            assert f"{name} is released to Patroni" in done(second, "release", name)
        second.start_patroni("b1")
        second.wait_passing("/standby-leader", "b1")
        second.start_patroni("b2")
        follow(first, second, 3)
        assert [path.stat().st_ino for path in data] == before
