"""Tests that a real Patroni cluster can be adopted, fail over, and be released to Patroni again,
without cloning any member again."""

from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from pgregent.operations.drill.verdict import lost_or_repeated
from tests.patroni.patroni_pair import PatroniPair, done
from tests.rigs.cluster.faults import kill_node
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.setup.adoption.adopt_helpers import (
    directories,
    release_all,
    start_agents,
    take_over,
    wait_writes,
)

SLOTS = "SELECT slot_name::text FROM pg_replication_slots WHERE active ORDER BY 1"
ROLES = "SELECT rolname::text, rolsuper FROM pg_roles WHERE rolcanlogin ORDER BY 1"
SYSTEM_ID = "SELECT system_identifier FROM pg_control_system()"


@pytest.fixture
def pair(bin_dir: Path) -> Iterator[PatroniPair]:
    with PatroniPair(bin_dir) as made:
        yield made


@pytest.fixture
def etcd_pair(bin_dir: Path) -> Iterator[PatroniPair]:
    with PatroniPair(bin_dir, dcs="etcd") as made:
        yield made


def copied_at(pair: PatroniPair) -> dict[str, int]:
    """What would be other if it had been rewound, too."""
    files = {name: m.data_dir / "PG_VERSION" for name, m in pair.members.items()}
    return {name: file.stat().st_mtime_ns for name, file in files.items()}


@pytest.mark.needs("zookeeper")
def test_adopt_and_release(pair: PatroniPair) -> None:
    primary, standby = pair.members
    with psycopg.connect(pair.dsn, autocommit=True) as conn:
        conn.execute(CREATE)
        conn.execute("CREATE ROLE app LOGIN")
    slots, roles = (pair.sql(primary, q) for q in (SLOTS, ROLES))
    before, identity = directories(pair), pair.sql(primary, SYSTEM_ID)
    copied = copied_at(pair)
    assert slots == [(standby,)]
    with Writers(pair.dsn, through_entry=1) as writers:
        take_over(pair, primary, standby)
        pair.follow_events()
        start_agents(pair, primary, standby)
        wait_writes(writers)
        assert (directories(pair), copied_at(pair)) == (before, copied)
        assert pair.sql(primary, SYSTEM_ID) == identity
        assert (pair.sql(primary, SLOTS), pair.sql(primary, ROLES)) == (slots, roles)
        assert "pause" not in pair.patronictl("show-config", pair.scope)
        kill_node(pair, primary)
        wait_writes(writers)
        pair.start_stopped()
        assert pair.wait_healthy() == standby
        release_all(pair, standby, primary)
        wait_writes(writers)
    assert directories(pair) == before, "a data directory was recreated"
    assert not pair.events.named("rejoin", how="clone")
    rows = pair.sql(standby, f"SELECT key FROM {TABLE}")
    assert not lost_or_repeated(writers.history, [row[0] for row in rows])
    assert (pair.sql(standby, SYSTEM_ID), pair.sql(standby, ROLES)) == (identity, roles)
    # Once more, without a pause: Patroni stops PostgreSQL, and its files show the end of WAL.
    pair.stop(primary)
    pair.stop_patroni()
    done(pair, "adopt", standby)
    done(pair, "adopt", primary)
    start_agents(pair, standby, primary)
    assert directories(pair) == before, "a data directory was recreated"
    assert sorted(pair.sql(standby, f"SELECT key FROM {TABLE}")) == sorted(rows)


@pytest.mark.exhaustive
@pytest.mark.needs("etcd")
def test_adopt_on_etcd(etcd_pair: PatroniPair) -> None:
    """One host after the other, the primary's first, as test_adopt_asynchronous.py does it without
    synchronous replication. Patroni's keys are still there."""
    pair = etcd_pair
    primary, standby = pair.members
    with psycopg.connect(pair.dsn, autocommit=True) as conn:
        conn.execute(CREATE)
    before = directories(pair), copied_at(pair), pair.sql(primary, SLOTS)
    with Writers(pair.dsn, through_entry=1) as writers:
        pair.patronictl("pause", pair.scope, "--wait")
        pair.stop(standby)
        pair.stop(primary)
        done(pair, "adopt", primary)
        pair.start(primary)
        wait_writes(writers)
        done(pair, "adopt", standby)
        pair.start(standby)
        assert pair.wait_healthy() == primary
    assert (directories(pair), copied_at(pair), pair.sql(primary, SLOTS)) == before
    rows = pair.sql(primary, f"SELECT key FROM {TABLE}")
    assert not lost_or_repeated(writers.history, [row[0] for row in rows])
