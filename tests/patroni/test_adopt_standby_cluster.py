"""A Patroni standby cluster is adopted and released, with its data."""

import json
from base64 import b64decode
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.processes import wait_for
from tests.cluster.site import HOST, Site
from tests.conformance.etcd_servers import EtcdServer, to_base64

pytestmark = pytest.mark.needs("etcd")

SOON_S = 30.0


def follow(first: Site, second: Site, row: int) -> None:
    first.sql("a1", f"INSERT INTO rows VALUES ({row})")
    for name in second.names:
        second.wait_sql(name, "SELECT max(i) FROM rows", [(row,)])


def value(etcd: EtcdServer, key: str) -> str:
    """What one of Patroni's keys holds."""
    found = etcd.ask("kv/range", {"key": to_base64(f"/service/site/{key}")}).get("kvs", [])
    return b64decode(found[0]["value"]).decode() if found else ""


def told_of(etcd: EtcdServer, name: str) -> dict[str, Any]:
    """A member's key in the DCS."""
    document: dict[str, Any] = json.loads(value(etcd, f"members/{name}"))
    return document


def done(second: Site, command: str, name: str) -> str:
    ended = second.on_host(name, command)
    assert ended.code == 0, f"{ended.message}\n{second.tail()}"
    return ended.out


def test_patroni_promoted_it_meanwhile(bin_dir: Path, tmp_path: Path) -> None:
    """Its agents do not start again: only the new primary has its commits."""
    etcd = EtcdServer(tmp_path / "etcd")
    with Site(bin_dir, ("a1",)) as first, Site(bin_dir, ("b1", "b2")) as second:
        etcd.start()
        try:
            first.start().wait_for("/primary")
            second.store = {"etcd3": {"host": etcd.host}}
            follows = {"host": HOST, "port": first.ports["a1"]}
            second.dcs = {"ttl": 20, "loop_wait": 1, "standby_cluster": follows}
            second.start().wait_for("/health", "b1", "b2")
            for name in second.names:
                second.stop(name)

            second.start_patroni("b2")
            second.wait_for("/standby-leader", "b2")
            assert second.patch("b2", "/config", {"standby_cluster": None}) == 200
            second.wait_sql("b2", "SELECT pg_is_in_recovery()", [(False,)])
            wait_for("Patroni's history", lambda: "b2" in value(etcd, "history"), timeout=SOON_S)
            second.stop("b2")
            gone = "members/b2", "leader"  # Agents do not start beside a Patroni.
            wait_for("its keys go", lambda: not any(value(etcd, key) for key in gone), timeout=60)
            for command in ("adopt", "agent"):
                refused = second.on_host("b1", command)
                assert refused.code == 2 and "[superseded]" in refused.err and "b2" in refused.err
        finally:
            etcd.kill()


def test_over_and_back(bin_dir: Path, tmp_path: Path) -> None:
    etcd = EtcdServer(tmp_path / "etcd")
    with Site(bin_dir, ("a1",)) as first, Site(bin_dir, ("b1", "b2")) as second:
        etcd.start()
        try:
            first.start().wait_for("/primary")
            first.sql("a1", "CREATE TABLE rows (i int)")
            second.store = {"etcd3": {"host": etcd.host}}
            follows = {"host": HOST, "port": first.ports["a1"]}
            second.dcs = {"ttl": 20, "loop_wait": 1, "standby_cluster": follows}
            second.postgresql = {"proxy_address": "pool:6432"}
            second.start_patroni("b1")
            second.wait_for("/standby-leader", "b1")
            second.start_patroni("b2")
            follow(first, second, 1)
            proxy = told_of(etcd, "b1")["proxy_url"]
            data = [(second.base / name / "data") for name in second.names]
            before = [path.stat().st_ino for path in data]

            for name in second.names:
                second.stop(name)
            output = done(second, "adopt", "b2")
            assert "b2 is adopted as the standby cluster's leader" in output
            second.start("b2").wait_for("/standby-leader", "b2")
            assert "b1 is adopted as a standby" in done(second, "adopt", "b1")
            second.start("b1").wait_for("/replica", "b1")
            follow(first, second, 2)
            assert [path.stat().st_ino for path in data] == before
            assert told_of(etcd, "b1")["proxy_url"] == proxy == "postgres://pool:6432/postgres"

            for name in second.names:
                second.stop(name)
            for name in second.names:
                assert f"{name} is released to Patroni" in done(second, "release", name)
            second.start_patroni("b1")
            second.wait_for("/standby-leader", "b1")
            second.start_patroni("b2")
            follow(first, second, 3)
            assert [path.stat().st_ino for path in data] == before
        finally:
            etcd.kill()
