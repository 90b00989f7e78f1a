"""Tests on two real nodes the decisions that only an operator can make: accepting a loss of commits
as docs/operations.md describes, and removing a member permanently."""

import json
from pathlib import Path

import pytest

from tests.rigs.cluster.command import Finished
from tests.rigs.cluster.faults import kill_node
from tests.rigs.cluster.pair import Pair
from tests.rigs.dcs.zookeeper_servers import operator
from tests.rigs.hosts.page import DOCS, blocks, output_differences, recipe
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("haproxy", "zookeeper")

CLUSTER = Pair


def test_a_member_is_removed_and_rejoins(cluster: Pair) -> None:
    primary = cluster.wait_healthy()
    (gone,) = cluster.standbys()
    refused = cluster.cli_of(primary, "remove", gone, "--force")
    assert refused.code == 2 and "stop" in refused.err, refused.message
    refused = cluster.cli_of(primary, "remove", primary, "--force")
    assert refused.code == 2 and "[is_primary]" in refused.err, refused.message

    cluster.stop(gone)
    done = [refused]

    def removed() -> bool:
        done.append(cluster.cli_of(primary, "remove", gone, "--force"))
        return done[-1].code == 0

    until("the member is removed", removed, every=1.0)
    assert f"{gone}: removed after " in done[-1].out
    rows = json.loads(cluster.cli_of(primary, "list", "-f", "json").out)
    assert [row["Member"] for row in rows] == [primary]
    slots = "SELECT count(*) FROM pg_replication_slots"
    until("its slot is dropped", lambda: cluster.sql(primary, slots) == [(0,)])
    cluster.start(gone)
    assert cluster.wait_healthy() == primary


def test_failover_with_accepted_loss(cluster: Pair) -> None:
    old = cluster.wait_healthy()
    (new,) = cluster.standbys()
    cluster.sql(old, "CREATE TABLE kept (n int)")
    refused = cluster.cli_of(new, "failover", "--candidate", new, "--accept-loss", "--force")
    assert refused.code == 2 and "[better_candidate]" in refused.err, refused.message

    kill_node(cluster, new)
    # It returns when the primary has gone on alone.
    cluster.sql(old, "CREATE TABLE lost (n int)")
    kill_node(cluster, old)
    cluster.start(new)

    said: list[Finished] = []

    def looked() -> bool:
        # Nobody answers the question: nothing is begun.
        said.append(cluster.cli_of(new, "failover", "--candidate", new, "--accept-loss"))
        return said[-1].code == 1 and "Accept the loss?" in said[-1].out

    until("the loss is shown", looked, every=1.0)
    assert f"{old} does not answer: at its last report" in said[-1].out
    assert f"{old} may be lost; they were confirmed by: the primary alone" in said[-1].out
    assert cluster.writable([new]) == []

    [page] = [b for b in blocks(DOCS / "operations.md") if "--accept-loss" in b.text]
    text = recipe("operations.md", "Accept the loss of commits", "--accept-loss")
    _, *command = text.replace("db2", new).split()
    done = cluster.cli_of(new, *command, typed="y\n")
    assert done.code == 0, f"{done.message}\n{cluster.tail()}"
    said = done.out.replace("[y/N]: ", "[y/N]: y\n")
    assert not output_differences(page.shown, said), said
    tables = cluster.sql(new, "SELECT relname FROM pg_class WHERE relname IN ('kept', 'lost')")
    assert tables == [("kept",)]

    cluster.start(old)
    assert cluster.wait_healthy() == new
    cluster.events.wait_named("set_aside", member=old)
    (aside,) = cluster.events.named("set_aside", member=old)
    assert (Path(str(aside.body["path"])) / "PG_VERSION").exists()
    assert not cluster.events.named("rejoin", member=old, how="rewind")
    check_failover(cluster, "kept")


def test_dcs_restore_promotes_a_standby_that_lacks_commits(cluster: Pair) -> None:
    old = cluster.wait_healthy()
    (new,) = cluster.standbys()
    cluster.sql(old, "CREATE TABLE replicated (n int)")
    kill_node(cluster, new)
    cluster.sql(old, "CREATE TABLE alone (n int)")
    # The standby must learn that the primary went on alone, but not get its WAL.
    kill_node(cluster, old)
    cluster.start(new)

    def knows() -> bool:
        loss = (cluster.status(new) or {}).get("loss")
        return bool(loss and loss["lsn"] and f"{old}: the primary alone" in loss["rules"])

    until("the standby knows that it may lack commits", knows)
    with operator(cluster.dcs_server.host) as client:  # pyright: ignore
        client.delete(f"/service/{cluster.scope}/pgregent/register", recursive=True)  # pyright: ignore
    until("the loss is seen", lambda: (cluster.status(new) or {})["dcs"]["lost"])

    check, accept = recipe("troubleshooting.md", "The DCS was wiped").splitlines()
    shown = cluster.cli_of(new, *check.split()[1:])
    assert shown.code == 2 and "[loss_not_accepted]" in shown.err, shown.message
    assert cluster.writable([new]) == []

    done = cluster.cli_of(new, *accept.split()[1:])
    assert done.code == 0, f"{done.message}\n{cluster.tail()}"
    cluster.sql(new, "INSERT INTO replicated VALUES (1)")
    assert f"{new} would be promoted" in shown.out
    assert f"the old primary {old} does not answer: it has to be stopped" in shown.out
    cluster.start(old)
    assert cluster.wait_healthy() == new
    check_failover(cluster, "replicated")


def check_failover(cluster: Pair, table: str) -> None:
    old = cluster.wait_healthy()
    (new,) = cluster.standbys()
    kill_node(cluster, old)
    until("the standby takes over", lambda: cluster.writable([new]))
    cluster.sql(new, f"INSERT INTO {table} VALUES (2)")
    cluster.start(old)
