"""Tests on each real DCS how an agent handles switchover requests in Patroni's key `failover`."""

import asyncio
import json
import re
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.dcs import Dcs
from pgregent.core.effects import Announce
from pgregent.core.errors import Refused
from pgregent.core.events import Event, Switchover
from pgregent.core.state import State
from pgregent.member.agent.patroni_keys.failover_key import NO_REQUEST, FailoverKey
from pgregent.member.agent.patroni_keys.failover_request import due_switchover
from pgregent.member.api import patroni_documents
from pgregent.member.api.node import Node
from pgregent.member.api.schedule import MAX_OVERDUE_S, ScheduledSwitchover
from tests.common.adapters.dcs.dcs_faults import until_stored
from tests.common.adapters.dcs.dcs_helpers import STORES
from tests.rigs.api.members import node, primary, standby
from tests.rigs.suites.stores import each_store
from tests.rigs.waiting import LIMIT_S, eventually

pytestmark = pytest.mark.rotates("world")

KEY = "/service/demo/failover"


@dataclass
class Member:
    """A member that watches the key, with its posted events and announcements."""

    key: FailoverKey
    node: Node
    posted: asyncio.Queue[Event]
    announced: asyncio.Queue[Announce]

    def shown(self) -> Any:
        """What GET /cluster says of it."""
        return patroni_documents.cluster(self.node, {}).get("scheduled_switchover")


@dataclass
class World:
    """A DCS, in which other clients put requests."""

    connect: Callable[[], Awaitable[Dcs]]
    dcs: Dcs

    @asynccontextmanager
    async def member(self, state: State) -> AsyncGenerator[Member]:
        subject, posted, announced = node(state), asyncio.Queue[Event](), asyncio.Queue[Announce]()
        dcs = await self.connect()
        key = FailoverKey(dcs, KEY, subject, post=posted.put_nowait, announce=announced.put_nowait)
        key.start(runner := Runner())
        yield Member(key, subject, posted, announced)
        await runner.end()


@pytest.fixture(params=each_store(["local", "etcd", "zookeeper"]))
async def world(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[World]:
    async with AsyncExitStack() as stack:
        connect_one = await stack.enter_async_context(STORES[request.param](tmp_path))

        async def connect() -> Dcs:
            dcs = await connect_one()
            stack.push_async_callback(dcs.close)
            return dcs

        made = World(connect, await connect())
        await made.dcs.remove(KEY)
        yield made


def in_seconds(seconds: float) -> datetime:
    return datetime.now(UTC) + timedelta(seconds=seconds)


def request(at: datetime, **named: str) -> bytes:
    """As Patroni writes it."""
    return json.dumps({**named, "scheduled_at": at.isoformat()}).encode()


async def test_a_request_is_carried_out_once(world: World) -> None:
    async with asyncio.timeout(LIMIT_S), world.member(primary()) as leader:
        await world.dcs.put(KEY, b'{"leader": "n1", "member": "n2"}')
        assert await leader.posted.get() == Switchover(term=3, candidate="n2")
        await until_stored(world.dcs, KEY, NO_REQUEST)
        await world.dcs.put(KEY, b'{"member": "n3"}')
        assert await leader.posted.get() == Switchover(term=3, candidate="n3")
        await until_stored(world.dcs, KEY, NO_REQUEST)
        assert leader.posted.empty()
        assert leader.announced.empty()


async def test_a_request_is_refused_with_an_event(world: World) -> None:
    async with asyncio.timeout(LIMIT_S), world.member(primary()) as leader:
        await world.dcs.put(KEY, b'{"leader": "n2"}')
        announced = await leader.announced.get()
        await until_stored(world.dcs, KEY, NO_REQUEST)
    where = f"rejected the switchover request in the DCS key {KEY}"
    why = "leader name does not match: n1 is the leader"
    assert announced == Announce(event="refused", why=f"{where}: {why}", term=3)
    assert leader.posted.empty()


async def test_a_scheduled_switchover_starts_when_due(world: World) -> None:
    """Asked of a standby, shown by all, and begun by the primary. That is paused at first, so the
    request stays for as long as the members need to show it."""
    state = primary(paused=True)
    async with (
        asyncio.timeout(LIMIT_S),
        world.member(state) as leader,
        world.member(standby()) as n2,
    ):
        at = in_seconds(0.4)
        await n2.key.schedule(ScheduledSwitchover(at=at, leader="n1", candidate="n2"))
        shown = {"at": at.isoformat(), "from": "n1", "to": "n2"}
        await eventually("both show it", lambda: leader.shown() == n2.shown() == shown)
        state.settings = replace(state.settings, paused=False)
        assert await leader.posted.get() == Switchover(term=3, candidate="n2")
        assert datetime.now(UTC) >= at
        await eventually("nobody shows it any more", lambda: leader.shown() is n2.shown() is None)
        assert n2.posted.empty()


async def test_a_scheduled_switchover_survives_a_restart_and_can_be_cancelled(world: World) -> None:
    at = in_seconds(3600)
    async with asyncio.timeout(LIMIT_S):
        async with world.member(primary()) as leader:
            await leader.key.schedule(ScheduledSwitchover(at=at, leader="n1", candidate=""))
        async with world.member(primary()) as leader:
            await eventually(
                "the next agent shows it",
                lambda: leader.shown() == {"at": at.isoformat(), "from": "n1"},
            )
            assert await leader.key.cancel()
            assert leader.shown() is None
            assert not await leader.key.cancel()
        await until_stored(world.dcs, KEY, NO_REQUEST)


def test_an_empty_request_asks_for_nothing() -> None:
    assert due_switchover(primary(), b"{}") is None
    assert due_switchover(primary(), b"") is None


@pytest.mark.parametrize(
    ("value", "why"),
    [
        ('{"leader": "n1", "member": "n1"}', "n1 is already the leader"),
        ('{"leader": "n1", "scheduled_at": "2130-01-01T00:00"}', "scheduled_at: found '2130-01-01"),
        ('{"leader": 7}', "leader: found 7, expected a name"),
        ("n1:n2", "found 'n1:n2', expected {"),
        ("[]", "found '[]', expected {"),
    ],
)
def test_requests_that_are_refused(value: str, why: str) -> None:
    with pytest.raises(Refused, match=re.escape(why)):
        due_switchover(primary(), value.encode())


def test_an_overdue_switchover_is_rejected() -> None:
    late, too_late = in_seconds(-MAX_OVERDUE_S / 3), in_seconds(-1 - MAX_OVERDUE_S)
    assert due_switchover(primary(), request(late, leader="n1")) == Switchover(term=3, candidate="")
    with pytest.raises(Refused, match=r"and is \d+ s overdue"):
        due_switchover(primary(), request(too_late, leader="n1"))


def test_a_scheduled_switchover_waits_while_paused() -> None:
    state, asked = primary(paused=True), request(in_seconds(0), leader="n1")
    assert due_switchover(state, asked) is None
    state.settings = replace(state.settings, paused=False)
    assert due_switchover(state, asked) == Switchover(term=3, candidate="")
