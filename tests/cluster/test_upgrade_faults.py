"""Whatever is killed during a major upgrade, the cluster goes back or finishes."""

import os
import signal
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg
import pytest

from pgregent.adapters.faults import frozen
from pgregent.drill.verdict import lost_or_repeated
from tests.cluster.upgrades import DIGEST, UpgradeSite
from tests.cluster.writers import Writers
from tests.suites.postgresql import reachable

pytestmark = pytest.mark.postgresql(17)


@dataclass(frozen=True, slots=True)
class InUse:
    site: UpgradeSite
    writers: Writers
    digest: list[tuple[Any, ...]]

    def check(self, version: int) -> str:
        """Wait until all members serve all data with this version; return the primary."""
        site, began = self.site, time.monotonic()
        site.until("writes", lambda: self.writers.acknowledged_since(began))
        site.until(
            "no upgrade", lambda: not any(site.upgrade(n).get("pending") for n in site.names)
        )
        primary = site.wait_healthy()
        assert site.versions() == {version}
        history = self.writers.history
        known = {attempt.key for attempt in history}
        assert not lost_or_repeated(history, [key for key in site.keys(primary) if key in known])
        for name in site.names:
            site.wait_sql(name, DIGEST, self.digest)
        return primary

    def check_gone_back(self) -> str:
        primary = self.check(17)
        self.site.until("the files are removed", lambda: not self.site.leftovers())
        shown = self.site.cli("upgrade")
        assert shown.code == 1 and "cancelled" in shown.message
        return primary

    def standbys(self) -> list[str]:
        primary = self.site.wait_healthy()
        return [name for name in self.site.names if name != primary]


@pytest.fixture(scope="module")
def in_use(bin_dir: Path) -> Iterator[InUse]:
    with UpgradeSite(bin_dir) as site:
        digest = site.fill()
        with Writers(site.dsn, through_entry=1) as writers:
            yield InUse(site, writers, digest)


def test_abort_while_pg_upgrade_runs_the_old_server(in_use: InUse) -> None:
    site = in_use.site
    primary = site.begin_upgrade(reachable(18))
    site.process(primary, "postgres -D", " -b")
    os.kill(site.process(primary, "pg_upgrade --link"), signal.SIGSTOP)

    done = site.cli("upgrade", "--abort")

    assert done.code == 0, done.message
    assert in_use.check_gone_back() == primary
    assert site.sql(primary, "SELECT * FROM scratch") == [(1,)]


def test_the_agent_dies_while_pg_upgrade_runs_the_new_server(in_use: InUse) -> None:
    site = in_use.site
    primary = site.begin_upgrade(reachable(18))
    agent = site.status(primary)["processes"]["agent"]
    orphan = site.process(primary, "postgres -D", "upgrade-new", " -b")

    os.kill(agent, signal.SIGKILL)
    site.restart_agent(primary)

    in_use.check_gone_back()
    assert not Path(f"/proc/{orphan}/cwd").exists()


def test_the_host_dies_after_pg_upgrade_has_disabled_the_old_cluster(in_use: InUse) -> None:
    site = in_use.site
    with frozen([site.process(name, "checkpointer") for name in in_use.standbys()]):
        primary = site.begin_upgrade(reachable(18))
        site.until("pg_upgrade", lambda: "to link" in site.status(primary)["why"])
        assert not (site.base / primary / "data/global/pg_control").exists()
        site.kill(primary)
    assert site.wait_for("/primary") != primary
    site.start(primary)

    in_use.check_gone_back()


def test_a_consumer_that_confirms_nothing_keeps_its_changes(in_use: InUse) -> None:
    site, primary = in_use.site, in_use.site.wait_healthy()
    site.patch(primary, "/config", {"ignore_slots": [{"name": "deaf"}]})
    site.sql(primary, "SELECT pg_create_logical_replication_slot('deaf', 'test_decoding')")
    site.begin_upgrade(reachable(18))
    site.wait_sql(primary, "SHOW default_transaction_read_only", [("on",)])

    shown = site.cli("upgrade")

    assert shown.code == 1 and "no confirmation came through deaf" in shown.message
    assert in_use.check_gone_back() == primary
    assert site.sql(primary, "SELECT data FROM pg_logical_slot_peek_changes('deaf', NULL, 1)")
    site.sql(primary, "CREATE ROLE client LOGIN PASSWORD 'x'")
    psycopg.connect(site.conninfo(primary), user="client", password="x").close()
    site.sql(primary, "SELECT pg_drop_replication_slot('deaf')")


def test_one_host_dies_before_the_commit_and_the_primary_after_it(bin_dir: Path) -> None:
    with UpgradeSite(bin_dir) as site, Writers(site.dsn, through_entry=1) as writers:
        in_use = InUse(site, writers, site.fill())
        early, survivor = in_use.standbys()
        primary = site.begin_upgrade(reachable(18))
        site.process(primary, "pg_upgrade --link")
        site.kill(early)
        site.until("the commit", lambda: not site.upgrade(survivor)["pending"], every=0.002)
        site.kill(primary)

        assert site.wait_for("/primary") == survivor
        site.bin_dir = reachable(18)  # The operator has changed the files meanwhile.
        site.start(primary, early)

        in_use.check(18)
        shown = site.cli("upgrade")
        assert shown.code == 0 and f"{early} could not be upgraded in place" in shown.out
        (aside,) = (site.base / early).glob("data.aside-*")
        assert (aside / "PG_VERSION").read_text() == "17\n"
