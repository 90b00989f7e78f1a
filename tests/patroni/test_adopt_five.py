"""Five members with tags and slots are adopted behind HAProxy, fail over, and are released.
Tools that read the agents' documents find what they found under Patroni."""

import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.drill.downtime import measure_downtime
from pgregent.drill.verdict import lost_or_repeated
from pgregent.drill.writers import ENTRY, Pace
from tests.cluster.processes import wait_for
from tests.cluster.site import HOST, WITHIN_S, Site
from tests.cluster.writers import CREATE, TABLE, Writers
from tests.conformance import etcd_servers, zookeeper_servers
from tests.patroni import tools_view
from tests.patroni.test_adopt_asynchronous import done
from tests.ports import free_port

pytestmark = pytest.mark.needs("haproxy")

NAMES = ("pg-1", "pg-2", "pg-3", "pg-4", "pg-5")
TAGS = {
    "pg-2": {"sync_priority": 2, "clonefrom": True},
    "pg-4": {"replicatefrom": "pg-3", "nofailover": True},
    "pg-5": {"nofailover": True, "nosync": True, "zone": "b"},
}
DYNAMIC = {
    "ttl": 30,
    "loop_wait": 1,
    "synchronous_mode": True,
    "slots": {
        "barman": {"type": "physical"},
        "cdc": {"type": "logical", "database": "postgres", "plugin": "test_decoding"},
    },
    "postgresql": {"use_pg_rewind": True, "parameters": {"wal_level": "logical"}},
}
STREAMS = """SELECT slot_name::text FROM pg_replication_slots
WHERE active AND NOT temporary AND plugin IS NULL ORDER BY 1"""
DECODABLE = """SELECT
bool_or(right(name, 8) = upper(lpad(to_hex(div(restart_lsn - '0/0', 16777216)::int), 8, '0')))
FROM pg_replication_slots, pg_ls_waldir() WHERE slot_name = 'cdc'"""
KEPT = "SELECT count(*) FROM pg_replication_slots WHERE slot_name IN ('barman', 'cdc')"
DECODED = r"""SELECT substring(data FROM 'key\[bigint\]:(\d+)')::bigint
FROM pg_logical_slot_peek_changes('cdc', NULL, NULL) WHERE data LIKE '%INSERT%'"""
REPORT = Path(__file__).parents[1] / "lab_report" / "haproxy.cfg"
STORES = [
    pytest.param("zookeeper", marks=pytest.mark.needs("zookeeper")),
    # test_adopt_asynchronous.py has a shorter variant on etcd.
    pytest.param("etcd3", marks=[pytest.mark.needs("etcd"), pytest.mark.exhaustive]),
]


@pytest.fixture(params=STORES)
def site(request: pytest.FixtureRequest, bin_dir: Path, tmp_path: Path) -> Iterator[Site]:
    """The cluster under Patroni."""
    if request.param == "etcd3":
        dcs = etcd_servers.EtcdServer(tmp_path / "dcs")
    else:
        dcs = zookeeper_servers.ZookeeperServer(tmp_path / "dcs", {})
    dcs.start()
    try:
        dcs.wait_ready()
        with Site(bin_dir, NAMES, DYNAMIC, TAGS) as found:
            found.store = {request.param: {"hosts": [dcs.host]}}
            _start_patroni(found, "pg-1")
            found.sql("pg-1", CREATE)
            _wait_as_tagged(found)
            yield found
    finally:
        dcs.kill()


@pytest.fixture
def entry(site: Site, tmp_path: Path) -> Iterator[str]:
    """The connection string for an HAProxy with the checks that Patroni's users have."""
    port, published = free_port(), REPORT.read_text()
    checks = published[published.index(" option httpchk") : published.index(" server postgresql_")]
    servers = (f" server {n} {HOST}:{site.ports[n]} check port {site.rest[n]}\n" for n in NAMES)
    file = tmp_path / "haproxy.cfg"
    head = published[: published.index("listen stats")]
    file.write_text(f"{head}listen postgres\n bind {HOST}:{port}\n{checks}{''.join(servers)}")
    with subprocess.Popen(
        [shutil.which("haproxy") or "/usr/sbin/haproxy", "-db", "-f", file]
    ) as proxy:
        try:
            yield f"{site.conninfo('pg-1')} port={port}"
        finally:
            proxy.kill()


