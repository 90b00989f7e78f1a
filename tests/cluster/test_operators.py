"""What only an operator can decide, on two nodes: a loss, as docs/operations.md says, and that a
member is gone permanently."""

import json
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from tests.cluster.command import Finished
from tests.cluster.faults import kill_node
from tests.cluster.pair import Pair
from tests.cluster.processes import wait_for
from tests.cluster.production.page import DOCS, blocks, output_differences
from tests.conformance.zookeeper_servers import operator

pytestmark = pytest.mark.needs("haproxy", "zookeeper")

ASK_AGAIN = 40.0
"""Seconds within which a member that is stopped counts as stopped; an agent starts meanwhile."""


@pytest.fixture(scope="module")
def pair(bin_dir: Path) -> Iterator[Pair]:
    with Pair(bin_dir) as found:
        yield found


def execute(pair: Pair, name: str, statement: str) -> list[tuple[object, ...]]:
    with psycopg.connect(pair.direct(name), connect_timeout=5, autocommit=True) as conn:
        cursor = conn.execute(statement.encode())
        return cursor.fetchall() if cursor.description else []


def test_a_member_is_removed_and_rejoins(pair: Pair) -> None:
    primary = pair.wait_healthy()
    (gone,) = pair.standbys()
    refused = pair.cli_of(primary, "remove", gone, "--force")
    assert refused.code == 2 and "stop" in refused.err, refused.message
    refused = pair.cli_of(primary, "remove", primary, "--force")
    assert refused.code == 2 and "[is_primary]" in refused.err, refused.message

    pair.stop_agents([gone])
    done = [refused]

    def removed() -> bool:
        done.append(pair.cli_of(primary, "remove", gone, "--force"))
        return done[-1].code == 0

    wait_for("the member is removed", removed, timeout=ASK_AGAIN, every=1.0)
    assert f"{gone}: removed after " in done[-1].out
    rows = json.loads(pair.cli_of(primary, "list", "-f", "json").out)
    assert [row["Member"] for row in rows] == [primary]
    slots = "SELECT count(*) FROM pg_replication_slots"
    wait_for("its slot is dropped", lambda: execute(pair, primary, slots) == [(0,)], timeout=20)
    pair.start_agent(gone)
    assert pair.wait_healthy() == primary


def test_failover_with_accepted_loss(pair: Pair) -> None:
    old = pair.wait_healthy()
    (new,) = pair.standbys()
    execute(pair, old, "CREATE TABLE kept (n int)")
    refused = pair.cli_of(new, "failover", "--candidate", new, "--accept-loss", "--force")
    assert refused.code == 2 and "[better_candidate]" in refused.err, refused.message

    kill_node(pair, new)
    # It returns when the primary has gone on alone.
    execute(pair, old, "CREATE TABLE lost (n int)")
    kill_node(pair, old)
    pair.start_agent(new)

    said: list[Finished] = []

    def looked() -> bool:
        # Nobody answers the question: nothing is begun.
        said.append(pair.cli_of(new, "failover", "--candidate", new, "--accept-loss"))
        return said[-1].code == 1 and "Accept the loss?" in said[-1].out

    wait_for("the loss is shown", looked, timeout=ASK_AGAIN, every=1.0)
    assert f"{old} does not answer: at its last report" in said[-1].out
    assert f"{old} may be lost; they were confirmed by: the primary alone" in said[-1].out
    assert pair.writable([new]) == []

    [page] = [b for b in blocks(DOCS / "operations.md") if "--accept-loss" in b.text]
    _, *command = page.text.replace("db2", new).split()
    done = pair.cli_of(new, *command, typed="y\n")
    assert done.code == 0, f"{done.message}\n{pair.tail()}"
    said = done.out.replace("[y/N]: ", "[y/N]: y\n")
    assert not output_differences(page.shown, said), said
    tables = execute(pair, new, "SELECT relname FROM pg_class WHERE relname IN ('kept', 'lost')")
    assert tables == [("kept",)]

    pair.start_agent(old)
    assert pair.wait_healthy() == new
    (aside,) = pair.events.named("set_aside", member=old)
    assert (Path(str(aside.body["path"])) / "PG_VERSION").exists()
    assert not pair.events.named("rejoin", member=old, how="rewind")


def test_dcs_restore_promotes_a_standby_that_lacks_commits(pair: Pair) -> None:
    old = pair.wait_healthy()
    (new,) = pair.standbys()
    execute(pair, old, "CREATE TABLE replicated (n int)")
    kill_node(pair, new)
    execute(pair, old, "CREATE TABLE alone (n int)")
    # The standby must learn that the primary went on alone, but not get its WAL.
    kill_node(pair, old)
    pair.start_agent(new)

    def knows() -> bool:
        loss = (pair.status(new) or {}).get("loss")
        return bool(loss and loss["lsn"] and f"{old}: the primary alone" in loss["rules"])

    wait_for("the standby knows that it may lack commits", knows, timeout=ASK_AGAIN)
    with operator(pair.zookeeper.host) as client:  # pyright: ignore
        client.delete(f"/service/{pair.scope()}/pgregent/register", recursive=True)  # pyright: ignore
    wait_for("the loss is seen", lambda: (pair.status(new) or {})["dcs"]["lost"], timeout=20)

    shown = pair.cli_of(new, "dcs", "restore")
    assert shown.code == 2 and "[loss_not_accepted]" in shown.err, shown.message
    assert pair.writable([new]) == []

    done = pair.cli_of(new, "dcs", "restore", "--accept-loss", timeout=90)
    assert done.code == 0, f"{done.message}\n{pair.tail()}"
    execute(pair, new, "INSERT INTO replicated VALUES (1)")
    assert f"{new} would be promoted" in shown.out
    assert f"the old primary {old} does not answer: it has to be stopped" in shown.out
    pair.start_agent(old)
    assert pair.wait_healthy() == new
