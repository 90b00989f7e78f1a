"""Tests what the loop tells the core, and how it carries out the core's effects and its exit. A
script takes the place of the core; test_loop.py has the real one."""

import asyncio
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.ports import peers as channel
from pgregent.common.ports.peers import Evidence, Introduction, Introductions, Peers
from pgregent.common.ports.postgres import PostgresServer
from pgregent.core import effects as do
from pgregent.core import events
from pgregent.core.codec import Keys, decode, encode
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Leave, PeerClosed, PeerHeard, RestartAgent, Tick
from pgregent.core.state import State
from pgregent.core.timing import HEARD_WITHIN
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.record import Diversion, PoolerReport, Record
from pgregent.core.types.register import Position
from pgregent.member.agent import loop, server_poller
from pgregent.member.agent.loop import Agent
from pgregent.member.agent.server_poller import ServerPoller
from pgregent.member.agent.state_file import StateFile
from pgregent.member.stalls.recorder import StallRecorder
from tests.member.agent.parts import Clock, Port, settle
from tests.rigs.api.members import N1, N2, N3, NOW, PRIMARY, REGISTER, STANDBY, record, standby
from tests.rigs.dcs.memory_dcs import MemoryDcs
from tests.rigs.waiting import eventually

KEYS = Keys("/service/demo/pgregent")
OWN = record(N2, STANDBY)
URLS = {f"n{n}": f"http://127.0.0.{n}:8008/patroni" for n in (1, 2, 3)}
ADDRESSES = {f"n{n}": (f"127.0.0.{n}", 8008) for n in (1, 3)}


class Member:
    """The agent of n2. Its core returns `effects` for the next event."""

    def __init__(self, state_dir: Path) -> None:
        self.state = standby()
        self.state.durable = replace(self.state.durable, api_urls=URLS)
        self.state_dir = state_dir
        self.clock = Clock()
        self.dcs = MemoryDcs()
        self.server: Any = Port(PostgresServer, observe=STANDBY)
        self.peers: Any = Port(Peers)
        self.introducer: Any = Port(Introductions)
        self.stalls: Any = Port(StallRecorder)
        self.effects: list[do.Effect] = []
        self.events: list[events.Event] = []
        self.announced: list[do.Announce] = []
        self.heartbeats: list[object] = []
        self.timed: list[State] = []
        self.polls = 0
        self.tick_at = NOW + 3600
        self.agent = Agent(
            self.state,
            store=StateFile(state_dir),
            server=self.server,
            upgrades=self.server,
            dcs=self.dcs,
            keys=KEYS,
            clock=self.clock,
            announce=self.announced.append,
            after_step=lambda state, _: self.timed.append(state),
            check_unused=settle,
            peers=self.peers,
            introducer=self.introducer,
            on_heartbeat=self.heartbeats.append,
            stalls=self.stalls,
        )
        self.task = asyncio.create_task(self.agent.run())

    def step(self, _: State, event: events.Event, *__: object) -> list[do.Effect]:
        if not isinstance(event, events.Observed | events.RegisterRead):
            self.events.append(event)
        effects, self.effects = self.effects, []
        return effects

    def note_poll(self) -> None:
        self.polls += 1

    async def decide(self, *effects: do.Effect, on: events.Event | None = None) -> None:
        self.effects = [*effects]
        self.agent.post(on or RestartAgent())
        await settle()

    async def hear(self, event: channel.PeerEvent) -> list[events.Event]:
        self.events.clear()
        self.agent.on_peer(event)
        await settle()
        return self.events

    async def connections(self) -> tuple[Any, Any]:
        """Publish a heartbeat. Return the agents that it connects to, and is introduced to."""
        await self.decide(do.Publish(OWN))
        known = [call["peers"] for name, call in self.peers.calls if name == "set_peers"]
        return known[-1], self.introducer.calls[-1][1]["members"]

    async def exit(self) -> list[tuple[str, dict[str, Any]]]:
        """Wait for the end, and return the last requests to the server."""
        await self.task
        await self.agent.close()
        last = ("complete_archive", "quit", "close")
        return [call for call in self.server.calls if call[0] in last]


@pytest.fixture
async def member(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Member]:
    made = Member(tmp_path)
    monkeypatch.setattr(loop, "step", made.step)
    monkeypatch.setattr(loop, "next_tick", lambda _: made.tick_at)
    monkeypatch.setattr(ServerPoller, "poll_soon", made.note_poll)
    monkeypatch.setattr(server_poller, "poll_interval", lambda _: 3600.0)
    await settle()
    yield made
    await made.decide(do.Detach())
    assert made.task.done()
    await made.task


