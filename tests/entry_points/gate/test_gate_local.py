"""Tests a gate that runs on an application's host, with real agents and servers."""

import os
import select
import signal
from pathlib import Path

import psycopg
import pytest

from pgregent.adapters.entry.sockets import listen_addresses
from pgregent.adapters.faults import frozen
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.faults import HeldSession, some
from tests.rigs.cluster.local_gate import local_gate
from tests.rigs.cluster.nodes import execute
from tests.rigs.releases import source_of
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.postgresql(15)

NAMES = ("n1", "n2", "n3")
IMPATIENT = {"PGREGENT_TIMEOUT_FACTOR": "1"}


def through(cluster: ConfiguredCluster, port: int, host: str = "localhost") -> str:
    return cluster.with_password(host=host, port=port, target_session_attrs="any")


def server_port(conninfo: str) -> int:
    return execute(conninfo, "SELECT inet_server_port()")[0][0]


def wait_closed(session: psycopg.Connection) -> None:
    assert select.select([session.fileno()], [], [], LIMIT_S)[0], "the session hangs"
    with pytest.raises(psycopg.OperationalError):
        session.execute("SELECT 1")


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


@pytest.mark.needs("git")
def test_a_primary_of_an_older_release_is_reached(bin_dir: Path, tmp_path: Path) -> None:
    with ConfiguredCluster(bin_dir, NAMES[:2]) as cluster:
        cluster.start("n1", release=source_of("7fdf951", tmp_path)).wait_passing("/primary", "n1")
        agents = [f"--agent={member.api_url}" for member in cluster.members.values()]
        with local_gate(cluster.base, *agents) as gate:
            gate.wait_logged("release")
            cluster.start("n2").wait_passing("/replica", "n2")
            assert server_port(through(cluster, gate.port)) == cluster.ports["n1"]
