"""Tests a gate that runs on an application's host, with real agents and servers."""

import json
import os
import select
import signal
import urllib.error
import urllib.request
from pathlib import Path

import psycopg
import pytest

from pgregent.common.adapters.faults import frozen
from pgregent.entry.gate.proxy.sockets import listen_addresses
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.faults import HeldSession, some
from tests.rigs.cluster.local_gate import local_gate
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.processes import alive
from tests.rigs.cluster.writers import CREATE, Writers
from tests.rigs.ports import free_port
from tests.rigs.waiting import LIMIT_S, until

NAMES = ("n1", "n2", "n3")
_RECEIVER = "SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming'"
_COPIED = 50_000
_LARGE_COPY = f"COPY (SELECT n, repeat('x', 2000) FROM generate_series(0, {_COPIED}) n) TO STDOUT"
IMPATIENT = {"PGREGENT_TIMEOUT_FACTOR": "1"}


def through(cluster: ConfiguredCluster, port: int, host: str = "localhost") -> str:
    return cluster.with_password(host=host, port=port, target_session_attrs="any")


def server_port(conninfo: str) -> int:
    return execute(conninfo, "SELECT inet_server_port()")[0][0]


def wait_closed(session: psycopg.Connection) -> None:
    assert select.select([session.fileno()], [], [], LIMIT_S)[0], "the session hangs"
    with pytest.raises(psycopg.OperationalError):
        session.execute("SELECT 1")


@pytest.mark.postgresql(14)
def test_it_follows_a_failover_to_members_that_it_was_never_given(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, NAMES, {"synchronous_mode": "quorum"}) as cluster:
        state = cluster.base / "gate.json"
        given = {
            "PGREGENT_GATE_AGENTS": f"localhost:{cluster.rest['n1']},",
            "PGREGENT_GATE_STATE_FILE": str(state),
        }
        cluster.start("n1").wait_passing("/primary", "n1")
        with local_gate(cluster.base, **given) as gate:
            for host, port in listen_addresses(("localhost", gate.port)):
                assert server_port(through(cluster, port, host)) == cluster.ports["n1"]
            dsn = through(cluster, gate.port)
            cluster.start("n2", "n3").wait_healthy()
            until("a failover is possible", lambda: cluster.can_fail_over("n1"))
            until("the members are saved", lambda: all(n in state.read_text() for n in NAMES))
            execute(dsn, "CREATE TABLE kept AS SELECT 1 AS id")
            with psycopg.connect(dsn) as old, frozen(cluster.all_processes_of("n1")):
                wait_closed(old)
                execute(dsn, "INSERT INTO kept VALUES (2)")
                cluster.kill("n1")
        with local_gate(cluster.base, **given) as gate:
            dsn = through(cluster, gate.port)
            execute(dsn, "INSERT INTO kept VALUES (3)")
            assert execute(dsn, "SELECT id FROM kept ORDER BY id") == [(1,), (2,), (3,)]


@pytest.mark.postgresql(16)
def test_sessions_outlive_the_agents_but_not_their_servers(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, NAMES[:2], {"synchronous_mode": "quorum"}) as cluster:
        cluster.start("n1").wait_passing("/primary", "n1")
        cluster.start("n2").wait_healthy()
        agent = f"--agent={cluster.members['n1'].api_url}"
        with local_gate(cluster.base, agent, "--hold-timeout=30", **IMPATIENT) as gate:
            writes, reads = through(cluster, gate.port), through(cluster, gate.read_only_port)
            until("reads go to n2", lambda: server_port(reads) == cluster.ports["n2"])
            with HeldSession(writes) as writer, HeldSession(reads) as reader:
                with frozen([some(cluster.node("n2").agent, "agent")]):
                    until("reads go to n1", lambda: server_port(reads) == cluster.ports["n1"])
                    assert reader.intact()
                for name in cluster.names:
                    os.kill(some(cluster.node(name).agent, "agent"), signal.SIGUSR1)
                    cluster.restart_agent(name)
                    cluster.wait_healthy()
                until("reads go to n2", lambda: server_port(reads) == cluster.ports["n2"])
                assert (writer.intact(), reader.intact()) == (True, True)
            everything = cluster.all_processes_of("n1") | cluster.all_processes_of("n2")
            with psycopg.connect(writes) as one, psycopg.connect(reads) as two, frozen(everything):
                wait_closed(one)
                wait_closed(two)