async def test_the_core_gets_a_tick_at_the_start_and_whenever_it_asks(member: Member) -> None:
    assert member.events == [Tick()]
    member.tick_at = NOW + 0.001
    await member.decide()
    await eventually("it ticks again and again", lambda: member.events.count(Tick()) > 2)


async def test_the_core_learns_that_the_server_has_exited(member: Member) -> None:
    on_exit = dict(member.server.calls)["open"]["on_exit"]
    on_exit("it has crashed")
    on_exit("the guard has ended", data_at_fault=False)
    await settle()
    assert member.events[1:] == [
        events.PostgresExited("it has crashed", True),
        events.PostgresExited("the guard has ended", False),
    ]


@pytest.mark.parametrize(
    ("evidence", "announced", "has_evidence"),
    [
        (Evidence.PEER_CLOSED, {}, True),
        (Evidence.TIMEOUT, {"leaving": True}, False),
        (Evidence.PEER_LEFT, {}, False),
        (Evidence.PEER_LEFT, None, False),
        (Evidence.PEER_LEFT, {"leaving": True}, True),
        (Evidence.PEER_LEFT, {"agent_restarts": 1}, True),
    ],
)
async def test_only_a_death_or_an_announced_exit_is_evidence_against_a_member(
    member: Member, evidence: Evidence, announced: dict[str, Any] | None, has_evidence: bool
) -> None:
    member.state.peers["n1"].record = (
        None if announced is None else record(N1, PRIMARY, **announced)
    )
    closed = channel.PeerClosed(name="n1", evidence=evidence)
    assert await member.hear(closed) == [PeerClosed("n1", has_evidence)]
    assert member.polls == 1
    assert ("n1" in member.agent.records()) is (announced is not None)


async def test_the_core_hears_what_entry_points_report_about_this_member(member: Member) -> None:
    async def reported(report: Any) -> list[events.Event]:
        return await member.hear(channel.SubscriberMessage("watcher", encode(report)))

    pooler = PoolerReport(name="pool")
    assert await reported(pooler) == [events.PoolerHeard(pooler)]
    assert await reported(Diversion(diverted_from=("n2",))) == [events.ReadersDiverted()]
    assert await reported(Diversion(diverted_from=("n3",))) == []


async def test_a_heartbeat_is_checked_for_stalls_and_for_this_members_address(
    member: Member, caplog: pytest.LogCaptureFixture
) -> None:
    heard = record(N3, Postgres(PgState.ABSENT))
    message = channel.PeerMessage("n3", encode(heard), time.monotonic())
    assert await member.hear(message) == [PeerHeard(heard)]
    assert member.stalls.called == ["note_heard"]
    assert "connect_address" in caplog.text


async def test_a_standby_that_waits_for_wal_polls_after_news_of_its_primary(member: Member) -> None:
    await member.decide(do.Probe("n1"))
    await member.decide(do.Checkpoint(1))
    assert member.polls == 1
    member.state.postgres = replace(STANDBY, streaming=False)
    await member.decide(do.Probe("n1"), on=PeerHeard(record(N3, STANDBY)))
    assert member.polls == 1
    member.state.server.observed_at = member.state.now
    for is_settled in (False, True):
        member.state.agent.settled = is_settled
        await member.decide(on=PeerHeard(record(N1, PRIMARY)))
        assert member.polls == 2


async def test_callbacks_rest_while_the_member_is_settled_and_timing_never(member: Member) -> None:
    for is_settled in (True, False):
        member.state.agent.settled = is_settled
        member.timed.clear()
        await member.decide()
        assert member.agent.unsettled.is_set() is not is_settled
        assert member.timed


async def test_state_is_saved_only_after_a_change_and_names_the_slots(member: Member) -> None:
    register = replace(REGISTER, plain_slots=True)
    member.state.durable = replace(member.state.durable, register=register)
    for _ in range(2):
        await member.decide()
    assert StateFile(member.state_dir).load("n2").register == register
    named = [call["plain"] for name, call in member.server.calls if name == "name_slots"]
    assert named == [False, True]


