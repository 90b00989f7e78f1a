"""What the cluster has lost stays known, and its only copy stays on disk."""

import json
import os
import signal
from pathlib import Path

import pytest

from pgregent.core.types.problem_kinds import ARCHIVE_GAP, SUBSCRIPTION_GAP
from pgregent.member.server.datadir import swap
from pgregent.member.server.saved import incidents
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(15)

LONG_S = 120.0


def state_dir(cluster: ConfiguredCluster, name: str) -> Path:
    return cluster.base / name / "data.pgregent"


def reported(cluster: ConfiguredCluster, name: str) -> set[str]:
    members = cluster.get(name, "/pgregent/status")[1].get("members", ())
    kinds = {one["kind"] for m in members if m["name"] == name for one in m["problems"]}
    return kinds & {ARCHIVE_GAP, SUBSCRIPTION_GAP}


def succeed(cluster: ConfiguredCluster, name: str, *words: str) -> None:
    done = cluster.cli_of(name, *words, "--force", timeout=LONG_S)
    assert done.code == 0, done.message


def test_a_report_outlasts_its_host_until_its_remedy_clears_it(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ("a", "b", "c"), {"synchronous_mode": "quorum"}) as cluster:
        cluster.start("a").wait_passing("/primary")
        cluster.start("b", "c").wait_passing("/quorum", "b", "c")
        # As release 0.7 wrote them, long ago.
        old = [
            {"kind": kind, "text": "lost", "at": 1.0} for kind in (ARCHIVE_GAP, SUBSCRIPTION_GAP)
        ]
        (state_dir(cluster, "a") / incidents.FILE).write_text(json.dumps(old))
        for name in "bc":
            until(name, lambda n=name: len(incidents.read(state_dir(cluster, n))) == 2)
        until("a reports", lambda: reported(cluster, "a") == {ARCHIVE_GAP, SUBSCRIPTION_GAP})
        assert reported(cluster, "b") == reported(cluster, "c") == set()

        cluster.kill("a")
        new = cluster.wait_passing("/primary")
        until("it stays", lambda: reported(cluster, new) == {ARCHIVE_GAP, SUBSCRIPTION_GAP})
        assert f"`pgregent clear-reports {SUBSCRIPTION_GAP}`" in cluster.cli_of(new, "why").out

        assert cluster.cli_of(new, "clear-reports", typed="n\n").code != 0
        succeed(cluster, new, "clear-reports", SUBSCRIPTION_GAP)
        until("one is cleared", lambda: reported(cluster, new) == {ARCHIVE_GAP})
        assert cluster.cli_of(new, "clear-reports", SUBSCRIPTION_GAP, "--force").code == 2

        cluster.start("a").wait_passing("/replica", *{"a", "b", "c"} - {new})
        until("a has learned of it", lambda: reported(cluster, "a") == {ARCHIVE_GAP})
        until("only a reports", lambda: reported(cluster, new) == set())
        succeed(cluster, new, "clear-reports")
        until("all are cleared", lambda: reported(cluster, "a") == set())


def reclone_twice(cluster: ConfiguredCluster, name: str, primary: str) -> None:
    """Return once the agent has removed the first of the two old directories that this makes."""

    def removable() -> set[Path]:
        found = (cluster.base / name).glob("data.aside-*")
        return {one for one in found if not one.name.endswith(swap.LOST_COMMITS)}

    for _ in range(2):
        before = removable()
        succeed(cluster, primary, "reinit", name, "--wait")
        until("one is left", lambda b=before: len(now := removable()) == 1 and now.isdisjoint(b))


def test_no_clone_deletes_the_data_whose_loss_was_accepted(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ("a", "b"), {"synchronous_mode": "quorum"}) as cluster:
        cluster.start("a").wait_passing("/primary")
        cluster.start("b").wait_passing("/quorum", "b")
        cluster.stop("b")
        cluster.sql("a", "CREATE TABLE lost AS SELECT 1 AS i")
        [(file,)] = cluster.sql("a", "SELECT pg_relation_filepath('lost')")
        cluster.kill("a")
        cluster.start("b").wait_sql("b", "SELECT pg_is_in_recovery()", [(True,)])
        accept = ("failover", "--candidate", "b", "--accept-loss", "--force")
        until(
            "the loss is accepted", lambda: cluster.cli_of("b", *accept, timeout=LONG_S).code == 0
        )
        cluster.start("a").wait_passing("/replica", "a")
        cluster.wait_sql("a", "SELECT to_regclass('lost')", [(None,)])

        reclone_twice(cluster, "a", "b")
        [kept] = (cluster.base / "a").glob(f"data.aside-*{swap.LOST_COMMITS}")
        assert (kept / file).exists()


def test_a_clone_saves_the_wal_that_an_asynchronous_failover_has_lost(bin_dir: Path) -> None:
    dynamic = {"postgresql": {"use_pg_rewind": False}}
    with ConfiguredCluster(bin_dir, ("a", "b"), dynamic) as cluster:
        cluster.start("a").wait_passing("/primary")
        cluster.start("b").wait_passing("/replica", "b")
        until("b may take over", lambda: cluster.get("a", "/pgregent/status")[1]["candidates"])
        [(sender,)] = cluster.sql("a", "SELECT pid FROM pg_stat_replication")
        os.kill(sender, signal.SIGSTOP)
        cluster.sql("a", "CREATE TABLE lost AS SELECT 'only on a' AS text")
        cluster.kill("a")
        cluster.wait_passing("/primary", "b")
        cluster.start("a").wait_passing("/replica", "a")
        cluster.wait_sql("a", "SELECT to_regclass('lost')", [(None,)])

        reclone_twice(cluster, "a", "b")
        saved = (cluster.base / "a").glob("data.lost-wal-*/*")
        assert any(b"only on a" in segment.read_bytes() for segment in saved)
        assert not list((cluster.base / "a").glob(f"*{swap.LOST_COMMITS}"))
