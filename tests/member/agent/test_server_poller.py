"""Tests how often an agent polls its server, logs in to it, and reads the DCS."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.ports.postgres import PostgresServer
from pgregent.core.events import Observed
from pgregent.core.state import State
from pgregent.core.state.peer import Peer
from pgregent.core.state.roles import Standby
from pgregent.core.timing import HEARTBEAT, with_failover_timeout
from pgregent.core.types.observation import Fault, PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import SLOT_UNPROTECTED
from pgregent.core.types.record import Suspicion
from pgregent.core.types.register import UPGRADING, Position, Upgrade
from pgregent.member.agent import server_poller
from pgregent.member.agent.dcs_link import DcsLink
from pgregent.member.agent.execute import Executor
from pgregent.member.agent.server_poller import ServerPoller
from tests.member.agent.parts import Clock, Port, settle
from tests.rigs.api.members import (
    END,
    N1,
    N2,
    N3,
    NOW,
    PRIMARY,
    REGISTER,
    STANDBY,
    primary,
    record,
    standby,
    with_register,
)

CAUGHT_UP = replace(STANDBY, position=Position(3, END), replay_lsn=END)
HANGS = Fault(text="it hangs", seconds=0.1, of_disk=True)
SELDOM = 1.0
USUAL = 0.5
OFTEN = 0.04
DETACHED = replace(STANDBY, streaming=False)


def settled(state: State, *, timeout: float = 6.0, interval: float = 0.5) -> State:
    """Return the state with this failover timeout, and with peers that report this interval."""
    state.settings = with_failover_timeout(state.settings, timeout)
    state.agent.settled = True
    for peer in state.peers.values():
        peer.record = peer.record and replace(peer.record, interval=interval)
    return state


async def next_poll(state: State) -> float:
    """Return the seconds that a poller waits after its first poll."""
    waits: list[float] = []

    class Poller(ServerPoller):
        async def _wait(self, seconds: float) -> None:
            waits.append(seconds)

    async def observe() -> Postgres:
        if waits:
            raise EOFError
        return state.postgres

    parts: Any = SimpleNamespace(
        observe=observe, wait_until_idle=lambda _: asyncio.sleep(0), now=lambda: NOW
    )
    with pytest.raises(EOFError):
        await Poller(state, parts, parts, parts, lambda _: None).run()
    return sum(waits)


async def test_only_a_standby_with_a_long_timeout_is_polled_seldom() -> None:
    assert await next_poll(settled(standby(postgres=CAUGHT_UP))) == SELDOM
    assert await next_poll(settled(standby(postgres=CAUGHT_UP), timeout=1.0)) == USUAL
    assert await next_poll(settled(standby())) == USUAL  # It has WAL to replay.
    assert await next_poll(settled(primary())) == USUAL


async def test_a_sign_of_a_fault_on_either_side_shortens_a_standbys_intervals() -> None:
    assert await next_poll(settled(standby(postgres=replace(STANDBY, fault=HANGS)))) == USUAL
    assert await next_poll(settled(standby(), interval=HEARTBEAT)) == USUAL


def test_new_wal_on_the_primary_calls_for_a_poll() -> None:
    state = settled(standby())
    unused: Any = None
    poller = ServerPoller(state, unused, unused, Clock(), unused)
    state.server.observed_at = NOW - 0.5
    assert not poller.is_wanted_after(record(N1, PRIMARY))
    state.peers["n1"].advanced_at = NOW
    assert poller.is_wanted_after(record(N1, PRIMARY))


def test_a_shorter_interval_of_the_primary_ends_a_long_wait_for_the_next_poll() -> None:
    unused: Any = None
    for interval in (0.5, HEARTBEAT):
        state = settled(standby(), interval=interval)
        state.server.observed_at = NOW - 0.7
        poller = ServerPoller(state, unused, unused, Clock(), unused)
        assert poller.is_wanted_after(record(N1, PRIMARY)) is (interval == HEARTBEAT)


@pytest.mark.parametrize(("is_settled", "expected"), [(False, 1.0), (True, 2.0)])
async def test_a_settled_member_reads_the_dcs_half_as_often(
    is_settled: bool, expected: float
) -> None:
    state = settled(standby(), timeout=9.0)
    waits: list[float] = []

    class Link(DcsLink):
        async def _read(self) -> None:
            if waits:
                raise EOFError

        async def _wait_for_change(self, seconds: float) -> None:
            waits.append(seconds)

    unused: Any = None
    clock: Any = SimpleNamespace(now=lambda: sum(waits))
    state.agent.settled = is_settled
    with pytest.raises(EOFError):
        await Link(state, unused, unused, clock, unused, check_unused=unused).read_forever()
    assert sum(waits) == expected


async def test_a_primary_is_polled_often_while_its_commits_may_be_waiting() -> None:
    closed, changing, unheard = primary(), primary(), primary()
    closed.server.closed_to_clients = True
    with_register(changing, sync_sets=REGISTER.sync_sets * 2)
    with_register(unheard, sync_sets=(replace(REGISTER.sync_set, members=(N2, N3)),))
    unheard.peers["n2"].heard_at = NOW - 0.3
    for state in (closed, changing, unheard, with_register(primary(), sync_sets=())):
        assert await next_poll(state) == OFTEN


async def test_a_primary_whose_consumers_can_be_ahead_of_its_standbys_is_polled_more() -> None:
    state = primary()
    problems = Problem(kind="another", text=""), Problem(kind=SLOT_UNPROTECTED, text="")
    state.postgres = replace(PRIMARY, problems=problems)
    assert await next_poll(state) == 0.1
    state.postgres = replace(PRIMARY, problems=problems[:1])
    assert await next_poll(state) == USUAL


async def test_a_standby_is_polled_often_while_its_primary_is_in_doubt() -> None:
    new, late, unknown, closed = standby(), standby(), standby(), standby()
    new.durable = replace(new.durable, register=None)
    late.peers["n1"].heard_at = NOW - 0.9
    unknown.peers["n1"].record = None
    closed.peers["n1"].record = record(N1, PRIMARY)
    for state in (standby(postgres=DETACHED), new, late, unknown, closed):
        assert await next_poll(state) == OFTEN
    late.role = Standby(suspicion=Suspicion(3, False, "it is silent"))
    with_register(closed, is_standby_cluster=True)
    for state in (standby(postgres=DETACHED, nostream=True), late, closed):
        assert await next_poll(state) == USUAL


@pytest.mark.parametrize(("checkpoint_lsn", "expected"), [(0, OFTEN), (END, USUAL)])
async def test_polls_leave_the_cpus_to_pg_upgrade(checkpoint_lsn: int, expected: object) -> None:
    upgrade = Upgrade(
        id=1,
        phase=UPGRADING,
        bin_dir="",
        major=18,
        term=4,
        from_term=REGISTER.term,
        round=REGISTER.round,
        old_system_id="1",
        checkpoint_lsn=checkpoint_lsn,
    )
    assert await next_poll(with_register(standby(postgres=DETACHED), upgrade=upgrade)) == expected


@pytest.mark.parametrize(
    ("state", "factor"),
    [
        (standby(postgres=STANDBY), 3),
        (standby(postgres=replace(CAUGHT_UP, streaming=False)), 3),
        (standby(postgres=Postgres(PgState.STOPPED)), 3),
        (standby(postgres=DETACHED), 1),
        (standby(postgres=PRIMARY), 1),
        (with_register(standby(postgres=CAUGHT_UP), primary=N2), 1),
    ],
    ids=["streaming", "idle", "stopped", "replaying", "demoted", "elected"],
)
async def test_in_a_large_cluster_only_members_that_nobody_waits_for_slow_down(
    state: State, factor: int
) -> None:
    state.peers = {f"n{number}": Peer() for number in (1, *range(3, 8))}
    assert await next_poll(state) == pytest.approx(factor * OFTEN)


def test_only_heartbeats_that_involve_the_primary_call_for_a_poll() -> None:
    def wanted_after(state: State) -> list[bool]:
        unused: Any = None
        poller = ServerPoller(state, unused, unused, Clock(), unused)
        return [poller.is_wanted_after(record(sender, STANDBY)) for sender in (N1, N3)]

    opening, new = primary(), standby()
    opening.server.opened = False
    stable = standby()
    stable.server.observed_at = NOW
    new.durable = replace(new.durable, register=None)
    assert wanted_after(standby(postgres=DETACHED)) == [True, False]
    assert wanted_after(opening) == [True, True]
    assert wanted_after(stable) == wanted_after(primary()) == wanted_after(new) == [False] * 2


async def test_a_poll_follows_the_running_effect_and_each_call_for_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(server_poller, "poll_interval", lambda _: 3600.0)
    monkeypatch.setattr(server_poller, "POLL_UNSTABLE_S", 3600.0)
    monkeypatch.setattr(server_poller, "POLL_SOON_S", 0.0)
    state, posted, effect = primary(), list[object](), asyncio.Future[None]()
    server: Any = Port(PostgresServer, observe=PRIMARY)
    executor: Any = Port(Executor, wait_until_idle=effect)
    poller = ServerPoller(state, server, executor, Clock(), posted.append)
    task = asyncio.create_task(poller.run())
    await settle()
    assert not posted
    state.process.effects_done = 1
    effect.set_result(None)
    for count in (1, 2):
        await settle()
        assert posted == [Observed(PRIMARY, 1)] * count
        poller.poll_soon()
    task.cancel()
