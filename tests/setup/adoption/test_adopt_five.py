"""Tests that five Patroni members with tags and slots, behind HAProxy, can be adopted, fail over,
and be released. Tools must find the same facts in the agents' REST documents as in Patroni's."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.operations.drill.verdict import lost_or_repeated
from tests.patroni import tools_view
from tests.patroni.patroni_pair import done
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.ports import free_port
from tests.setup.adoption.adopt_helpers import wait_writes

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
REPORT = Path(__file__).parents[2] / "rigs" / "lab_report" / "haproxy.cfg"
STORES = [
    pytest.param("zookeeper", marks=pytest.mark.needs("zookeeper")),
    # test_adopt_asynchronous.py has a shorter variant on etcd.
    pytest.param("etcd", marks=[pytest.mark.needs("etcd"), pytest.mark.exhaustive]),
]


@pytest.fixture(params=STORES)
def cluster(request: pytest.FixtureRequest, bin_dir: Path) -> Iterator[ConfiguredCluster]:
    """The cluster under Patroni."""
    with ConfiguredCluster(bin_dir, NAMES, DYNAMIC, TAGS, dcs=request.param) as found:
        _start_patroni(found, "pg-1")
        found.sql("pg-1", CREATE)
        _wait_as_tagged(found)
        yield found


@pytest.fixture
def entry(cluster: ConfiguredCluster, tmp_path: Path) -> Iterator[str]:
    """The connection string for an HAProxy with the checks that Patroni's users have."""
    port, published = free_port(), REPORT.read_text()
    checks = published[published.index(" option httpchk") : published.index(" server postgresql_")]
    servers = (
        f" server {n} {HOST}:{cluster.ports[n]} check port {cluster.rest[n]}\n" for n in NAMES
    )
    file = tmp_path / "haproxy.cfg"
    head = published[: published.index("listen stats")]
    file.write_text(f"{head}listen postgres\n bind {HOST}:{port}\n{checks}{''.join(servers)}")
    with subprocess.Popen(
        [shutil.which("haproxy") or "/usr/sbin/haproxy", "-db", "-f", file]
    ) as proxy:
        try:
            yield f"{cluster.superuser('pg-1')} port={port}"
        finally:
            proxy.kill()


def _start_patroni(cluster: ConfiguredCluster, primary: str) -> None:
    cluster.start_patroni(primary)
    cluster.wait_passing("/primary", primary)
    # If pg-4 were cloned before its upstream, that would lack the WAL with which pg-4 begins.
    first = [name for name in NAMES if name not in (primary, "pg-4")]
    cluster.start_patroni(*first)
    cluster.wait_passing("/replica", *first)
    cluster.start_patroni("pg-4")
    cluster.wait_passing("/replica", *first, "pg-4")


def _wait_as_tagged(cluster: ConfiguredCluster) -> None:
    for name in ("pg-1", "pg-2", "pg-3"):
        cluster.wait_sql(name, KEPT, [(2,)])
    cluster.wait_sql("pg-1", STREAMS, [("pg_2",), ("pg_3",), ("pg_5",)])
    cluster.wait_sql("pg-3", STREAMS, [("pg_4",)])
    cluster.wait_passing("/sync", "pg-2")


def _adopt(cluster: ConfiguredCluster, writers: Writers) -> None:
    """Follow docs/from-patroni.md."""
    checked = cluster.on_host("pg-1", "adopt", "--check")
    assert checked.code == 0 and "NAME@ID" in checked.out, checked.message
    assert cluster.patch("pg-1", "/config", {"pause": True}) == 200
    for name in NAMES:
        cluster.wait_json(name, "/patroni", "pause", True)
    for name in reversed(NAMES):
        cluster.stop(name)
    for count, name in enumerate(NAMES, 1):
        done(cluster, "adopt", name)
        cluster.start(name).wait_passing("/health", *NAMES[:count])
        wait_writes(writers)
        # The standbys that are not adopted yet go on streaming, too.
        cluster.wait_sql("pg-5", "SELECT status FROM pg_stat_wal_receiver", [("streaming",)])
    # Patroni has copied the logical slot to standbys that lack its WAL: the agents copy it again.
    for name in NAMES:
        cluster.wait_sql(name, DECODABLE, [(True,)])
    _wait_as_tagged(cluster)


def _give_back(cluster: ConfiguredCluster, primary: str) -> None:
    standbys = [name for name in NAMES if name != primary]
    for name in (*standbys, primary):
        cluster.stop(name)
    for name in (primary, *standbys):
        done(cluster, "release", name)
    _start_patroni(cluster, primary)


def _directories(cluster: ConfiguredCluster) -> list[int]:
    return [(cluster.base / name / "data").stat().st_ino for name in NAMES]


def test_adopt_and_release(cluster: ConfiguredCluster, entry: str) -> None:
    before = _directories(cluster)
    with Writers(entry, through_entry=1) as writers:
        wait_writes(writers)
        patronis = tools_view.settled(cluster)
        _adopt(cluster, writers)
        assert _directories(cluster) == before
        tools_view.wait_for_the_same(cluster, patronis)

        cluster.kill("pg-1")
        primary = cluster.wait_passing("/primary")
        cluster.start("pg-1").wait_passing("/replica", *(set(NAMES) - {primary}))
        wait_writes(writers)
    _give_back(cluster, primary)

    keys = [key for (key,) in cluster.sql(primary, f"SELECT key FROM {TABLE}")]
    assert not lost_or_repeated(writers.history, keys)
    assert sorted(key for (key,) in cluster.sql(primary, DECODED)) == sorted(keys)
    for name in NAMES:
        cluster.wait_sql(name, f"SELECT count(*) FROM {TABLE}", [(len(keys),)])
