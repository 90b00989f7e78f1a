"""Tests the short lease of an asynchronous primary on real servers. The tests take turns on
three, two and five members."""

import asyncio
import json
import signal
import time
from collections.abc import Callable, Generator, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import psycopg
import pytest

from pgregent.common.adapters.faults import frozen, kill_at_once
from tests.rigs.chaos.cluster import ChaosCluster
from tests.rigs.chaos.nemesis import state_of
from tests.rigs.chaos.old_primary import TABLE, OldPrimaryClients, Row
from tests.rigs.chaos.settings import Settings
from tests.rigs.chaos.side_by_side import SideBySide
from tests.rigs.cluster.faults import HeldSession, kill_node, some
from tests.rigs.cluster.leases import short_lease_standbys
from tests.rigs.cluster.processes import send
from tests.rigs.waiting import LIMIT_S, until

pytestmark = [
    pytest.mark.timing,
    pytest.mark.needs("namespaces", "etcd", "haproxy"),
    pytest.mark.rotates("clusters"),
]

SIZES = [
    pytest.param((3,), id="3"),
    pytest.param((2,), id="2", marks=pytest.mark.exhaustive),
    pytest.param((5,), id="5", marks=pytest.mark.exhaustive),
]
DEFAULT_LEASE = 5.0
LONG_LEASE = 300.0
"""Far more than any test waits, so a failover shows that the short lease was used."""
RESET = "reject with tcp reset"
ICMP = "reject with icmp type port-unreachable"

Fault = Callable[[ChaosCluster, str], AbstractContextManager[object]]


@pytest.fixture(scope="module", params=SIZES)
def clusters(request: pytest.FixtureRequest, bin_dir: Path) -> Iterator[SideBySide]:
    settings = Settings(dcs="etcd", synchronous=False, standby_grace=5.0)
    with SideBySide(bin_dir, (replace(settings, nodes=size) for size in request.param)) as found:
        yield found


def settle(cluster: ChaosCluster, lease: float) -> str:
    """Wait until this lease and the short lease are in force for all members; return the
    primary."""
    primary = asyncio.run(cluster.wait_redundant(LIMIT_S))
    if cluster.settings.lease != lease:
        cluster.set_lease(lease)

    def is_in_force() -> bool:
        leases = [rule["lease"] for rule in register(cluster, primary).get("rules", [])]
        return leases == [lease] and holders(cluster, primary) == len(cluster.names) - 1

    until("the short lease is in force", is_in_force, every=0.2)
    return primary


def register(cluster: ChaosCluster, name: str) -> dict[str, Any]:
    return cluster.status(name).get("register") or {}


def holders(cluster: ChaosCluster, primary: str) -> int | None:
    return short_lease_standbys(cluster.members[primary].api_url)


def suspensions(cluster: ChaosCluster, name: str) -> list[str]:
    file = cluster.members[name].data_dir.with_name("data.pgregent") / "events.jsonl"
    events = map(json.loads, file.read_text().splitlines())
    return [event["why"] for event in events if event["event"] == "suspended"]


def commit(conn: psycopg.Connection[Any]) -> None:
    conn.execute("SELECT pg_logical_emit_message(true, 'test', '')")


# No failover, and no session is cut


@contextmanager
def undisturbed(cluster: ChaosCluster, *, suspends: bool = False) -> Generator[str]:
    """Yield the primary. Afterwards it is in the same term, with the same sessions. A suspended
    primary is killed when its lease ends, so a busy machine needs a longer one."""
    lease = LONG_LEASE if suspends else DEFAULT_LEASE
    primary = settle(cluster, lease)
    term, before = register(cluster, primary)["term"], len(suspensions(cluster, primary))
    paths = {"direct": cluster.direct(primary), **cluster.entries()}
    with ExitStack() as stack:
        sessions = {path: stack.enter_context(HeldSession(to)) for path, to in paths.items()}
        yield primary
        assert settle(cluster, lease) == primary
        assert register(cluster, primary)["term"] == term
        assert [path for path, session in sessions.items() if not session.intact()] == []
    suspended = suspensions(cluster, primary)[before:]
    print(f"{len(cluster.names)} members: {suspended or 'not suspended'}")
    assert suspended or not suspends


def test_a_blackout_of_half_a_second(clusters: SideBySide) -> None:
    def run(cluster: ChaosCluster) -> None:
        with undisturbed(cluster):
            cluster.net.black_out(0.5)
            time.sleep(2.0)  # An election would have begun by now.

    clusters.each(run)


@pytest.mark.exhaustive
@pytest.mark.parametrize("leases", [3, 12])
def test_a_dcs_outage_of_several_leases(clusters: SideBySide, leases: int) -> None:
    def run(cluster: ChaosCluster) -> None:
        with (
            undisturbed(cluster) as primary,
            psycopg.connect(cluster.direct(primary), autocommit=True) as conn,
        ):
            cluster.net.split(cluster.dcs_servers, cluster.names)
            end = time.monotonic() + leases * DEFAULT_LEASE
            while time.monotonic() < end:
                commit(conn)
                time.sleep(0.5)
            cluster.net.mend()

    clusters.each(run)


@pytest.mark.exhaustive
def test_a_killed_agent_that_is_back_within_the_lease(clusters: SideBySide) -> None:
    """The next agent has done its imports beforehand."""

    def run(cluster: ChaosCluster) -> None:
        with undisturbed(cluster, suspends=True) as primary:
            old = cluster.services.by_name[primary]
            new = replace(old, process=None)
            (cluster.base / f"wait-{primary}").touch()
            new.start()
            cluster.services.by_name[primary] = new
            agent = some(new.pid, "agent")
            until("the next agent waits", lambda: state_of(agent) == "T")
            kill_at_once([some(old.pid, "agent")])
            time.sleep(2.0)
            assert old.pid is None
            send([agent], signal.SIGCONT)

    clusters.each(run)