def _start_patroni(site: Site, primary: str) -> None:
    site.start_patroni(primary)
    site.wait_for("/primary", primary)
    # If pg-4 were cloned before its upstream, that would lack the WAL with which pg-4 begins.
    first = [name for name in NAMES if name not in (primary, "pg-4")]
    site.start_patroni(*first)
    site.wait_for("/replica", *first)
    site.start_patroni("pg-4")
    site.wait_for("/replica", *first, "pg-4")


def _wait_as_tagged(site: Site) -> None:
    for name in ("pg-1", "pg-2", "pg-3"):
        site.wait_sql(name, KEPT, [(2,)])
    site.wait_sql("pg-1", STREAMS, [("pg_2",), ("pg_3",), ("pg_5",)])
    site.wait_sql("pg-3", STREAMS, [("pg_4",)])
    site.wait_for("/sync", "pg-2")


def _wait_for_writes(writers: Writers) -> None:
    now = time.monotonic()
    wait_for("writes", lambda: writers.acknowledged_since(now) > 5, timeout=WITHIN_S)


def _adopt(site: Site, writers: Writers) -> None:
    """Follow docs/from-patroni.md."""
    checked = site.on_host("pg-1", "adopt", "--check")
    assert checked.code == 0 and "NAME@ID" in checked.out, checked.message
    assert site.patch("pg-1", "/config", {"pause": True}) == 200
    for name in NAMES:
        site.wait_json(name, "/patroni", "pause", True)
    began = time.monotonic()
    for name in reversed(NAMES):
        site.stop(name)
    for count, name in enumerate(NAMES, 1):
        done(site, "adopt", name)
        site.start(name).wait_for("/health", *NAMES[:count])
        _wait_for_writes(writers)
        # The standbys that are not adopted yet go on streaming, too.
        site.wait_sql("pg-5", "SELECT status FROM pg_stat_wal_receiver", [("streaming",)])
    # Patroni has copied the logical slot to standbys that lack its WAL: the agents copy it again.
    for name in NAMES:
        site.wait_sql(name, DECODABLE, [(True,)])
    _wait_as_tagged(site)
    gap = measure_downtime(writers.history, ENTRY, began, time.monotonic()).gap
    print(f"behind HAProxy, nothing was acknowledged for {gap:.2f} s")


def _give_back(site: Site, primary: str) -> None:
    standbys = [name for name in NAMES if name != primary]
    for name in (*standbys, primary):
        site.stop(name)
    for name in (primary, *standbys):
        done(site, "release", name)
    _start_patroni(site, primary)


def _directories(site: Site) -> list[int]:
    return [(site.base / name / "data").stat().st_ino for name in NAMES]


def test_adopt_and_release(site: Site, entry: str) -> None:
    before = _directories(site)
    with Writers(entry, through_entry=1, pace=Pace(rate=20.0, query_timeout=10.0)) as writers:
        _wait_for_writes(writers)
        patronis = tools_view.settled(site)
        _adopt(site, writers)
        assert _directories(site) == before
        tools_view.wait_for_the_same(site, patronis)

        site.kill("pg-1")
        primary = site.wait_for("/primary")
        site.start("pg-1").wait_for("/replica", *(set(NAMES) - {primary}))
        _wait_for_writes(writers)
    _give_back(site, primary)

    keys = [key for (key,) in site.sql(primary, f"SELECT key FROM {TABLE}")]
    assert not lost_or_repeated(writers.history, keys)
    assert sorted(key for (key,) in site.sql(primary, DECODED)) == sorted(keys)
    for name in NAMES:
        site.wait_sql(name, f"SELECT count(*) FROM {TABLE}", [(len(keys),)])
