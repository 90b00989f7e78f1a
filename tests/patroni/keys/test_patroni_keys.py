"""Tests how an agent writes and removes the keys that Patroni's tools read, on real DCS servers."""

import asyncio
import json
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from pgregent import __version__
from pgregent.common.adapters.dcs.local import LocalDcs
from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.dcs import CasDone
from pgregent.core.codec import Keys, encode
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.state import State
from pgregent.core.state.operations import Shutdown
from pgregent.core.timing import with_failover_timeout
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Position, Register, SyncSet
from pgregent.member.agent.patroni_keys import documents, writer
from pgregent.member.agent.patroni_keys.writer import (
    PatroniKeyWriter,
    check_no_patroni,
    patroni_key_writer,
)
from pgregent.member.api.restart import RestartService
from tests.common.adapters.dcs.dcs_helpers import STORES
from tests.patroni.keys.key_ownership_helpers import Connect, Store
from tests.rigs.api.members import (
    END,
    LOOPBACK,
    N1,
    N2,
    N3,
    PRIMARY,
    REGISTER,
    SYSTEM_ID,
    node,
    primary,
    served,
    standby,
    with_register,
)
from tests.rigs.dcs import etcd_servers
from tests.rigs.suites.stores import each_store
from tests.rigs.waiting import LIMIT_S, eventually

pytestmark = pytest.mark.rotates("world")

BASE = "/service/demo"
KEYS = Keys(f"{BASE}/pgregent")
NEXT_TERM = replace(
    REGISTER, seq=8, term=4, primary=N2, sync_sets=(SyncSet(primary=N2, k=1, members=(N1,)),)
)


@dataclass
class World:
    """A DCS, what another client sees of it, and members that keep their keys there."""

    connect: Connect
    dcs: Store

    async def seen(self) -> dict[str, str]:
        """Patroni's keys, without their path."""
        found = await self.dcs.read(BASE)
        return {
            key.removeprefix(f"{BASE}/"): entry.value.decode()
            for key, entry in found.items()
            if not key.startswith(KEYS.prefix)
        }

    async def versions(self) -> dict[str, int]:
        return {key: entry.version for key, entry in (await self.dcs.read(BASE)).items()}

    async def until(self, what: str, holds: Callable[[dict[str, str]], bool]) -> dict[str, str]:
        """Wait until the keys are as wanted, and return them."""

        async def wanted() -> list[dict[str, str]]:
            seen = await self.seen()
            assert holds(seen), seen
            return [seen]

        return (await eventually(what, wanted, ignoring=AssertionError))[0]

    async def store(self, register: Register) -> None:
        entry = (await self.dcs.read(KEYS.register)).get(KEYS.register)
        result = await self.dcs.cas(KEYS.register, entry.version if entry else 0, encode(register))
        assert isinstance(result, CasDone)

    async def put(self, name: str, value: str) -> None:
        """As Patroni's tools do it."""
        keys, key = self.dcs.patroni_keys(2), f"{BASE}/{name}"
        found = (await keys.read([key])).get(key)
        assert await keys.put(key, value.encode(), found)

    async def keeper(self, state: State) -> PatroniKeyWriter:
        subject = node(state, tags={"clonefrom": True})
        made = patroni_key_writer(await self.connect(), KEYS, subject)
        assert made is not None
        return made

    @asynccontextmanager
    async def member(self, state: State) -> AsyncGenerator[PatroniKeyWriter]:
        keeper = await self.keeper(state)
        keeper.start(runner := Runner(), unsettled())
        try:
            yield keeper
        finally:
            await runner.end()


