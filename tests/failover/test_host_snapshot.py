"""Tests a real cluster in which all hosts lose power, and one returns from an older snapshot."""

import json
import sqlite3
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.processes import kill_all_of
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.postgresql(14)


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[Cluster]:
    with Cluster(bin_dir, 2) as found:
        yield found


def _key(cluster: Cluster, member: str) -> tuple[str, bytes]:
    """The member's key in the DCS, and the value."""
    with sqlite3.connect(cluster.dir / "dcs.sqlite") as dcs:
        query = "SELECT key, value FROM entries WHERE key LIKE ?"
        return dcs.execute(query, (f"%members/{member}",)).fetchone()


def _take_snapshot(cluster: Cluster, member: str) -> None:
    execute(cluster.dsn, "CREATE TABLE kept (i int)")
    assert cluster.stop() == 0
    folder = cluster.members[member].data_dir.parent
    subprocess.run(["cp", "-a", folder, cluster.base / "snapshot"], check=True)


def _commit_and_cut_the_power(cluster: Cluster, primary: str, standby: str) -> None:
    cluster.start()
    assert cluster.wait_healthy() == primary
    execute(cluster.dsn, "INSERT INTO kept VALUES (1)")
    ((end,),) = execute(cluster.dsn, "SELECT (pg_current_wal_lsn() - '0/0')::bigint")
    until(
        "the standby's key to show the commit",
        lambda: json.loads(_key(cluster, standby)[1]).get("replay_lsn", 0) >= end,
    )
    kill_all_of(cluster.base)
    cluster.reap_up()


def _restore(cluster: Cluster, member: str) -> None:
    folder = cluster.members[member].data_dir.parent
    folder.rename(cluster.base / "lost")
    (cluster.base / "snapshot").rename(folder)


def test_a_restored_primary_gives_way_to_its_standby(cluster: Cluster) -> None:
    primary = cluster.wait_healthy()
    (standby,) = cluster.standbys()
    _take_snapshot(cluster, primary)
    _commit_and_cut_the_power(cluster, primary, standby)
    _restore(cluster, primary)

    cluster.start()
    assert cluster.wait_healthy() == standby
    assert execute(cluster.dsn, "SELECT i FROM kept") == [(1,)]


@pytest.mark.exhaustive
def test_a_restored_standby_learns_from_its_own_key_what_it_lacks(cluster: Cluster) -> None:
    """The primary's key is as old as the snapshot, as if the primary had not reached the DCS."""
    primary = cluster.wait_healthy()
    (standby,) = cluster.standbys()
    key, old = _key(cluster, primary)
    _take_snapshot(cluster, standby)
    _commit_and_cut_the_power(cluster, primary, standby)
    _restore(cluster, standby)
    with sqlite3.connect(cluster.dir / "dcs.sqlite") as dcs:
        dcs.execute("UPDATE entries SET value = ? WHERE key = ?", (old, key))

    (file,) = cluster.members[standby].data_dir.parent.glob("*.yml")
    log = cluster.dir / "alone.log"
    with log.open("wb") as out:
        command = [*COMMAND, "agent", str(file)]
        agent = subprocess.Popen(command, env=clean_environment(), stdout=out, stderr=out)
    outcomes = ("this member has lost WAL", "was elected, with all acknowledged commits")
    until("its election", lambda: any(o in log.read_text() for o in outcomes))
    kill_all_of(cluster.base)
    agent.wait(LIMIT_S)

    cluster.start()
    cluster.wait_healthy()
    assert execute(cluster.dsn, "SELECT i FROM kept") == [(1,)]
