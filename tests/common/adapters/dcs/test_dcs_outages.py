"""Tests the etcd and ZooKeeper adapters while their real server is absent, frozen or slow."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager, suppress

import pytest

from pgregent.common.adapters.dcs.etcd.store import EtcdDcs, EtcdOptions
from pgregent.common.adapters.dcs.network import CALL_TIMEOUT_S, CALLS_MAX
from pgregent.common.adapters.dcs.zookeeper.store import ZookeeperDcs, ZookeeperOptions
from pgregent.common.ports.dcs import CasConflict, CasUnknown, Dcs, Versioned
from pgregent.core.errors import Unavailable
from tests.common.adapters.dcs.dcs_faults import (
    limit_calls,
    read_when_back,
    until_refused,
    until_stored,
)
from tests.common.adapters.dcs.dcs_helpers import KEY, cas_must_succeed, next_of
from tests.rigs import timeouts
from tests.rigs.dcs import etcd_servers, zookeeper_servers
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.dcs.zookeeper_servers import Proxy, ZookeeperServer
from tests.rigs.ports import free_port
from tests.rigs.suites.stores import each_store

PREFIX = "/service/demo/pgregent"
Server = EtcdServer | ZookeeperServer
Connect = Callable[..., Awaitable[Dcs]]


@pytest.fixture(params=each_store(["etcd", "zookeeper"]))
def server(request: pytest.FixtureRequest) -> Iterator[Server]:
    with (etcd_servers if request.param == "etcd" else zookeeper_servers).running() as running:
        yield running


@pytest.fixture
async def connect(server: Server) -> AsyncIterator[Connect]:
    """Opens a client of these hosts; by default, of the server."""
    clients: list[Dcs] = []

    async def connect_to(*hosts: str) -> Dcs:
        hosts, name = hosts or (server.host,), f"node{len(clients)}"
        if isinstance(server, EtcdServer):
            clients.append(await EtcdDcs(EtcdOptions(hosts=hosts), name).open())
        else:
            clients.append(await ZookeeperDcs(ZookeeperOptions(hosts=hosts), name).open())
        return clients[-1]

    yield connect_to
    for client in clients:
        await client.close()


def proxy_to(server: Server) -> AbstractAsyncContextManager[Proxy]:
    return (etcd_servers if isinstance(server, EtcdServer) else zookeeper_servers).proxy_to(server)


async def test_open_before_the_server_starts(server: Server, connect: Connect) -> None:
    server.kill()
    dcs = await connect()
    changes = dcs.watch(PREFIX)
    await next_of(changes)
    assert server.host in await until_refused(dcs, "refused")
    with pytest.raises(Unavailable):
        await dcs.cas(KEY, 0, b"x")
    server.start()
    await next_of(changes)
    await cas_must_succeed(dcs, KEY, 0, b"x")


async def test_stopped_and_started_again_with_its_data(server: Server, connect: Connect) -> None:
    dcs = await connect()
    version = await cas_must_succeed(dcs, KEY, 0, b"x")
    changes = dcs.watch(PREFIX)
    await next_of(changes)
    server.kill()
    for call in (dcs.read(PREFIX), dcs.put(KEY, b"y")):
        with pytest.raises(Unavailable):
            await call
    with suppress(Unavailable):
        assert isinstance(await dcs.cas(KEY, version, b"y"), CasUnknown)
    server.start()
    await next_of(changes)
    if isinstance(server, ZookeeperServer):  # A version counts only on the same connection.
        assert await dcs.cas(KEY, version, b"y") == CasConflict()
    assert await dcs.read(PREFIX) == {KEY: Versioned(b"x", version)}
    await cas_must_succeed(dcs, KEY, version, b"y")


async def test_frozen_and_thawed(server: Server, connect: Connect) -> None:
    dcs = await connect()
    version = await cas_must_succeed(dcs, KEY, 0, b"x")
    changes = dcs.watch(PREFIX)
    await next_of(changes)
    with server.frozen():
        limit_calls(dcs)
        read, put, cas = await asyncio.gather(
            dcs.read(PREFIX),
            dcs.put(f"{PREFIX}/members/a", b"a"),
            dcs.cas(KEY, version, b"y"),
            return_exceptions=True,
        )
        assert (type(read), type(put), type(cas)) == (Unavailable, Unavailable, CasUnknown)
        with pytest.raises(Unavailable, match="no answer"):
            await dcs.cas(KEY, version, b"z")
    await next_of(changes)
    # The one in flight may land: the server can also see the closed connection first. The one that
    # was refused was never sent.
    assert (await read_when_back(dcs))[KEY].value in (b"x", b"y")


async def test_concurrent_calls_are_bounded(server: Server, connect: Connect) -> None:
    dcs = await connect()
    with server.frozen():
        limit_calls(dcs)
        calls = [dcs.cas(f"/k{i}", 0, b"x") for i in range(4 * CALLS_MAX)]
        results = await asyncio.gather(*calls, return_exceptions=True)
    assert sum(isinstance(result, CasUnknown) for result in results) == CALLS_MAX
    assert sum("are already in progress" in str(result) for result in results) == 3 * CALLS_MAX


async def test_another_server_is_used_when_one_is_absent(server: Server, connect: Connect) -> None:
    for _ in range(3):
        await (await connect(f"127.0.0.1:{free_port()}", server.host)).read(PREFIX)


async def test_a_slow_server_is_waited_for_with_the_timeout_factor(
    server: Server, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The patient call begins first, and is answered after the other one has given up."""
    one, two = await connect(), await connect()
    await cas_must_succeed(one, KEY, 0, b"x")
    with server.frozen():
        monkeypatch.setenv(timeouts.VARIABLE, "100")
        patient = asyncio.ensure_future(one.read(KEY))
        await asyncio.sleep(0)
        with monkeypatch.context() as patch:
            patch.delenv(timeouts.VARIABLE)
            with pytest.raises(Unavailable, match="no answer"):
                await two.read(KEY)
    assert (await patient)[KEY].value == b"x"