async def test_effects_reach_the_dcs_the_peers_and_the_event_log(member: Member) -> None:
    await member.dcs.put(KEYS.member("n3"), b"")
    event = do.Announce(event="standby", why="it follows n1")
    writes = do.WriteRegister(0, REGISTER), do.PutMember(OWN), do.RemoveMember("n3")
    await member.decide(*writes, event, do.Publish(OWN, frozenset({"n3"})))
    assert (await member.dcs.read(KEYS.prefix)).keys() == {KEYS.register, KEYS.member("n2")}
    assert member.announced == [event] and member.heartbeats == [OWN]
    sent = dict(member.peers.calls)["publish"]
    assert decode(Record, sent["payload"], "") == OWN and sent["skipped"] == {"n3"}
    assert member.stalls.called == ["note_sent"]


async def test_the_agent_connects_to_each_other_member_that_has_an_address(member: Member) -> None:
    state = member.state
    state.agent.settled = True
    assert await member.connections() == (ADDRESSES, {})
    state.durable = replace(state.durable, api_urls={**URLS, "n3": ""})
    assert await member.connections() == ({"n1": ADDRESSES["n1"]}, {})
    member.agent.set_configured_peers({"n3": ADDRESSES["n3"]})
    state.now += HEARD_WITHIN + 1
    assert await member.connections() == (ADDRESSES, {})
    state.agent.settled = False
    member.agent.set_configured_peers({})
    assert await member.connections() == ({"n1": ADDRESSES["n1"]}, {})
    await member.connections()
    assert member.peers.called.count("set_peers") == 4


async def test_only_without_the_dcs_do_silent_members_exchange_addresses(member: Member) -> None:
    state = member.state
    state.peers["n3"].heard_at = NOW - HEARD_WITHIN - 1
    moved = ("127.0.0.9", 8008)

    async def introduce(url: str, *, has_member_key: bool = True) -> None:
        payload = encode(Introduction(member="n3", api_url=url))
        await member.hear(channel.SubscriberMessage("n3", payload, has_member_key))

    await introduce("http://127.0.0.9:8008/patroni")
    assert await member.connections() == (ADDRESSES, {})
    state.dcs.reads = False
    await introduce("")
    await introduce("http://127.0.0.9:8008/patroni", has_member_key=False)
    assert await member.connections() == (ADDRESSES, {"n3": ADDRESSES["n3"]})
    await introduce("http://127.0.0.9:8008/patroni")
    assert await member.connections() == ({**ADDRESSES, "n3": moved}, {"n3": moved})
    state.started_at = NOW - 0.1
    assert (await member.connections())[1] == {}


async def test_an_agent_that_restarts_leaves_the_server_running_and_no_task(member: Member) -> None:
    member.server.answers["barrier"] = barrier = asyncio.Future[None]()
    await member.decide(do.Barrier(sync_set=REGISTER.sync_set, term=3, number=1))
    await member.decide(do.Detach())
    assert await member.exit() == [("close", {})]
    assert barrier.cancelled() and asyncio.all_tasks() == {asyncio.current_task()}
    assert "prepare_exit" not in member.server.called


async def test_an_agent_that_exits_ends_its_guard_even_if_that_fails(member: Member) -> None:
    member.server.answers["quit"] = Unavailable("guard", "is gone")
    await member.decide(do.Exit(), on=Leave(cluster=False))
    assert await member.exit() == [("quit", {}), ("close", {})]
    dict(member.server.calls)["prepare_exit"]["report"]("3 segments are left")
    assert member.announced == [do.Announce(event="archiving", why="3 segments are left", term=3)]


@pytest.mark.parametrize("is_promoted", [True, False])
async def test_the_archive_is_left_to_a_successor_only_once_that_is_promoted(
    member: Member, is_promoted: bool
) -> None:
    member.server.answers["may_have_unarchived_wal"] = True
    await member.decide(do.Exit())
    assert not member.task.done()
    if is_promoted:
        for timeline in (3, 1):
            heard = replace(record(N1, PRIMARY), position=Position(timeline, 100))
            member.agent.post(PeerHeard(heard))
    else:
        member.clock.at += 3600
    assert await member.exit() == [
        ("complete_archive", {"has_successor": is_promoted}),
        ("quit", {}),
    ]


async def test_an_incomplete_archive_is_an_error_but_ends_the_guard(member: Member) -> None:
    member.server.answers |= {"may_have_unarchived_wal": True, "complete_archive": Refused("full")}
    member.state.peers.clear()
    await member.decide(do.Exit())
    with pytest.raises(Refused, match="full"):
        await member.exit()
    assert member.server.called[-1] == "quit"


async def test_an_agent_whose_poller_ends_does_not_exit_cleanly(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ServerPoller, "run", lambda _: settle())
    monkeypatch.setattr(loop, "step", lambda *_: [])
    with pytest.raises(Unavailable, match="ended unexpectedly"):
        await Member(tmp_path).task
