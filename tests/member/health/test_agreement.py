"""On a cluster of `up`, each member's page, `why`, `list`, `top` and `doctor` give one verdict."""

import json
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

from pgregent.operations.client.health import headline
from pgregent.operations.client.target import find_target
from tests.operations.doctor.conditions import altered, run
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.waiting import LIMIT_S, until


def pages(cluster: Cluster) -> Iterator[Any]:
    """Open each member's page, and yield the first verdict that it gets."""
    for host, port in find_target(str(cluster.dir), None).agents.values():
        with urllib.request.urlopen(f"http://{host}:{port}/ui/stream", timeout=LIMIT_S) as stream:
            next(line for line in stream if line == b"event: cluster\n")
            yield json.loads(stream.readline().removeprefix(b"data: "))["health"]


def all_say(cluster: Cluster, *expected: str) -> None:
    """Wait until all pages have this level, first kind and members, and then ask the commands."""

    def agreed() -> Any:
        shown = list(pages(cluster))
        for health in shown:
            first = [w for fact in health["facts"][:1] for w in (fact["kind"], *fact["members"])]
            assert (health["level"], *first) == expected, health
        return shown

    shown = until(f"{expected} on all pages", agreed, ignoring=AssertionError)
    (line,) = {headline(health) for health in shown}
    for command in ("why", "list", "top", "doctor"):
        assert line in " ".join(cluster.cli(command).out.split()), command


@contextmanager
def paused_replay(cluster: Cluster, names: list[str]) -> Iterator[None]:
    for name in names:
        run(cluster, name, "SELECT pg_wal_replay_pause()")
    yield
    for name in names:
        run(cluster, name, "SELECT pg_wal_replay_resume()")


def test_faults_and_their_repair(cluster: Cluster) -> None:
    primary = cluster.wait_healthy()
    standbys = sorted(cluster.standbys())
    all_say(cluster, "ok")
    with paused_replay(cluster, standbys):
        all_say(cluster, "critical", "no_candidate", *standbys)
    with altered(cluster, primary, default_transaction_read_only="on"):
        all_say(cluster, "critical", "read_only", primary)
    all_say(cluster, "ok")
    record = json.loads(cluster.cli("history", "--record", "--format", "json").out)
    assert [row["Cause"] for row in record].count("read_only") == 1


def test_a_finding_of_the_probes_begins_and_ends_with_doctor(cluster: Cluster) -> None:
    cluster.wait_healthy()
    standby = cluster.standbys()[0]
    with altered(cluster, standby, default_transaction_read_only="on"):
        assert cluster.cli("doctor").code == 1
        all_say(cluster, "warning", "read_only", standby)
    assert cluster.cli("doctor").code == 0
    all_say(cluster, "ok")


def test_planned_work_is_never_an_outage(cluster: Cluster) -> None:
    cluster.wait_healthy()
    agents = find_target(str(cluster.dir), None).agents
    for command in ("switchover", "restart"):
        seen = set[tuple[str, str]]()
        with ThreadPoolExecutor() as pool:
            running = pool.submit(cluster.cli, command, "--force")
            while not running.done():
                for health in (cluster.status(name)["health"] for name in agents):
                    seen |= {("level", health["level"]), ("headline", health["headline"])}
                    seen |= {("work", one["kind"]) for one in health["planned"]}
                    critical = [fact for fact in health["facts"] if fact["level"] == "critical"]
                    assert not critical, (critical, health["planned"])
        assert running.result().code == 0
        assert ("work", command) in seen, seen
        cluster.wait_healthy()


def test_a_failing_archive(cluster: Cluster) -> None:
    primary = cluster.wait_healthy()
    changes = ("--pg", "archive_mode=on", "--pg", "archive_command=/bin/false")
    assert cluster.cli("edit-config", "--force", *changes).code == 0
    assert cluster.cli("restart", "--force").code == 0
    run(cluster, primary, "CREATE TABLE archived ()", "SELECT pg_switch_wal()")
    all_say(cluster, "warning", "archive_failing", primary)
