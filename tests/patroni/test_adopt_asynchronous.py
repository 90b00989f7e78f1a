"""An asynchronous Patroni cluster (Patroni's default) is adopted and released."""

import os
import signal
from pathlib import Path

import pytest

from tests.cluster.processes import wait_for
from tests.cluster.site import Site
from tests.conformance import etcd_servers
from tests.conformance.etcd_servers import EtcdServer

pytestmark = pytest.mark.needs("etcd")

HOSTS = ("b1", "b2", "b3")


def write(site: Site, primary: str, row: int) -> None:
    site.sql(primary, f"INSERT INTO rows VALUES ({row})")
    for name in site.names:
        site.wait_sql(name, "SELECT max(i) FROM rows", [(row,)])


def done(site: Site, command: str, name: str) -> None:
    ended = site.on_host(name, command)
    assert ended.code == 0, f"{ended.message}\n{site.tail()}"


def check_warns_of_lag(site: Site) -> None:
    """`adopt --check` on the primary b1, before and while all standbys receive nothing."""
    checked = site.on_host("b1", "adopt", "--check")
    assert "maximum_lag_on_failover (1048576 bytes)" in checked.out, checked.message
    assert "none could be promoted" not in checked.out
    assert "a network fault of up to" in checked.out and "synchronous_mode: on" in checked.out
    senders = [pid for (pid,) in site.sql("b1", "SELECT pid FROM pg_stat_replication")]
    try:
        for pid in senders:
            os.kill(pid, signal.SIGSTOP)
        site.sql("b1", "CREATE TABLE bulk AS SELECT generate_series(1, 50000)")
        assert "none could be promoted" in site.on_host("b1", "adopt", "--check").out
    finally:
        for pid in senders:
            os.kill(pid, signal.SIGCONT)


def beside_a_patroni(site: Site, etcd: EtcdServer, primary: str) -> str:
    """A Patroni was left enabled on a standby's host, which starts again. It lets the cluster be
    while the primary fails. Returns the next primary."""
    left, other = (name for name in site.names if name != primary)
    site.stop(left)
    site.start_patroni(left)
    site.wait_sql(left, "SELECT status FROM pg_stat_wal_receiver", [("streaming",)])
    wait_for(
        "the warning",
        lambda: f"running in this scope as {left}; stop it" in site.tail(),
        timeout=30,
    )
    site.kill(primary)
    site.wait_for("/primary", other)
    site.start(primary).wait_for("/replica", primary, left)
    assert site.sql(left, "SELECT pg_is_in_recovery()") == [(True,)]
    site.stop(left)
    etcd_servers.delete_below(etcd, "/service/site/members")  # Patroni's lasts for its ttl.
    site.start(left).wait_for("/replica", primary, left)
    return other


def test_adopt_and_release(bin_dir: Path, tmp_path: Path) -> None:
    etcd = EtcdServer(tmp_path / "etcd")
    with Site(bin_dir, HOSTS, {"ttl": 20, "loop_wait": 1}) as site:
        etcd.start()
        try:
            site.store = {"etcd3": {"host": etcd.host}}
            site.start_patroni("b1")
            site.wait_for("/primary", "b1")
            site.start_patroni("b2", "b3")
            site.wait_for("/replica", "b2", "b3")
            site.sql("b1", "CREATE TABLE rows (i int)")
            write(site, "b1", 1)
            check_warns_of_lag(site)
            data = [(site.base / name / "data") for name in HOSTS]
            before = [path.stat().st_ino for path in data]

            assert site.patch("b1", "/config", {"pause": True}) == 200
            for name in HOSTS:
                site.wait_json(name, "/patroni", "pause", True)
            for name in HOSTS:
                site.stop(name)
            refused = site.on_host("b2", "adopt")
            assert refused.code == 2 and "[primary_first]" in refused.err and "b1" in refused.err
            for name in HOSTS:
                done(site, "adopt", name)
                site.start(name).wait_for("/health", *HOSTS[: HOSTS.index(name) + 1])
            write(site, "b1", 2)
            assert [path.stat().st_ino for path in data] == before
            site.kill("b1")
            primary = site.wait_for("/primary")
            site.start("b1").wait_for("/replica", *(set(HOSTS) - {primary}))
            write(site, primary, 3)

            primary = beside_a_patroni(site, etcd, primary)
            write(site, primary, 4)

            others = [name for name in HOSTS if name != primary]
            for name in (*others, primary):
                site.stop(name)
            for name in (primary, *others):
                done(site, "release", name)
            site.start_patroni(primary)
            site.wait_for("/primary", primary)
            site.start_patroni(*others)
            site.wait_for("/replica", *others)
            write(site, primary, 5)
        finally:
            etcd.kill()
