"""Tests on real servers the strict mode that `init` and the chart give a new cluster."""

import re
import shlex
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from pgregent.member.config.strict_mode import NEW_CLUSTER, STRICT
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.dcs.etcd_servers import delete_below
from tests.rigs.waiting import until

_WAITING = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ~ '^INSERT'"


@pytest.fixture
def pool() -> Iterator[ThreadPoolExecutor]:
    with ThreadPoolExecutor() as found:
        yield found


@pytest.fixture
def cluster(bin_dir: Path, pool: ThreadPoolExecutor) -> Iterator[ConfiguredCluster]:
    """It ends before the pool, whose commits may still wait."""
    dynamic = {"synchronous_mode": "quorum", **NEW_CLUSTER}
    with ConfiguredCluster(bin_dir, ("n1", "n2", "n3"), dynamic) as found:
        found.start("n1").wait_passing("/primary")
        assert found.status("n1")["verdict"]["condition"] == "commits_blocked"
        found.start("n2", "n3").wait_healthy()
        wait_for_standbys(found, "n1", "n2", "n3")
        found.sql("n1", "CREATE TABLE t (n int)")
        yield found


def wait_for_standbys(cluster: ConfiguredCluster, primary: str, *names: str) -> None:
    def are_synchronous() -> bool:
        sync_sets = cluster.status(primary)["register"]["rules"]
        return [[m["name"] for m in one["members"]] for one in sync_sets] == [[*names]]

    until(f"commits wait for {names}", are_synchronous)


def begin_blocked_commit(
    cluster: ConfiguredCluster, pool: ThreadPoolExecutor, primary: str
) -> tuple[Future[object], list[str]]:
    """Return a commit that waits, and the arguments of the command that `why` prints for it."""
    commit: Future[object] = pool.submit(cluster.sql, primary, "INSERT INTO t VALUES (1)")
    until("the commit waits", lambda: cluster.sql(primary, _WAITING))
    printed = until(
        "`why` prints a command",
        lambda: re.search("`pgregent (edit-config[^`]*)`", cluster.cli_of(primary, "why").out),
        every=1.0,
    )
    assert printed and not commit.done()
    return commit, shlex.split(printed[1])


def test_the_command_that_why_prints_releases_the_commits(
    cluster: ConfiguredCluster, pool: ThreadPoolExecutor
) -> None:
    cluster.kill("n2")
    cluster.kill("n3")
    commit, command = begin_blocked_commit(cluster, pool, "n1")
    done = cluster.cli(*command)
    assert done.code == 0, done.message
    until("the commit succeeds", commit.done)
    commit.result()
    cluster.sql("n1", "INSERT INTO t VALUES (2)")


def test_an_accepted_loss_opens_one_server_until_a_standby_has_caught_up(
    cluster: ConfiguredCluster, pool: ThreadPoolExecutor
) -> None:
    cluster.wait_sql("n2", "SELECT to_regclass('t')::text", [("t",)])
    cluster.kill("n3")
    cluster.kill("n1")
    accept = ("failover", "--candidate", "n2", "--accept-loss", "--force")
    until("the loss is accepted", lambda: cluster.cli_of("n2", *accept).code == 0, every=1.0)
    cluster.sql("n2", "INSERT INTO t VALUES (1)")
    cluster.kill("n2")
    cluster.start("n2").wait_passing("/primary", "n2")
    cluster.sql("n2", "INSERT INTO t VALUES (2)")

    cluster.start("n3")
    wait_for_standbys(cluster, "n2", "n3")
    cluster.kill("n3")
    commit, _ = begin_blocked_commit(cluster, pool, "n2")
    cluster.start("n3")
    until("the commit succeeds", commit.done)
    commit.result()


def test_a_removal_that_leaves_two_members_asks(cluster: ConfiguredCluster) -> None:
    def is_strict() -> bool:
        return cluster.get("n1", "/config")[1][STRICT]

    def remove(*options: str, typed: str = "") -> None:
        cluster.stop("n3")
        arguments = ("n1", "remove", "n3", *options)
        until("n3 is removed", lambda: cluster.cli_of(*arguments, typed=typed).code == 0, every=1.0)

    refused = cluster.cli("remove", "n3", "--force")
    assert refused.code == 2 and "[strict_mode_undecided]" in refused.err, refused.message
    refused = cluster.cli("remove", "n3", "--force", "--no-strict")
    assert "[still_running]" in refused.err and is_strict(), refused.message
    remove("--force", "--strict")
    assert is_strict()

    cluster.start("n3")
    wait_for_standbys(cluster, "n1", "n2", "n3")
    remove(typed="n\ny\n")
    until("strict mode is off", lambda: not is_strict())
    cluster.kill("n2")
    cluster.sql("n1", "INSERT INTO t VALUES (1)")


def has_lost_dcs(cluster: ConfiguredCluster, name: str) -> bool:
    code, status = cluster.get(name, "/pgregent/status")
    return code == 200 and bool(status["dcs"]["lost"])


class _WithScript(ConfiguredCluster):
    def _document(self, name: str, place: Path) -> dict[str, Any]:
        document = super()._document(name, place)
        script = f"{self.bin_dir}/psql -c 'CREATE TABLE t (n int)'"
        document["bootstrap"]["post_bootstrap"] = script
        return document


@pytest.mark.needs("etcd")
def test_the_first_member_is_set_up_alone_and_survives_the_other_two_and_the_dcs(
    bin_dir: Path,
) -> None:
    dynamic = {"synchronous_mode": "quorum", **NEW_CLUSTER}
    with _WithScript(bin_dir, ("n1", "n2", "n3"), dynamic, dcs="etcd") as cluster:
        cluster.start("n1").wait_passing("/primary")
        assert cluster.sql("n1", "SELECT count(*) FROM t") == [(0,)]
        cluster.start("n2", "n3").wait_healthy()
        wait_for_standbys(cluster, "n1", "n2", "n3")

        for name in cluster.names[::-1]:
            cluster.kill(name)
        delete_below(cluster.dcs_server, f"/service/{cluster.scope}")
        cluster.start("n1")
        until("n1 waits for the others", lambda: has_lost_dcs(cluster, "n1"))
        done = cluster.cli("dcs", "restore", "--accept-loss")
        assert done.code == 0, done.message
        cluster.sql("n1", "INSERT INTO t VALUES (1)")
        assert NEW_CLUSTER.items() <= cluster.get("n1", "/config")[1].items()


@pytest.mark.needs("etcd")
def test_the_last_standby_survives_the_primary_and_the_dcs(bin_dir: Path) -> None:
    """n2 has every commit, so it wins an ordinary election."""
    dynamic = {"synchronous_mode": "quorum", **NEW_CLUSTER}
    with ConfiguredCluster(bin_dir, ("n1", "n2"), dynamic, dcs="etcd") as cluster:
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2").wait_healthy()
        wait_for_standbys(cluster, "n2", "n2")
        cluster.sql("n1", "CREATE TABLE t (n int)")

        cluster.kill("n2")
        cluster.kill("n1")
        delete_below(cluster.dcs_server, f"/service/{cluster.scope}")
        cluster.start("n2")
        until("n2 waits for n1", lambda: has_lost_dcs(cluster, "n2"))
        done = cluster.cli_of("n2", "dcs", "restore", "--accept-loss")
        assert done.code == 0, done.message
        cluster.sql("n2", "INSERT INTO t VALUES (1)")
        assert NEW_CLUSTER.items() <= cluster.get("n2", "/config")[1].items()