def test_an_agent_that_is_stopped_for_three_seconds(clusters: SideBySide) -> None:
    def run(cluster: ChaosCluster) -> None:
        with (
            undisturbed(cluster, suspends=True) as primary,
            frozen([some(cluster.node(primary).agent, "agent")]),
        ):
            time.sleep(3.0)

    clusters.each(run)


@pytest.mark.exhaustive
def test_a_killed_standby(clusters: SideBySide) -> None:
    def run(cluster: ChaosCluster) -> None:
        with undisturbed(cluster) as primary:
            seq = register(cluster, primary)["seq"]
            kill_node(cluster, next(name for name in cluster.names if name != primary))
            until("the promise is revoked", lambda: register(cluster, primary).get("seq", 0) > seq)

    clusters.each(run)


# The old primary acknowledges nothing after the new one's first commit


def firewall(incoming: str, outgoing: str) -> Fault:
    """A firewall between the primary and all but its clients."""

    def fault(cluster: ChaosCluster, primary: str) -> AbstractContextManager[None]:
        others = {*cluster.names, *cluster.dcs_servers} - {primary}
        return cluster.net.firewall(primary, others, incoming, outgoing)

    return fault


@contextmanager
def only_sends_to_standbys(cluster: ChaosCluster, primary: str) -> Generator[None]:
    cluster.net.split([primary], cluster.dcs_servers)
    with firewall("drop", "accept")(cluster, primary):
        yield
    cluster.net.mend()


@contextmanager
def agent_and_guard_killed(cluster: ChaosCluster, primary: str) -> Generator[None]:
    node = cluster.node(primary)
    kill_at_once([some(node.agent, "agent"), some(node.guard, "guard")])
    yield


FAULTS: dict[str, tuple[Fault, float]] = {
    # Its write that revokes the promises may reach the DCS. Then the full lease applies.
    "only_sends": (firewall("drop", "accept"), DEFAULT_LEASE),
    "only_sends_to_standbys": (only_sends_to_standbys, LONG_LEASE),
    "only_receives": (firewall("accept", "drop"), LONG_LEASE),
    "isolated": (firewall("drop", "drop"), LONG_LEASE),
    "tcp_reset": (firewall(RESET, RESET), LONG_LEASE),
    "icmp_error": (firewall(ICMP, ICMP), LONG_LEASE),
    "agent_and_guard_killed": (agent_and_guard_killed, LONG_LEASE),
}


def commit_if_promoted(conns: dict[str, psycopg.Connection[Any]]) -> str:
    """Insert a row on the first of these standbys that is promoted; return its name, or ""."""
    insert = f"INSERT INTO {TABLE} VALUES ('new primary', 0)"
    for name, conn in conns.items():
        if conn.execute("SELECT pg_is_in_recovery()").fetchone() == (False,):
            conn.execute(insert)
            return name
    return ""


def rows(cluster: ChaosCluster, name: str) -> list[Row]:
    with psycopg.connect(cluster.direct(name)) as conn:
        return conn.execute(f"SELECT client, n FROM {TABLE} ORDER BY 1, 2").fetchall()


WIDER = {"icmp_error", "only_sends_to_standbys", "only_receives"}
"""Variants of `tcp_reset` and `only_sends`."""


@pytest.mark.parametrize(
    "name", [pytest.param(n, marks=[pytest.mark.exhaustive] * (n in WIDER)) for n in FAULTS]
)
def test_the_old_primary_stops_first(clusters: SideBySide, name: str) -> None:
    fault, lease = FAULTS[name]

    def run(cluster: ChaosCluster) -> None:
        old = settle(cluster, lease)
        clients = OldPrimaryClients(cluster.direct(old), cluster.base / "release")
        with ExitStack() as stack:
            standbys = {
                member: stack.enter_context(psycopg.connect(conninfo, autocommit=True))
                for member, conninfo in cluster.direct_all().items()
                if member != old
            }
            clients.start()
            # The load of their start can delay a standby, which loses its promise for some seconds.
            until("all standbys have a promise", lambda: holders(cluster, old) == len(standbys))
            stack.enter_context(fault(cluster, old))
            began = time.monotonic()
            new = until("a failover", lambda: commit_if_promoted(standbys), every=0.01)
            first_commit = time.monotonic()
            clients.release()
            time.sleep(0.3)  # The fault lasts until the long statements could have committed.
        until("the old primary's sessions end", clients.have_ended)
        last = max(clients.acknowledged.values())
        print(
            f"{len(cluster.names)} members, {name}: the old primary's last commit after "
            f"{last - began:.2f} s, the new one's first after {first_commit - began:.2f} s"
        )
        assert [row for row, at in clients.acknowledged.items() if at >= first_commit] == []
        assert asyncio.run(cluster.wait_redundant(LIMIT_S)) == new
        kept = rows(cluster, new)
        # A fast client's last commit may have been replicated without being acknowledged.
        sent = {(client, n + more) for client, n in clients.acknowledged for more in (0, 1)}
        assert set(kept) - sent == {("new primary", 0)}
        until(
            "all members have the same rows",
            lambda: all(rows(cluster, member) == kept for member in cluster.names),
        )

    clusters.each(run)
