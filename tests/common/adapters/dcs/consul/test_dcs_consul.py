"""Tests the Consul adapter against real servers. tests/common/adapters/dcs/test_dcs.py has the
scenarios that every DCS must pass."""

import asyncio
import re
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from pgregent.common.adapters.dcs.consul import service
from pgregent.common.adapters.dcs.consul.store import ConsulDcs
from pgregent.common.ports.dcs import CasConflict, CasDone, CasUnknown, Dcs
from pgregent.common.ports.service import Offer
from pgregent.core.errors import Unavailable
from pgregent.member.agent.open_dcs import consul_options
from pgregent.member.config.sections.consul import Consul
from tests.common.adapters.dcs.dcs_faults import (
    limit_calls,
    lose_a_reply_and_delay_a_request,
    read_when_back,
    until_refused,
)
from tests.common.adapters.dcs.dcs_helpers import KEY, cas_must_succeed, next_of
from tests.operations.doctor.host_and_dcs_helpers import findings
from tests.rigs.certificates import Authority
from tests.rigs.dcs import consul_servers
from tests.rigs.dcs.consul_servers import ConsulServer, documented_policy
from tests.rigs.suites import per_file
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.needs("micromamba", "openssl")

Connect = Callable[..., Awaitable[ConsulDcs]]


@pytest.fixture
async def connect() -> AsyncIterator[Connect]:
    clients: list[ConsulDcs] = []

    async def connect_to(host: str, **settings: object) -> ConsulDcs:
        section = Consul.model_validate({"host": host, **settings})
        clients.append(
            await ConsulDcs(
                options=consul_options(section), base="/service/demo", client="n1"
            ).open()
        )
        return clients[-1]

    yield connect_to
    for client in clients:
        await client.close()


def leader_of(servers: list[ConsulServer]) -> ConsulServer:
    return until("Consul has a leader", lambda: next((s for s in servers if s.is_leader()), None))


def leader_first() -> list[ConsulServer]:
    leader = leader_of(servers := consul_servers.shared())
    return sorted(servers, key=lambda server: server is not leader)


# --- three servers ---


async def test_lost_and_late_messages(connect: Connect) -> None:
    server = leader_first()[1]
    await lose_a_reply_and_delay_a_request(server, await connect(server.host), connect)


async def test_cas_is_sent_once_even_when_the_server_hangs_up(connect: Connect) -> None:
    """aiohttp would repeat a PUT, and the second one would conflict with the first."""
    server = leader_first()[0]
    transactions = 0

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal transactions
        there, back = await asyncio.open_connection("127.0.0.1", server.port)
        with suppress(asyncio.IncompleteReadError):
            while True:
                back.write(request := await read_message(reader))
                response = await read_message(there)
                transactions += request.startswith(b"PUT /v1/txn")
                if transactions == 1 and request.startswith(b"PUT"):
                    break
                writer.write(response)
        writer.close()
        back.close()

    async with await asyncio.start_server(relay, "127.0.0.1", 0) as listener:
        dcs = await connect(f"127.0.0.1:{listener.sockets[0].getsockname()[1]}")
        assert isinstance(await dcs.cas(KEY, 0, b"x"), CasUnknown)
        assert (await read_when_back(dcs))[KEY].value == b"x"
        await dcs.close()
    assert transactions == 1


async def read_message(reader: asyncio.StreamReader) -> bytes:
    head = await reader.readuntil(b"\r\n\r\n")
    length = re.search(rb"Content-Length: (\d+)", head)
    return head + await reader.readexactly(int(length[1]) if length else 0)


async def test_a_leader_without_a_majority_answers_no_read(connect: Connect) -> None:
    """In the default mode it would, until its own lease ends."""
    leader, *followers = leader_first()
    dcs = await connect(leader.host)
    await dcs.put(KEY, b"x")
    with ExitStack() as stack:
        for follower in followers:
            stack.enter_context(follower.frozen())
        limit_calls(dcs)
        with pytest.raises(Unavailable):
            await dcs.read(KEY)
    assert KEY in await read_when_back(dcs)


class Appender:
    """Appends its numbers to a key, and notes what it was told about each."""

    def __init__(self, dcs: Dcs, name: str) -> None:
        self.done: list[bytes] = []
        self.refused: list[bytes] = []
        self._dcs, self._name = dcs, name
        self._appended = asyncio.Event()

    async def run(self, acknowledged: set[bytes]) -> None:
        for number in range(1 << 30):
            word, before = f"{self._name}{number}".encode(), set(acknowledged)
            entry = (await read_when_back(self._dcs))[KEY]
            assert before <= set(entry.value.split()), "a stale read"
            try:
                result = await self._dcs.cas(KEY, entry.version, entry.value + b" " + word)
            except Unavailable:
                result = CasConflict()
            if isinstance(result, CasDone):
                self.done.append(word)
                acknowledged.add(word)
                self._appended.set()
            elif isinstance(result, CasConflict):
                self.refused.append(word)
            await asyncio.sleep(0.01)

    async def progress(self) -> None:
        wanted = len(self.done) + 3
        while len(self.done) < wanted:
            self._appended.clear()
            await self._appended.wait()


