"""Tests on real clusters that a member with another ICU gets no readers, and is not preferred in an
election. The two versions sort some of the tests' keys differently."""

import asyncio
import select
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from pgregent.operations.client.target import find_target
from pgregent.operations.doctor.examine import examine
from tests.rigs import conda
from tests.rigs.cluster.local_gate import local_gate
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.upgrades import UpgradeCluster
from tests.rigs.postgresql.versions import bin_dir_of
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.needs("micromamba")

WITH_ICU_75 = ("postgresql=17.6", "icu=75")
USERS = """
CREATE TABLE copies AS SELECT chr(n) || 'x' AS name FROM generate_series(33, 12032) n;
CREATE TABLE users (name text COLLATE "en-x-icu" PRIMARY KEY);
INSERT INTO users TABLE copies; ANALYZE
"""
MISSED = """
SELECT count(*) FROM copies c
WHERE (SELECT 1 FROM users u WHERE u.name = c.name COLLATE "en-x-icu") IS NULL
"""


@pytest.fixture
def three() -> Iterator[UpgradeCluster]:
    """Three members with the older ICU, of which `a` is the primary."""
    with UpgradeCluster(conda.bin_dir(WITH_ICU_75)) as cluster:
        cluster.start("a").wait_passing("/primary")
        cluster.start("b", "c").wait_healthy()
        yield cluster


def upgrade_host(cluster: UpgradeCluster, name: str) -> str:
    """Stop a member, and start it with the newer ICU. Return the primary."""
    cluster.stop(name)
    cluster.postgresql = {"bin_dir": str(bin_dir_of(17))}
    return cluster.start(name).wait_healthy()


def critical_texts(cluster: UpgradeCluster) -> dict[str | None, str]:
    target = find_target(None, str(cluster.file("a")))
    found, _ = asyncio.run(examine(target.agents, target.key(), None))
    critical = (one for one in found if one.severity == "critical")
    return {one.member: one.text for one in critical if one.kind == "indexes_misordered"}


def test_it_gets_no_readers_and_takes_over_only_as_the_last(
    three: UpgradeCluster, tmp_path: Path
) -> None:
    three.sql("a", USERS)
    upgrade_host(three, "b")
    assert three.sql("b", MISSED) != [(0,)]
    assert three.passes("/replica") == ["c"] and three.passes("/read-only") == ["a", "c"]
    with local_gate(tmp_path, f"--agent={three.members['a'].api_url}") as gate:
        reader = three.with_password(port=gate.read_only_port, host="localhost")
        reader += " target_session_attrs=any"
        port = "SELECT inet_server_port()"
        until("the gate hears c", lambda: execute(reader, port) == [(three.ports["c"],)])
        with psycopg.connect(reader), psycopg.connect(reader) as second:
            assert second.execute(MISSED).fetchall() == [(0,)]
    assert not critical_texts(three)

    three.kill("a")
    assert three.wait_passing("/primary") == "c"
    assert three.passes("/replica") == []
    three.sql("c", "CREATE TABLE acknowledged ()")
    until("b could take over", lambda: three.can_fail_over("c"))
    three.stop("c")
    assert three.wait_passing("/primary") == "b"
    three.sql("b", "TABLE acknowledged")
    assert (
        "public.users_pkey" in until("the finding", lambda: critical_texts(three), every=1.0)["b"]
    )


def test_the_hosts_are_upgraded_one_at_a_time(three: UpgradeCluster) -> None:
    three.sql("a", USERS)
    upgrade_host(three, "b")
    assert three.passes("/replica") == ["c"]
    upgrade_host(three, "c")
    assert three.passes("/replica") == []
    primary = upgrade_host(three, "a")
    three.wait_passing("/replica", *(name for name in three.names if name != primary))
    assert list(critical_texts(three)) == [primary]
    three.sql(primary, "REINDEX TABLE users")
    three.sql(primary, 'ALTER COLLATION "en-x-icu" REFRESH VERSION')
    assert not critical_texts(three)


def test_a_collation_counts_once_it_orders_an_index(three: UpgradeCluster) -> None:
    three.sql("a", 'CREATE TABLE names (name text COLLATE "sv-x-icu")')
    upgrade_host(three, "b")
    three.wait_passing("/replica", "b", "c")
    with psycopg.connect(three.direct("b"), autocommit=True) as pooled:
        three.sql("a", "CREATE INDEX ON names (name)")
        until("b gets no readers", lambda: three.passes("/replica") == ["c"], every=0.5)

        def has_ended() -> bool:
            pooled.execute("SELECT FROM names")  # A superuser may be taking a backup otherwise.
            return bool(select.select([pooled.fileno()], [], [], LIMIT_S / 100)[0])

        until("its reader has to leave", has_ended)
