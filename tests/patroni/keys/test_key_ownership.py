"""Tests who owns Patroni's keys, who may replace them and when they expire, on real ZooKeeper, etcd
and Consul."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.adapters.dcs.consul.store import ConsulDcs
from pgregent.common.adapters.dcs.etcd.store import EtcdDcs
from pgregent.common.ports.dcs import CasDone
from pgregent.common.ports.patroni_keys import PatroniKeys, Precondition, StoredKey
from pgregent.core.errors import Unavailable
from tests.common.adapters.dcs.dcs_helpers import STORES
from tests.patroni.keys.key_ownership_helpers import Connect, Store
from tests.rigs.dcs import consul_servers, etcd_servers
from tests.rigs.suites.stores import each_store
from tests.rigs.waiting import eventually

LEADER = "/service/demo/leader"
REGISTER = "/service/demo/pgregent/register"
TTL_S, SHORT_TTL_S = 600, 2


@pytest.fixture(params=each_store(["consul", "etcd", "zookeeper"]))
async def connect(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Connect]:
    monkeypatch.setattr("pgregent.common.adapters.dcs.consul.patroni_keys.MIN_TTL_S", SHORT_TTL_S)
    clients: list[Any] = []
    async with STORES[request.param](tmp_path) as connect_one:

        async def connect_and_keep() -> Store:
            clients.append(await connect_one())
            return clients[-1]

        yield connect_and_keep
        for client in clients:
            await client.close()


async def read_key(keys: PatroniKeys, key: str = LEADER) -> StoredKey | None:
    return (await keys.read([key])).get(key)


async def read_existing(keys: PatroniKeys, key: str = LEADER) -> StoredKey:
    found = await read_key(keys, key)
    assert found is not None
    return found


async def put(keys: PatroniKeys, key: str, value: bytes, *, ephemeral: bool = False) -> None:
    """Write the key; the first attempt may only create its parents."""
    found = await read_key(keys, key)
    if not await keys.put(key, value, found, ephemeral=ephemeral):
        assert await keys.put(key, value, found, ephemeral=ephemeral)


async def test_a_plain_key_is_replaced_by_its_version(connect: Connect) -> None:
    dcs = await connect()
    keys, key = dcs.patroni_keys(TTL_S), "/service/demo/sync"
    await put(keys, key, b"one")
    old = await read_existing(keys, key)
    assert (old.value, old.held) == (b"one", False)
    assert await keys.put(key, b"two", old)
    assert not await keys.put(key, b"three", old), "it has changed since"
    assert not await keys.put(key, b"three", None), "it is there"
    assert not await keys.remove(key, old)
    new = await read_existing(keys, key)
    assert new.value == b"two"
    assert await keys.remove(key, new)
    assert await read_key(keys, key) is None
    assert not await keys.remove(key, new)
    assert not await keys.put(key, b"three", new), "it was removed"


@pytest.mark.timing
async def test_ephemeral_keys_expire_with_their_agent(connect: Connect) -> None:
    dcs, other = await connect(), (await connect()).patroni_keys(SHORT_TTL_S)
    keys = dcs.patroni_keys(SHORT_TTL_S)
    await put(keys, LEADER, b"n1", ephemeral=True)
    await put(keys, "/service/demo/history", b"[]")
    # Longer than it would be there if nobody kept it alive.
    for _ in range(4 * SHORT_TTL_S):
        assert (await read_existing(keys)).held
        await asyncio.sleep(0.5)
    assert not (await read_existing(other)).held
    await dcs.close()

    async def is_gone() -> bool:
        return await read_key(other) is None

    await eventually("the key expires", is_gone)
    assert (await read_existing(other, "/service/demo/history")).value == b"[]"


async def test_the_old_holder_cannot_touch_the_new_ones_key(connect: Connect) -> None:
    old, new = [(await connect()).patroni_keys(TTL_S) for _ in range(2)]
    await put(old, LEADER, b"n1", ephemeral=True)
    for _ in range(2):
        before = await read_existing(old)
        assert await new.put(LEADER, b"n2", await read_existing(new), ephemeral=True)
        assert not await old.remove(LEADER, before)
        assert not await old.put(LEADER, b"n1", before, ephemeral=True)
        found = await read_existing(new)
        assert (found.value, found.held) == (b"n2", True)
        old, new = new, old
    assert await new.put(LEADER, b"n2 again", await read_existing(new), ephemeral=True)


async def test_guarded_put_needs_an_unchanged_register(connect: Connect) -> None:
    dcs, other = await connect(), await connect()
    keys = dcs.patroni_keys(TTL_S)
    stored = await dcs.cas(REGISTER, 0, b"n1 is primary")
    assert isinstance(stored, CasDone)
    version = (await dcs.read(REGISTER))[REGISTER].version
    guard = Precondition(REGISTER, version)
    assert await keys.put(LEADER, b"n1", None, ephemeral=True, guard=guard)
    await other.read(REGISTER)
    changed = await other.cas(REGISTER, (await other.read(REGISTER))[REGISTER].version, b"n2 is")
    assert isinstance(changed, CasDone)
    found = await read_existing(keys)
    assert not await keys.put(LEADER, b"late", found, ephemeral=True, guard=guard)
    assert (await read_existing(keys)).value == b"n1"
    unread = Precondition(REGISTER, changed.version + 1)
    assert not await keys.put(LEADER, b"late", found, ephemeral=True, guard=unread)


async def test_a_key_is_held_again_under_another_ttl(connect: Connect) -> None:
    dcs = await connect()
    keys = dcs.patroni_keys(TTL_S)
    await put(keys, LEADER, b"n1", ephemeral=True)
    keys.set_ttl(TTL_S)
    assert (await read_existing(keys)).held
    keys.set_ttl(TTL_S + 60)
    assert (await read_existing(keys)).held != isinstance(dcs, EtcdDcs | ConsulDcs)
    await put(keys, LEADER, b"n1", ephemeral=True)
    assert (await read_existing(keys)).held


async def test_held_again_after_the_session_was_lost(connect: Connect) -> None:
    dcs, other = await connect(), (await connect()).patroni_keys(TTL_S)
    keys = dcs.patroni_keys(TTL_S)
    await put(keys, LEADER, b"n1", ephemeral=True)
    if isinstance(dcs, EtcdDcs):
        server = etcd_servers.shared()
        for lease in server.ask("lease/leases", {})["leases"]:
            server.ask("lease/revoke", {"ID": lease["ID"]})
        # It learns of that only by trying.
        assert not await keys.put(LEADER, b"n1", None, ephemeral=True)
    elif isinstance(dcs, ConsulDcs):
        consul_servers.shared()[0].destroy_sessions()
        assert not await keys.put(LEADER, b"n1", None, ephemeral=True)
    else:
        link = dcs._link  # pyright: ignore
        assert link is not None
        link.end("cut by the test")
        await eventually("a new session", lambda: dcs._link not in (link, None))  # pyright: ignore
        assert not (await read_existing(keys)).held, "the lost session's"
    await put(keys, LEADER, b"n1", ephemeral=True)
    assert (await read_existing(keys)).held
    assert (await read_existing(other)).value == b"n1"


async def test_calls_fail_while_the_dcs_is_unavailable(connect: Connect) -> None:
    dcs = await connect()
    keys = dcs.patroni_keys(TTL_S)
    await dcs.close()
    with pytest.raises(Unavailable):
        await keys.read([LEADER])
    with pytest.raises(Unavailable):
        await keys.put(LEADER, b"n1", None, ephemeral=True)
    with pytest.raises(Unavailable):
        await keys.remove(LEADER, StoredKey(b"n1", 1, True))
