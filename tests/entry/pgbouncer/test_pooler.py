"""Tests on a cluster of `pgregent up --pooler` that planned changes fail no transaction, even for
clients that never retry."""

import base64
import json
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.request import Request, urlopen

import psycopg
import pytest

from pgregent.common.adapters import faults
from pgregent.operations.drill.writers import Client, Pace, Writers, create_table
from pgregent.setup.up.agent_file import REST_USER
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import some
from tests.rigs.cluster.processes import alive, send
from tests.rigs.cluster.ways_to_ask import soon
from tests.rigs.waiting import LIMIT_S, until

pytestmark = [pytest.mark.needs("pgbouncer"), pytest.mark.postgresql(18)]

PACE = Pace(rate=20, connect_timeout=LIMIT_S, query_timeout=LIMIT_S)


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Cluster]:
    with Cluster(bin_dir, arguments=["--pooler"]) as found:
        with psycopg.connect(found.dsn, autocommit=True) as conn:
            conn.execute(create_table("pooled"))
        yield found


def wait_write(writers: Writers) -> None:
    began = time.monotonic()
    until("a write", lambda: writers.acknowledged_since(began))


def test_planned_changes_fail_no_transaction(cluster: Cluster) -> None:
    with psycopg.connect(cluster.superuser(cluster.wait_healthy()), autocommit=True) as conn:
        conn.execute("CREATE ROLE other LOGIN PASSWORD 'looked up' IN ROLE app")
    other = cluster.with_password(user="other", password="looked up")
    clients = [
        Client(number=n, conninfo=dsn, pace=PACE)
        for n, dsn in enumerate([cluster.dsn, other] * 2, 1)
    ]
    with Writers("pooled", clients) as writers:
        for words in (["switchover"], ["restart", "--role", "primary"]):
            wait_write(writers)
            done = cluster.cli(*words, "--force")
            assert done.code == 0, done.message
            primary = cluster.wait_healthy()
        agent = some(cluster.node(primary).agent, "agent")
        send([agent], signal.SIGTERM)
        cluster.wait_gone({agent})
        wait_write(writers)
    assert [attempt for attempt in writers.history if attempt.outcome != "ok"] == []


@pytest.mark.parametrize("scheduled", [False, True])
def test_a_switchover_by_rest_fails_no_transaction(cluster: Cluster, scheduled: bool) -> None:
    primary = cluster.wait_healthy()
    password = (cluster.dir / "secrets" / "restapi").read_text().strip()
    login = base64.b64encode(f"{REST_USER}:{password}".encode()).decode()
    clients = [Client(number=n, conninfo=cluster.dsn, pace=PACE) for n in (1, 2)]
    with Writers("pooled", clients) as writers:
        wait_write(writers)
        body = {"leader": primary}
        if scheduled:
            body["scheduled_at"] = soon(6)
        url = f"{cluster.members[primary].api_url}/switchover"
        request = Request(url, json.dumps(body).encode(), {"Authorization": f"Basic {login}"})
        with urlopen(request, timeout=LIMIT_S) as answer:
            assert answer.status == (202 if scheduled else 200)
        standbys = cluster.members.keys() - {primary}
        until("another primary", lambda: cluster.writable(standbys))
        wait_write(writers)
    assert [attempt for attempt in writers.history if attempt.outcome != "ok"] == []


def test_a_long_transaction_is_named_and_ended_only_on_request(cluster: Cluster) -> None:
    primary = cluster.wait_healthy()
    conn = psycopg.connect(cluster.dsn, application_name="report")
    ((pid,),) = conn.execute("SELECT pg_backend_pid()").fetchall()
    with Writers("pooled", [Client(number=1, conninfo=cluster.dsn, pace=PACE)]) as writers:
        done = cluster.cli("restart", primary, "--force")
        assert done.code == 1
        assert f"process {pid} (user 'app', database 'app', application 'report'" in done.message
        conn.execute("SELECT 1")
        done = cluster.cli("switchover", "--terminate", "--force")
        assert done.code == 0, done.message
        wait_write(writers)
    with pytest.raises(psycopg.OperationalError):
        conn.execute("SELECT 1")
    assert [attempt for attempt in writers.history if attempt.outcome != "ok"] == []


def test_no_connection_to_a_frozen_primary_remains(cluster: Cluster) -> None:
    primary = cluster.wait_healthy()
    conn = psycopg.connect(cluster.dsn)
    conn.execute("SELECT 1")
    frozen = faults.frozen(sorted(cluster.all_processes_of(primary)))
    with Writers("pooled", [Client(number=1, conninfo=cluster.dsn, pace=PACE)]) as writers, frozen:
        wait_write(writers)
        with pytest.raises(psycopg.OperationalError):
            conn.execute("SELECT 1")


def test_the_same_directory_runs_without_the_pooler(cluster: Cluster) -> None:
    cluster.wait_healthy()
    pids, pooled = cluster.ps(), cluster.cli("dsn").out.strip()
    assert pooled == cluster.dsn
    assert cluster.stop() == 0
    assert not alive(pids["pooler"]) and not alive(pids["watcher"])
    cluster.arguments = ()
    cluster.start()
    entry = json.loads((cluster.dir / "cluster.json").read_text())["entry"]["port"]
    assert f"port={entry} " in cluster.cli("dsn").out and f"port={entry} " not in pooled
    assert "pooler" not in cluster.ps()
