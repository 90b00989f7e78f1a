"""Kills processes of a real cluster during a major upgrade, and tests that the cluster either
returns to the old version or completes the upgrade."""

import os
import signal
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg
import pytest

from pgregent.common.adapters.faults import frozen
from pgregent.operations.drill.verdict import lost_or_repeated
from tests.rigs.cluster.upgrades import DIGEST, UpgradeCluster
from tests.rigs.cluster.writers import Writers
from tests.rigs.suites.postgresql import reachable
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(17)


@dataclass(frozen=True, slots=True)
class InUse:
    cluster: UpgradeCluster
    writers: Writers
    digest: list[tuple[Any, ...]]

    def check(self, version: int) -> str:
        """Wait until all members serve all data with this version; return the primary."""
        cluster, began = self.cluster, time.monotonic()
        until("writes", lambda: self.writers.acknowledged_since(began))
        until(
            "no upgrade", lambda: not any(cluster.upgrade(n).get("pending") for n in cluster.names)
        )
        primary = cluster.wait_healthy()
        assert cluster.versions() == {version}
        history = self.writers.history
        known = {attempt.key for attempt in history}
        assert not lost_or_repeated(history, [key for key in cluster.keys(primary) if key in known])
        for name in cluster.names:
            cluster.wait_sql(name, DIGEST, self.digest)
        return primary

    def check_gone_back(self) -> str:
        primary = self.check(17)
        until("the files are removed", lambda: not self.cluster.leftovers())
        shown = self.cluster.cli("upgrade")
        assert shown.code == 1 and "cancelled" in shown.message
        return primary

    def standbys(self) -> list[str]:
        primary = self.cluster.wait_healthy()
        return [name for name in self.cluster.names if name != primary]


@pytest.fixture(scope="module")
def in_use(bin_dir: Path) -> Iterator[InUse]:
    with UpgradeCluster(bin_dir) as cluster:
        digest = cluster.fill()
        with Writers(cluster.dsn, through_entry=1) as writers:
            yield InUse(cluster, writers, digest)


def test_abort_while_pg_upgrade_runs_the_old_server(in_use: InUse) -> None:
    cluster = in_use.cluster
    primary = cluster.begin_upgrade(reachable(18))
    cluster.process(primary, "postgres -D", " -b")
    os.kill(cluster.process(primary, "pg_upgrade --link"), signal.SIGSTOP)

    done = cluster.cli("upgrade", "--abort")

    assert done.code == 0, done.message
    assert in_use.check_gone_back() == primary
    assert cluster.sql(primary, "SELECT * FROM scratch") == [(1,)]


def test_the_agent_dies_while_pg_upgrade_runs_the_new_server(in_use: InUse) -> None:
    cluster = in_use.cluster
    primary = cluster.begin_upgrade(reachable(18))
    agent = cluster.status(primary)["processes"]["agent"]
    orphan = cluster.process(primary, "postgres -D", "upgrade-new", " -b")

    os.kill(agent, signal.SIGKILL)
    cluster.restart_agent(primary)

    in_use.check_gone_back()
    assert not Path(f"/proc/{orphan}/cwd").exists()


def test_the_host_dies_after_pg_upgrade_has_disabled_the_old_cluster(in_use: InUse) -> None:
    cluster = in_use.cluster
    with frozen([cluster.process(name, "checkpointer") for name in in_use.standbys()]):
        primary = cluster.begin_upgrade(reachable(18))
        until("pg_upgrade", lambda: "to link" in cluster.status(primary)["why"])
        assert not (cluster.base / primary / "data/global/pg_control").exists()
        cluster.kill(primary)
    assert cluster.wait_passing("/primary") != primary
    cluster.start(primary)

    in_use.check_gone_back()


def test_a_consumer_that_confirms_nothing_keeps_its_changes(in_use: InUse) -> None:
    cluster, primary = in_use.cluster, in_use.cluster.wait_healthy()
    cluster.patch(primary, "/config", {"ignore_slots": [{"name": "deaf"}]})
    cluster.sql(primary, "SELECT pg_create_logical_replication_slot('deaf', 'test_decoding')")
    cluster.begin_upgrade(reachable(18))
    cluster.wait_sql(primary, "SHOW default_transaction_read_only", [("on",)])

    shown = cluster.cli("upgrade")

    assert shown.code == 1 and "no confirmation came through deaf" in shown.message
    assert in_use.check_gone_back() == primary
    assert cluster.sql(primary, "SELECT data FROM pg_logical_slot_peek_changes('deaf', NULL, 1)")
    cluster.sql(primary, "CREATE ROLE client LOGIN PASSWORD 'x'")
    psycopg.connect(cluster.superuser(primary), user="client", password="x").close()
    cluster.sql(primary, "SELECT pg_drop_replication_slot('deaf')")


def test_one_host_dies_before_the_commit_and_the_primary_after_it(bin_dir: Path) -> None:
    with UpgradeCluster(bin_dir) as cluster, Writers(cluster.dsn, through_entry=1) as writers:
        in_use = InUse(cluster, writers, cluster.fill())
        early, survivor = in_use.standbys()
        primary = cluster.begin_upgrade(reachable(18))
        cluster.process(primary, "pg_upgrade --link")
        cluster.kill(early)
        until("the commit", lambda: not cluster.upgrade(survivor)["pending"], every=0.002)
        cluster.kill(primary)

        assert cluster.wait_passing("/primary") == survivor
        cluster.bin_dir = reachable(18)  # The operator has changed the files meanwhile.
        cluster.start(primary, early)

        in_use.check(18)
        shown = cluster.cli("upgrade")
        assert shown.code == 0 and f"{early} could not be upgraded in place" in shown.out
        (aside,) = (cluster.base / early).glob("data.aside-*")
        assert (aside / "PG_VERSION").read_text() == "17\n"
