"""`pgregent up` says `ready` only when a failover would work. All servers are real."""

import os
import signal
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import psycopg
import pytest
import yaml

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.status import Status
from pgregent.member.agent.state_file import SLOTS
from pgregent.setup.up.plan import UpOptions
from pgregent.setup.up.prepare import prepare
from pgregent.setup.up.ready import failover_obstacle
from tests.rigs.api.statuses import status_with
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.processes import send
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(18)

# Fails when the file exists, and the agent goes on to its next method.
HOLD_CLONE = """#!/bin/sh
until [ -e "$0.released" ]; do sleep 0.1; done
exit 1
"""


class Starting:
    """A cluster whose `up` runs while the test goes on. Its clones wait for `release_clones`."""

    def __init__(self, cluster: Cluster, pool: ThreadPoolExecutor, options: UpOptions) -> None:
        self.cluster, self._pool = cluster, pool
        self.files, lock = prepare(cluster.dir, options)
        lock.release()
        self._hold = cluster.base / "hold-clone"
        self._hold.write_text(HOLD_CLONE)
        self._hold.chmod(0o755)
        methods = {
            "create_replica_methods": ["hold", "basebackup"],
            "hold": {"command": str(self._hold)},
        }
        self.edit(lambda content: content["postgresql"].update(methods))

    def edit(self, change: Callable[[Any], object]) -> None:
        for node in self.files.nodes:
            file = self.files.agent_file(node.name)
            content = yaml.safe_load(file.read_text())
            change(content)
            file.write_text(yaml.safe_dump(content))

    def release_clones(self) -> None:
        self._hold.with_suffix(".released").touch()

    def start_unready(self, waiting_for: str) -> Future[Any]:
        """Run `up`, and check that it lets the application write, says what it is waiting for, and
        is not ready. Return the future of `ready`."""
        kinds = ("writable", "progress", "ready")
        before = {kind: len(self.cluster.ever(kind)) for kind in kinds}
        ready = self._pool.submit(self.cluster.start)

        def said(kind: str) -> list[dict[str, Any]]:
            return [event.body for event in self.cluster.ever(kind)[before[kind] :]]

        def is_waiting() -> object:
            return said("writable") and any(waiting_for in e["why"] for e in said("progress"))

        until("`up` is waiting, or ready", lambda: is_waiting() or said("ready"))
        assert not said("ready")
        (writable,) = said("writable")
        execute(writable["dsn"], "CREATE TABLE IF NOT EXISTS kept AS SELECT 42")
        assert not said("ready")
        return ready


@pytest.fixture
def starting(bin_dir: Path) -> Iterator[Callable[..., Starting]]:
    # Closing the cluster ends a `start` that still waits in the pool.
    with ThreadPoolExecutor(1) as pool, ExitStack() as clusters:

        def make(nodes: int, sites: str | None = None) -> Starting:
            cluster = Cluster(bin_dir, nodes)
            clusters.callback(cluster.close)
            options = UpOptions(
                nodes=nodes, bin_dir=bin_dir, entry_port=0, port_base=0, sites=sites
            )
            return Starting(cluster, pool, options)

        yield make


def assert_a_kill_causes_a_failover(cluster: Cluster, primary: str) -> None:
    before = len(cluster.ever("primary"))
    send(cluster.postgres_processes(primary), signal.SIGKILL)
    (successor, *_) = until("a primary accepts writes", lambda: cluster.ever("primary")[before:])
    assert successor.body["member"] != primary


@pytest.mark.parametrize(
    ("nodes", "sites", "mode"),
    [(3, None, "quorum"), (2, "a,b", "quorum"), (2, None, "off")],
    ids=["three nodes", "two sites", "asynchronous"],
)
def test_ready_waits_for_a_clone_and_then_a_kill_causes_a_failover(
    starting: Callable[..., Starting], nodes: int, sites: str | None, mode: str
) -> None:
    up = starting(nodes, sites)
    up.edit(lambda content: content["bootstrap"]["dcs"].update(synchronous_mode=mode))
    ready = up.start_unready("is being cloned")
    up.release_clones()
    assert_a_kill_causes_a_failover(up.cluster, ready.result().body["primary"])
    rows = until(
        "the entry point reaches the new primary",
        lambda: execute(up.cluster.dsn, "SELECT * FROM kept"),
        ignoring=psycopg.OperationalError,
    )
    assert rows == [(42,)]


def test_an_existing_cluster_is_not_ready_while_it_is_paused_or_its_standby_cannot_start(
    starting: Callable[..., Starting],
) -> None:
    up = starting(2)
    up.release_clones()
    up.cluster.start()
    assert up.cluster.cli("pause", "--wait").code == 0
    os.kill(up.cluster.up_pid, signal.SIGKILL)
    up.cluster.reap_up()
    ready = up.start_unready("paused")
    assert up.cluster.cli("resume").code == 0
    assert_a_kill_causes_a_failover(up.cluster, ready.result().body["primary"])

    primary = up.cluster.wait_healthy()
    until("the old primary could take over", lambda: up.cluster.can_fail_over(primary))
    (standby,) = up.cluster.standbys()
    assert up.cluster.stop() == 0
    for name in SLOTS:
        (up.files.state_dir(standby) / name).write_text("damaged")
    up.start_unready(f"{standby} does not answer")
    assert up.cluster.stop() == 2


def test_a_single_node_is_ready_when_the_application_can_write(bin_dir: Path) -> None:
    with Cluster(bin_dir, 1) as cluster:
        execute(cluster.dsn, "CREATE TABLE kept (id int)")
        query = "SELECT rolsuper, rolreplication FROM pg_roles WHERE rolname = current_user"
        assert execute(cluster.dsn, query) == [(False, False)]
        assert not cluster.ever("writable")


def status(**changed: object) -> Status:
    usual = {"term": 2, "candidates": ["n2"], "succession": "what the agent says"}
    return status_with(**usual | changed)


@pytest.mark.parametrize(
    ("primary", "standby"),
    [
        (None, status()),
        (status(serving=False, why="it is starting"), status()),
        (status(candidates=[]), status()),
        (status(), None),
        (status(), status(candidates=[])),
        (status(), status(term=1)),
    ],
)
def test_the_primary_and_a_standby_both_have_to_report_a_candidate(
    primary: Status | None, standby: Status | None
) -> None:
    assert failover_obstacle(Statuses({"n1": status(), "n2": status(), "n3": None})) is None
    assert failover_obstacle(Statuses({"n1": primary, "n2": standby, "n3": None}))
