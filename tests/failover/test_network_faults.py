"""Tests on real servers with default timers that short network faults cause no failover, and end no
session."""

import asyncio
import json
import time
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import psycopg
import pytest

from tests.rigs.chaos.cluster import ChaosCluster
from tests.rigs.chaos.settings import Settings
from tests.rigs.chaos.side_by_side import SideBySide
from tests.rigs.cluster.faults import HeldSession
from tests.rigs.waiting import LIMIT_S, until

pytestmark = [pytest.mark.timing, pytest.mark.needs("namespaces", "etcd", "haproxy")]

COMMIT = "SELECT pg_logical_emit_message(true, 'test', '')"


@pytest.fixture(scope="module")
def clusters(bin_dir: Path) -> Iterator[SideBySide]:
    settings = Settings(dcs="etcd", standby_grace=5.0, default_timers=True)
    both = (replace(settings, nodes=2), replace(settings, nodes=3, synchronous=False))
    with SideBySide(bin_dir, both) as found:
        yield found


def events(cluster: ChaosCluster, name: str) -> list[str]:
    file = cluster.members[name].data_dir.with_name("data.pgregent") / "events.jsonl"
    return [json.loads(line)["event"] for line in file.read_text().splitlines()]


@contextmanager
def suspended_and_resumed(cluster: ChaosCluster) -> Generator[str]:
    """Yield the primary. Afterwards it is in the same term, with the same sessions."""
    primary = asyncio.run(cluster.wait_redundant(LIMIT_S))
    term, seen = cluster.status(primary)["term"], len(events(cluster, primary))
    with HeldSession(cluster.direct(primary)) as session:
        yield primary
        until("a resume", lambda: "suspended" in events(cluster, primary)[seen:])
        with psycopg.connect(cluster.direct(primary), autocommit=True) as conn:
            conn.execute(COMMIT)
        assert asyncio.run(cluster.wait_redundant(LIMIT_S)) == primary
        assert cluster.status(primary)["term"] == term
        assert session.intact()


def test_a_blackout_that_outlasts_the_lease(clusters: SideBySide) -> None:
    def run(cluster: ChaosCluster) -> None:
        with suspended_and_resumed(cluster):
            cluster.net.black_out(12.0)
            time.sleep(12.0)

    clusters.each(run)


def test_a_cut_off_asynchronous_primary_serves_first_and_waits_then(clusters: SideBySide) -> None:
    def run(cluster: ChaosCluster) -> None:
        if cluster.settings.synchronous:
            return
        with (
            suspended_and_resumed(cluster) as primary,
            psycopg.connect(cluster.direct(primary), autocommit=True) as conn,
        ):
            cluster.net.split([primary], {*cluster.names, *cluster.dcs_servers} - {primary})
            time.sleep(6.0)
            conn.execute("CREATE TABLE written_while_cut_off ()")
            time.sleep(6.0)
            cluster.net.mend()
        for conninfo in cluster.direct_all().values():
            until("the table is replicated", lambda at=conninfo: has_table(at))

    clusters.each(run)


def has_table(conninfo: str) -> bool:
    with psycopg.connect(conninfo) as conn:
        return conn.execute("SELECT to_regclass('written_while_cut_off')").fetchone() != (None,)