async def test_outcomes_are_true_while_the_leader_is_frozen_and_killed(connect: Connect) -> None:
    servers = leader_first()
    dcs = await connect(servers[1].host)
    await dcs.put(KEY, b"")
    appenders = {s: Appender(await connect(s.host), f"{s.name}-") for s in servers}
    acknowledged: set[bytes] = set()
    async with asyncio.timeout(2 * LIMIT_S), asyncio.TaskGroup() as group:
        tasks = [group.create_task(one.run(acknowledged)) for one in appenders.values()]
        await appenders[servers[0]].progress()
        with servers[0].frozen():
            await appenders[servers[1]].progress()
        await appenders[servers[0]].progress()
        leader = await asyncio.to_thread(leader_of, servers)
        leader.kill()
        await appenders[next(s for s in servers if s is not leader)].progress()
        leader.start()
        await appenders[leader].progress()
        for task in tasks:
            task.cancel()
    stored = (await read_when_back(dcs))[KEY].value.split()
    assert len(stored) == len(set(stored))
    assert acknowledged <= set(stored)
    assert not {word for one in appenders.values() for word in one.refused} & set(stored)


# --- one server, with ACLs and TLS ---


@contextmanager
def _secured() -> Iterator[tuple[ConsulServer, Authority]]:
    with tempfile.TemporaryDirectory() as folder:
        authority = Authority(Path(folder))
        cert, key = authority.issue("server")
        files = {"ca_file": str(authority.file), "cert_file": str(cert), "key_file": str(key)}
        options = {**consul_servers.ACL, **files, "verify_incoming_https": True}
        with consul_servers.running(1, options) as (server,):
            yield server, authority


@pytest.fixture
def server() -> ConsulServer:
    found = per_file.get(_secured)[0]
    found.ask("DELETE", "kv/?recurse")
    return found


@pytest.fixture
def token(server: ConsulServer) -> str:
    return server.new_token(documented_policy("demo"))


async def test_a_missing_right_is_neither_an_empty_store_nor_a_conflict(
    server: ConsulServer, token: str, connect: Connect, caplog: pytest.LogCaptureFixture
) -> None:
    await cas_must_succeed(await connect(server.host, token=token), KEY, 0, b"x")
    advice = 'set consul.token to a token that may write key_prefix "service/demo/"'
    await until_refused(await connect(server.host), advice)
    reading = server.new_token('key_prefix "service/demo/" { policy = "read" }')
    dcs = await connect(server.host, token=reading)
    with pytest.raises(Unavailable, match=advice):
        await dcs.cas(KEY, (await dcs.read(KEY))[KEY].version, b"y")
    (policy,) = (p for p in server.ask("GET", "acl/policies") if p["Name"] == server.last_policy)
    server.ask("DELETE", f"acl/policy/{policy['ID']}")
    with pytest.raises(Unavailable, match=advice):
        await dcs.read(KEY)
    assert token not in caplog.text and reading not in caplog.text


async def test_tls(server: ConsulServer, token: str, connect: Connect) -> None:
    authority = per_file.get(_secured)[1]
    cert, key = map(str, authority.issue("client"))
    https = {"scheme": "https", "port": server.https_port, "token": token}
    ca, own = {"cacert": str(authority.file)}, {"cert": cert, "key": key}
    await (await connect(server.host, **https, **ca, **own)).put(KEY, b"x")
    url = f"https://127.0.0.1:{server.https_port}/ignored"
    assert await (await connect("x", url=url, token=token, verify=False, **own)).read(KEY)
    unverified, anonymous = await asyncio.gather(
        connect(server.host, **https, **own), connect(server.host, **https, **ca)
    )
    await until_refused(unverified, "could not verify the server certificate")
    with pytest.raises(Unavailable):
        await anonymous.read(KEY)


async def test_the_datacenter(server: ConsulServer, token: str, connect: Connect) -> None:
    await (await connect(server.host, token=token, dc="dc1")).put(KEY, b"x")
    await until_refused(await connect(server.host, token=token, dc="dc2"), "No path to datacenter")