@pytest.mark.timing
async def test_calls_and_close_end_in_time_on_a_frozen_server(
    server: Server, connect: Connect
) -> None:
    dcs, closing = await connect(), await connect()
    with server.frozen():
        async with asyncio.timeout(CALL_TIMEOUT_S + 0.8):
            assert isinstance(await dcs.cas(KEY, 0, b"x"), CasUnknown)
        limit_calls(closing, 3600.0)
        reading = asyncio.ensure_future(closing.read(PREFIX))
        await asyncio.sleep(0)
        async with asyncio.timeout(CALL_TIMEOUT_S + 0.8):
            await closing.close()
            with pytest.raises(Unavailable):
                await reading


async def test_cas_that_lands_after_a_read_showed_the_old_value(
    server: Server, connect: Connect
) -> None:
    async with proxy_to(server) as proxy:
        dcs, other = await connect(proxy.host), await connect()
        version = await cas_must_succeed(dcs, KEY, 0, b"old")
        proxy.up.clear()
        limit_calls(dcs)
        assert isinstance(await dcs.cas(KEY, version, b"late"), CasUnknown)
        assert await other.read(PREFIX) == {KEY: Versioned(b"old", version)}
        proxy.release()
        await until_stored(other, KEY, b"late")


async def test_cas_that_was_stored_while_its_reply_was_lost(
    server: Server, connect: Connect
) -> None:
    async with proxy_to(server) as proxy:
        dcs, other = await connect(proxy.host), await connect()
        version = await cas_must_succeed(dcs, KEY, 0, b"old")
        proxy.down.clear()
        limit_calls(dcs)
        assert isinstance(await dcs.cas(KEY, version, b"new"), CasUnknown)
        await until_stored(other, KEY, b"new")
        proxy.release()
        await read_when_back(dcs)
        assert await dcs.cas(KEY, version, b"again") == CasConflict()


@pytest.mark.timing
async def test_reading_wakes_nobody_and_idle_costs_next_to_nothing(connect: Connect) -> None:
    dcs, other = await connect(), await connect()
    await cas_must_succeed(dcs, KEY, 0, b"x")
    changes = dcs.watch("/")
    await next_of(changes)
    waiting = asyncio.ensure_future(next_of(changes))
    for reader in (dcs, other, dcs):
        assert set(await reader.read("/")) == {KEY}
    before = time.process_time()
    await asyncio.sleep(1.0)
    assert time.process_time() - before < 0.03
    assert not waiting.done()
    waiting.cancel()
    await asyncio.wait([waiting])
