"""Helpers that test_dcs.py shares with other tests."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from itertools import count
from pathlib import Path

import pytest

from pgregent.common.adapters.dcs.consul.store import ConsulDcs
from pgregent.common.adapters.dcs.etcd.store import EtcdDcs, EtcdOptions
from pgregent.common.adapters.dcs.kubernetes.store import KubernetesDcs
from pgregent.common.adapters.dcs.local import LocalDcs
from pgregent.common.adapters.dcs.zookeeper.store import ZookeeperDcs, ZookeeperOptions
from pgregent.common.ports.dcs import CasDone, Dcs
from pgregent.member.agent.open_dcs import consul_options, kubernetes_options
from tests.rigs.dcs import consul_servers, etcd_servers, kubernetes_servers, zookeeper_servers
from tests.rigs.dcs.memory_dcs import MemoryDcs, MemoryStore
from tests.rigs.suites.stores import each_store
from tests.rigs.waiting import LIMIT_S

Connect = Callable[[], Awaitable[Dcs]]
KEY = "/service/demo/pgregent/register"


@asynccontextmanager
async def memory_store(tmp_path: Path) -> AsyncGenerator[Connect]:
    store = MemoryStore()

    async def connect() -> Dcs:
        return MemoryDcs(store)

    yield connect


@asynccontextmanager
async def local_store(tmp_path: Path) -> AsyncGenerator[Connect]:
    async def connect() -> Dcs:
        return await LocalDcs.open(tmp_path / "dcs.sqlite")

    yield connect


@asynccontextmanager
async def zookeeper_store(tmp_path: Path) -> AsyncGenerator[Connect]:
    server = zookeeper_servers.shared()
    numbers = count()

    async def connect() -> Dcs:
        options = ZookeeperOptions(hosts=(server.host,))
        return await ZookeeperDcs(options, f"node{next(numbers)}").open()

    yield connect


@asynccontextmanager
async def etcd_store(tmp_path: Path) -> AsyncGenerator[Connect]:
    server = etcd_servers.shared()
    numbers = count()

    async def connect() -> Dcs:
        return await EtcdDcs(EtcdOptions(hosts=(server.host,)), f"node{next(numbers)}").open()

    yield connect


@asynccontextmanager
async def consul_store(tmp_path: Path) -> AsyncGenerator[Connect]:
    servers = consul_servers.shared()
    numbers = count()

    async def connect() -> Dcs:
        """Each client has another server, so most of them talk to a follower."""
        number = next(numbers)
        section = servers[number % len(servers)].section()
        return await ConsulDcs(
            options=consul_options(section), base="/service/demo", client=f"node{number}"
        ).open()

    yield connect


@asynccontextmanager
async def kubernetes_store(tmp_path: Path) -> AsyncGenerator[Connect]:
    section = kubernetes_servers.shared().new_namespace().section
    numbers = count()

    async def connect() -> Dcs:
        return await KubernetesDcs(
            options=kubernetes_options(section), scope="demo", client=f"node{next(numbers)}"
        ).open()

    yield connect


STORES: dict[str, Callable[[Path], AbstractAsyncContextManager[Connect]]] = {
    "memory": memory_store,
    "local": local_store,
    "zookeeper": zookeeper_store,
    "etcd": etcd_store,
    "consul": consul_store,
    "kubernetes": kubernetes_store,
}


@pytest.fixture(params=each_store(sorted(STORES)))
async def connect(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Connect]:
    clients: list[Dcs] = []
    async with STORES[request.param](tmp_path) as connect_one:

        async def connect_and_keep() -> Dcs:
            clients.append(await connect_one())
            return clients[-1]

        yield connect_and_keep
        for client in clients:
            await client.close()


async def next_of(changes: AsyncIterator[None]) -> None:
    async with asyncio.timeout(LIMIT_S):
        await anext(changes)


async def cas_must_succeed(dcs: Dcs, key: str, expected_version: int, value: bytes) -> int:
    result = await dcs.cas(key, expected_version, value)
    assert isinstance(result, CasDone), result
    return result.version