@pytest.fixture(params=each_store(["etcd", "zookeeper"]))
async def world(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[World]:
    async with AsyncExitStack() as stack:
        connect_one = await stack.enter_async_context(STORES[request.param](tmp_path))

        async def connect() -> Store:
            dcs: Any = await connect_one()
            stack.push_async_callback(dcs.close)
            return dcs

        made = World(connect, await connect())
        await made.store(REGISTER)
        yield made


def unsettled() -> asyncio.Event:
    event = asyncio.Event()
    event.set()
    return event


def leader(name: str) -> Callable[[dict[str, str]], bool]:
    return lambda seen: seen.get("leader") == name


def absent(key: str) -> Callable[[dict[str, str]], bool]:
    return lambda seen: key not in seen


def complete(seen: dict[str, str]) -> bool:
    return len(seen) == 6


async def test_what_the_primary_writes(world: World) -> None:
    async with world.member(primary()):
        seen = await world.until("all keys", complete)
    assert seen.pop("leader") == "n1"
    assert seen.pop("initialize") == SYSTEM_ID
    assert {key: json.loads(value) for key, value in seen.items()} == {
        "sync": {"leader": "n1", "sync_standby": "n2", "quorum": 0},
        "status": {"optime": END},
        "history": [[1, 0x3000060, "n2 was killed", "2023-11-14T21:56:40+00:00", "n1"]],
        "members/n1": {
            "conn_url": f"postgres://{LOOPBACK}:5432/postgres",
            "api_url": "http://x/patroni",
            "version": "4.1.4",
            "state": "running",
            "role": "primary",
            "tags": {"clonefrom": True},
            "timeline": 3,
            "xlog_location": END,
            "pgregent": __version__,
        },
    }


@pytest.mark.parametrize("world", each_store(["etcd"]), indirect=True)
async def test_the_leader_keys_ttl_follows_the_failover_timeout(world: World) -> None:
    etcd, state = etcd_servers.shared(), primary()
    await world.store(REGISTER)  # `shared` has emptied the server.

    def leader_key() -> dict[str, str]:
        return etcd.ask("kv/range", {"key": etcd_servers.to_base64(f"{BASE}/leader")})["kvs"][0]

    def ttl() -> int:
        return int(etcd.ask("lease/timetolive", {"ID": leader_key()["lease"]})["grantedTTL"])

    async with world.member(state):
        await world.until("all keys", complete)
        created, default = leader_key()["create_revision"], state.settings
        assert ttl() == default.lease
        for timeout in (120, 6):
            state.settings = with_failover_timeout(default, timeout)
            await eventually("another TTL", lambda t=timeout: t + 2 < ttl() < 2 * t)
        assert leader_key()["create_revision"] == created, "the key was missing meanwhile"


async def test_what_a_standby_writes(world: World) -> None:
    async with world.member(standby()):
        seen = await world.until("its key", lambda seen: "members/n2" in seen)
    assert list(seen) == ["members/n2"]
    assert json.loads(seen["members/n2"]) == {
        "conn_url": f"postgres://{LOOPBACK}:5432/postgres",
        "api_url": "http://x/patroni",
        "version": "4.1.4",
        "state": "running",
        "role": "replica",
        "tags": {"clonefrom": True},
        "timeline": 3,
        "replication_state": "streaming",
        "xlog_location": END - 256,
        "receive_lsn": END - 256,
        "replay_lsn": END - 512,
        "pgregent": __version__,
    }


def test_the_quorum_in_the_sync_key() -> None:
    sync_set = SyncSet(primary=N1, k=1, members=(N2, N3))
    document = documents.sync(node(with_register(primary(), sync_sets=(sync_set,))))
    assert document == {"leader": "n1", "sync_standby": "n2,n3", "quorum": 1}
    alone = documents.sync(
        node(with_register(primary(), sync_sets=(SyncSet(primary=N1, k=0, members=()),)))
    )
    assert alone == {"leader": "n1", "sync_standby": None, "quorum": 0}


def test_an_ipv6_address_is_in_brackets() -> None:
    state = primary()
    state.settings = replace(state.settings, host="fd00::1")
    assert documents.member(node(state))["conn_url"] == "postgres://[fd00::1]:5432/postgres"


def test_tools_find_a_members_proxy() -> None:
    subject = node(primary())
    subject.proxy = "pool:6432"
    assert documents.member(subject)["proxy_url"] == "postgres://pool:6432/postgres"


async def test_a_scheduled_restart_is_in_the_members_key_before_the_response(world: World) -> None:
    """There `patronictl list`, `flush` and `restart --force` look for it."""
    subject = node(standby())
    keeper = patroni_key_writer(await world.connect(), KEYS, subject)
    assert keeper is not None
    restarts = RestartService(node=subject, post=lambda _: None, flush_keys=keeper.flush)
    body = {"role": "replica", "schedule": "2130-01-01T00:00:00+00:00"}
    async with served(subject, restarts.routes()) as port, aiohttp.ClientSession() as session:
        url = f"http://127.0.0.1:{port}/restart"
        assert (await session.post(url, json=body)).status == 202
        assert json.loads((await world.seen())["members/n2"])["scheduled_restart"] == body
        assert (await session.delete(url)).status == 200
        assert "scheduled_restart" not in json.loads((await world.seen())["members/n2"])


async def test_the_leader_key_is_removed_when_the_primary_stops_serving(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The change itself causes that, and not the next routine check of the keys."""
    monkeypatch.setattr(writer.PatroniKeyWriter, "_round_s", lambda _: 3600.0)
    state = primary()
    async with world.member(state):
        await world.until("all keys", complete)
        state.operations.demotion = Shutdown(since=0.0, holding=True)
        seen = await world.until("it is gone", absent("leader"))
        assert {"initialize", "sync", "status", "history", "members/n1"} <= set(seen)
        state.operations.demotion = None
        await world.until("it is back", leader("n1"))


async def test_a_stale_leader_key_is_removed_if_it_names_this_member(world: World) -> None:
    state = primary()
    state.operations.demotion = Shutdown(since=0.0, holding=True)
    await world.put("leader", "n1")
    async with world.member(state):
        await world.until("it is gone", absent("leader"))
        await world.put("leader", "n2")
        state.postgres = replace(state.postgres, position=Position(4, END))
        seen = await world.until(
            "another round", lambda seen: '"timeline":4' in seen.get("members/n1", "")
        )
        assert seen["leader"] == "n2"


async def test_a_new_primary_takes_the_key_and_keeps_it(world: World) -> None:
    """The old one still believes that it serves, and then stops: neither touches the new key."""
    old, new = primary(), standby(postgres=PRIMARY)
    async with world.member(old):
        await world.until("n1 leads", leader("n1"))
        await world.store(NEXT_TERM)
        new.durable, new.server.opened = replace(new.durable, register=NEXT_TERM), True
        new.server.closed_to_clients = False
        async with world.member(new):
            await world.until("n2 leads", leader("n2"))
            before = (await world.versions())[f"{BASE}/leader"]
            old.postgres = replace(old.postgres, position=Position(4, END))
            await world.until("n1 had a round", lambda s: '"timeline":4' in s.get("members/n1", ""))
            old.operations.demotion = Shutdown(since=0.0, holding=True)
            old.postgres = replace(old.postgres, state=PgState.STOPPED)
            await world.until(
                "n1 has updated its key", lambda s: '"state":"running"' not in s["members/n1"]
            )
            assert (await world.versions())[f"{BASE}/leader"] == before


async def test_a_superseded_primary_does_not_write_the_leader_key(world: World) -> None:
    await world.store(NEXT_TERM)
    state = primary()
    async with world.member(state):
        await world.until("its own key", lambda seen: "members/n1" in seen)
        state.postgres = replace(state.postgres, position=Position(5, END))
        seen = await world.until("a round", lambda seen: '"timeline":5' in seen["members/n1"])
        assert list(seen) == ["members/n1"]


async def test_removed_or_changed_keys_are_restored(world: World) -> None:
    async with world.member(primary()):
        before = await world.until("all keys", complete)
        keys = (await world.connect()).patroni_keys(2)
        names = [f"{BASE}/{name}" for name in before]
        for key, found in (await keys.read(names)).items():
            assert await keys.remove(key, found)
        assert await world.until("all keys", complete) == before
        await world.put("sync", "nonsense")
        await world.until("it is right again", lambda seen: seen == before)


async def test_positions_alone_are_written_seldom(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "ROUND_S", 0.05)
    monkeypatch.setattr(writer, "POSITIONS_S", 3600.0)
    state = primary()
    async with world.member(state):
        await world.until("all keys", complete)
        before = await world.versions()
        for step in range(10):
            state.postgres = replace(state.postgres, position=Position(3, END + step + 1))
            await asyncio.sleep(0.1)
        assert await world.versions() == before
        monkeypatch.setattr(writer, "POSITIONS_S", 0.0)
        seen = await world.until("the last", lambda seen: str(END + 10) in seen["status"])
        assert json.loads(seen["members/n1"])["xlog_location"] == END + 10


async def test_an_exiting_agent_removes_its_keys(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "LEAVE_S", LIMIT_S)
    async with world.member(primary()) as keeper:
        await world.until("all keys", complete)
    await keeper.remove_keys()
    assert set(await world.seen()) == {"initialize", "sync", "status", "history"}


async def test_a_write_in_progress_does_not_outlive_the_agent(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A request that has been sent takes effect even if its sender is cancelled."""
    monkeypatch.setattr(writer, "LEAVE_S", LIMIT_S)
    # In ZooKeeper, the very first write only creates the parent nodes.
    async with world.member(primary()) as earlier:
        await world.until("all keys", complete)
    await earlier.remove_keys()
    dcs = await world.connect()
    keys = dcs.patroni_keys(10)
    put, sent = keys.put, asyncio.Queue[asyncio.Task[bool]]()

    async def arrives_late(*arguments: Any, **options: Any) -> bool:
        await asyncio.sleep(0.3)  # The network's delay.
        return await put(*arguments, **options)

    async def send(*arguments: Any, **options: Any) -> bool:
        request = asyncio.create_task(arrives_late(*arguments, **options))
        sent.put_nowait(request)
        return await asyncio.shield(request)

    monkeypatch.setattr(keys, "put", send)
    keeper = writer.PatroniKeyWriter(keys, dcs, KEYS, node(primary()))
    keeper.start(runner := Runner(), unsettled())
    request = await sent.get()
    await runner.end()
    await keeper.remove_keys()
    assert await request
    assert "members/n1" not in await world.seen()


async def test_keys_that_cannot_be_written_are_a_finding_unless_the_dcs_is_known_to_be_down(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "REPORT_AFTER_S", 0.0)
    state = primary()
    keeper = await world.keeper(state)

    async def refuse(*_: object, **__: object) -> bool:
        raise Unavailable("dcs", "permission denied")

    runner = Runner()
    with monkeypatch.context() as denied:
        denied.setattr(keeper._keys, "put", refuse)
        keeper.start(runner, unsettled())
        await eventually("the finding", lambda: runner.problems)
        assert "permission denied" in runner.problems[0].text
        denied.setattr(type(state.dcs), "ok", False)
        await eventually("only the DCS's own finding is left", lambda: not runner.problems)
    await eventually("the keys are written", lambda: not runner.statuses[0].error)
    await runner.end()
    assert "leader" in await world.seen()


async def test_a_dcs_without_patronis_tools(tmp_path: Path) -> None:
    dcs = await LocalDcs.open(tmp_path / "dcs.sqlite")
    keeper = patroni_key_writer(dcs, KEYS, node(primary()))
    await dcs.close()
    assert keeper is None


# --- Patroni in the scope ---

THEIRS = json.dumps({"role": "primary", "version": "4.1.4"})


@pytest.fixture
async def local(tmp_path: Path) -> AsyncIterator[LocalDcs]:
    opened = await LocalDcs.open(tmp_path / "dcs.sqlite")
    yield opened
    await opened.close()


@pytest.mark.parametrize(
    ("keys", "who"),
    [
        ({"leader": "p1"}, "p1"),
        ({"leader": "p1", "members/p1": THEIRS}, "p1"),
        ({"members/p1": THEIRS, "members/p2": "nonsense"}, "p1, p2"),
    ],
)
async def test_refused_where_patroni_runs(local: LocalDcs, keys: dict[str, Any], who: str) -> None:
    for key, value in keys.items():
        await local.put(f"{BASE}/{key}", value.encode())
    with pytest.raises(Refused) as refused:
        await check_no_patroni(local, KEYS, "p3")
    assert refused.value.code == "patroni_running" and f"{BASE} ({who})" in str(refused.value)


async def test_refused_until_agents_have_a_primary(
    local: LocalDcs, caplog: pytest.LogCaptureFixture
) -> None:
    """A member that stays away because of another host's Patroni would be missing."""
    await local.put(f"{BASE}/members/p1", THEIRS.encode())
    adopted = replace(REGISTER, seq=7, round=7)
    assert isinstance(await local.cas(KEYS.register, 0, encode(adopted)), CasDone)
    with pytest.raises(Refused, match=rf"{BASE} \(p1\)"):
        await check_no_patroni(local, KEYS, "p3")
    await check_no_patroni(local, KEYS, "p3", guarded=True)
    await local.put(KEYS.register, encode(NEXT_TERM))
    caplog.clear()
    await check_no_patroni(local, KEYS, "p3")
    assert [(r.levelname, r.args) for r in caplog.records] == [("ERROR", ("p1",))]
    with pytest.raises(Refused, match=rf"{BASE} \(p1\)"):
        await check_no_patroni(local, KEYS, "p1")


@pytest.mark.parametrize(
    "keys",
    [
        {},
        {"config": "{}", "initialize": "7", "sync": "{}", "history": "[]", "status": "{}"},
        {"leader": "n1", "members/n1": '{"pgregent": "0.1.0"}'},
    ],
)
async def test_not_refused_without_a_running_patroni(local: LocalDcs, keys: dict[str, str]) -> None:
    for key, value in keys.items():
        await local.put(f"{BASE}/{key}", value.encode())
    await check_no_patroni(local, KEYS, "n1")


async def test_not_refused_if_the_dcs_is_unreachable(local: LocalDcs) -> None:
    await local.close()
    await check_no_patroni(local, KEYS, "n1")