async def test_a_failed_check_removes_patronis_keys(
    server: ConsulServer, token: str, connect: Connect
) -> None:
    server.ask("PUT", "agent/check/register", {"Name": "disk", "TTL": "1h", "Status": "passing"})
    dcs, leader = await connect(server.host, token=token, checks=["disk"]), "/service/demo/leader"
    assert await dcs.patroni_keys(60).put(leader, b"n1", None, ephemeral=True)
    await dcs.put(KEY, b"x")
    server.ask("PUT", "agent/check/fail/disk")
    server.wait_for(lambda: server.ask("GET", f"kv{leader}") is None)
    assert set(await dcs.read("/service/demo")) == {KEY}


async def test_the_service(
    server: ConsulServer, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    token = server.new_token(
        documented_policy("demo") + documented_policy("My_db").replace("operator", "#")
    )
    assert (await connect(server.host, token=token)).service("My_db", "n1") is None
    check = {"service_check_interval": "90s"}
    dcs = await connect(server.host, token=token, register_service=True, service_tags="a", **check)
    entry = dcs.service("My_db", "n1")
    assert entry is not None
    api_url = f"{server.url}/patroni"

    def tags(query: str = "") -> list[list[str]]:
        return [
            one["Service"]["Tags"] for one in server.ask("GET", f"health/service/my-db?{query}")
        ]

    await entry.register(Offer(role="standby_leader", host="127.0.0.1", port=5432, api_url=api_url))
    assert tags() == [["a", "standby-leader"]]
    sent = entry._definition(
        offer := Offer(role="primary", host="127.0.0.1", port=5432, api_url=api_url)
    )["Check"]
    assert (sent["HTTP"], sent["Interval"]) == (f"{server.url}/primary", "90s")
    await entry.register(offer)
    assert tags() == [["a", "primary", "master"]]
    server.ask("PUT", "agent/service/deregister/My_db/n1")
    monkeypatch.setattr(service, "CHECK_S", 0.0)
    await entry.register(offer)
    assert tags() == [["a", "primary", "master"]]
    await entry.register(None)
    assert tags() == []
    named = await connect(
        server.host, token=token, register_service=True, service_check_tls_server_name="db1"
    )
    entry = named.service("My_db", "n1")
    assert entry is not None
    # conda-forge has only Consul 1.7, which at least shows that the name is sent.
    with pytest.raises(Unavailable, match='unknown field "TLSServerName"'):
        await entry.register(offer)


def test_doctor(server: ConsulServer, token: str, tmp_path: Path) -> None:
    server.wait_for(server.is_healthy)
    (alone,) = findings(tmp_path, "dcs_", consul={"host": server.host, "token": token})
    assert alone.kind == "dcs_not_redundant"
    (down,) = findings(tmp_path, "dcs_", consul={"host": server.host})
    assert (down.kind, "consul.token" in down.text) == ("dcs_server_down", True)
    keys_only = {"host": server.host, "token": server.new_token('key_prefix "" {policy = "read"}')}
    assert "may read operator" in str(findings(tmp_path, "not_checked", consul=keys_only))


# --- data loss ---


async def test_consul_is_restored_and_emptied(
    connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pgregent.common.adapters.dcs.consul.store.WAIT_S", 0.5)
    with consul_servers.running(1) as (server,):
        dcs, unaware = await connect(server.host), await connect(server.host)
        first = await cas_must_succeed(dcs, KEY, 0, b"old")
        snapshot = server.ask_bytes("GET", "snapshot")
        for _ in range(30):
            await dcs.put(KEY, b"lost")
        lost = (await unaware.read(KEY))[KEY].version
        assert (await dcs.read(KEY))[KEY].version == lost > first
        changes = dcs.watch(KEY)
        await next_of(changes)
        server.ask_bytes("PUT", "snapshot", snapshot)
        await next_of(changes)
        restored = (await read_when_back(dcs))[KEY]
        assert (restored.value, restored.version > lost) == (b"old", True)
        newest = await cas_must_succeed(dcs, KEY, restored.version, b"new")

        server.kill()
        server.wipe()
        server.start()
        server.wait_ready()
        assert await read_when_back(dcs) == {}
        assert await cas_must_succeed(dcs, KEY, 0, b"another history") > newest
        while server.ask("GET", f"kv{KEY}")[0]["ModifyIndex"] < lost:
            await dcs.put(KEY, b"another history")
        assert server.ask("GET", f"kv{KEY}")[0]["ModifyIndex"] == lost, "the index is reused"
        await read_when_back(unaware, "/elsewhere")
        assert await unaware.cas(KEY, lost, b"stale") == CasConflict()