@pytest.mark.postgresql(17)
def test_readers_outlive_the_primary_and_get_in_without_one(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, NAMES, {"synchronous_mode": "quorum"}) as cluster:
        cluster.start("n1").wait_passing("/primary", "n1")
        cluster.start("n2", "n3").wait_healthy()
        with local_gate(cluster.base, f"--agent={cluster.members['n1'].api_url}") as gate:
            reads = through(cluster, gate.read_only_port)
            until("reads go to a standby", lambda: server_port(reads) != cluster.ports["n1"])
            with HeldSession(reads) as one, HeldSession(reads) as two:
                assert cluster.cli("restart", cluster.scope, "n1", "--force").code == 0
                cluster.wait_healthy()
                until("a failover is possible", lambda: cluster.can_fail_over("n1"))
                cluster.kill("n1")
                execute(through(cluster, gate.port), "SELECT 1")
                assert (one.intact(), two.intact()) == (True, True)
            assert cluster.cli("pause", "--wait").code == 0
            primary = cluster.primary()
            [standby] = {"n2", "n3"} - {primary}
            cluster.kill(primary)
            until("the standby has no upstream", lambda: not cluster.sql(standby, _RECEIVER))
            assert server_port(reads) == cluster.ports[standby]


@pytest.mark.postgresql(19)
def test_a_gate_without_news_admits_clients_and_says_so(bin_dir: Path) -> None:
    def health() -> dict[str, str]:
        with urllib.request.urlopen(f"http://127.0.0.1:{status}/health") as answer:
            return json.load(answer)["problems"]

    def gates() -> list[str]:
        report = json.loads(cluster.cli("doctor", "--format=json").out)
        return [one["name"].rpartition(":")[2] for one in report["gates"]]

    status = free_port()
    with ConfiguredCluster(bin_dir, NAMES[:1]) as cluster:
        cluster.start().wait_passing("/primary")
        options = (f"--agent={cluster.members['n1'].api_url}", f"--listen-status={status}")
        with local_gate(cluster.base, *options) as gate:
            dsn = through(cluster, gate.port)
            assert server_port(dsn) == cluster.ports["n1"]
            assert (health(), gates()) == ({}, [str(gate.port)])
            with frozen([some(cluster.node("n1").agent, "agent")]):
                until("the gate has no news", lambda: "no_news" in health())
                execute(dsn, "CREATE TABLE without_news ()")
                with frozen([cluster.postmaster("n1")]), pytest.raises(urllib.error.HTTPError):
                    health()
            until("the gate has news", lambda: not health())


def test_a_restart_of_the_gate_ends_no_session_and_refuses_no_connection(
    bin_dir: Path, tmp_path: Path
) -> None:
    """The gate keeps running while its new program is broken."""
    with ConfiguredCluster(bin_dir, NAMES[:2], {"synchronous_mode": "quorum"}) as cluster:
        cluster.start("n1").wait_passing("/primary", "n1")
        cluster.start("n2").wait_healthy()
        agent = f"--agent={cluster.members['n1'].api_url}"
        with local_gate(cluster.base, agent, PYTHONPATH=str(tmp_path)) as gate:
            writes, reads = through(cluster, gate.port), through(cluster, gate.read_only_port)
            execute(writes, CREATE)
            until("reads go to n2", lambda: server_port(reads) == cluster.ports["n2"])
            with psycopg.connect(writes) as writer, psycopg.connect(reads) as reader:
                writer.execute("CREATE TABLE begun_before AS SELECT 1")
                broken = tmp_path / "uvloop.py"
                broken.write_text("raise ImportError('half installed')")
                os.kill(gate.pid, signal.SIGUSR1)
                gate.wait_logged("half installed")
                writer.execute("SELECT 1")
                broken.unlink()
                with Writers(writes) as busy:
                    for restarts in range(1, 4):
                        os.kill(gate.pid, signal.SIGUSR1)
                        while gate.log.read_text().count("continuing") < restarts:
                            execute(writes, "SELECT 1")
                assert {attempt.outcome for attempt in busy.history} == {"ok"}
                writer.commit()
                with reader.cursor().copy(_LARGE_COPY) as copy:
                    for number, row in enumerate(copy.rows()):
                        assert int(row[0]) == number
                        if number == _COPIED // 10:
                            os.kill(gate.pid, signal.SIGUSR1)
                os.kill(gate.pid, signal.SIGTERM)
                gate.wait_logged("waiting up to")
                writer.execute("INSERT INTO begun_before VALUES (2)")
            until("the gate ends with its last session", lambda: not alive(gate.pid))
