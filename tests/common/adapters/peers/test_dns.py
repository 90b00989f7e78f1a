"""Tests that every kind of connection uses the last known address while DNS is slow or fails."""

import asyncio
import socket
import threading
import uuid
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from typing import Any

import pytest

from pgregent.common.adapters import dns as adapters_dns
from pgregent.common.adapters import http
from pgregent.common.adapters.dcs.etcd.connection import Link as EtcdLink
from pgregent.common.adapters.dcs.etcd.connection import OutcomeUnknown
from pgregent.common.adapters.dcs.etcd.options import EtcdOptions
from pgregent.common.adapters.dcs.zookeeper.connection import Link as ZookeeperLink
from pgregent.common.adapters.peers.channel import PeerChannel
from pgregent.common.client import statuses
from pgregent.common.client.client import Client
from pgregent.common.client.statuses import fetch_statuses
from pgregent.common.messages.operations import EndDamping
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Unavailable
from pgregent.entry.connections import dial
from pgregent.member.api.access import _is_among
from pgregent.member.api.signed.wal import fetch_wal
from pgregent.postgres.connections import sql
from pgregent.postgres.connections.probe import probe
from tests.rigs.api.members import node, primary, served
from tests.rigs.waiting import LIMIT_S, eventually

KEY = b"k" * 32
USER = sql.Credentials(user="postgres", password="")


class NameService:
    """Knows one name, `host`, which no other test has. While `answering` is cleared, look-ups of it
    hang; each takes `delay_s` at least, and fails with `error` if there is one."""

    def __init__(self) -> None:
        self.host, self.address = f"n{uuid.uuid4().hex}.test", "127.0.0.1"
        self.answering = threading.Event()
        self.answering.set()
        self.delay_s, self.error, self.asked = 0.0, 0, 0
        self._real = socket.getaddrinfo

    def getaddrinfo(self, host: str, *more: Any, **options: Any) -> Any:
        if host == self.host:
            self.asked += 1
            threading.Event().wait(self.delay_s)
            self.answering.wait()
            if self.error:
                raise socket.gaierror(self.error, "the name service fails")
            host = self.address
        return self._real(host, *more, **options)


@pytest.fixture
def dns(monkeypatch: pytest.MonkeyPatch) -> Iterator[NameService]:
    service = NameService()
    monkeypatch.setattr(socket, "getaddrinfo", service.getaddrinfo)
    monkeypatch.setattr(adapters_dns, "FRESH_S", 0.0)
    yield service
    service.answering.set()


class Listener:
    """Notes that somebody has connected, and hangs up."""

    def __init__(self) -> None:
        self.port = 0
        self.reached = asyncio.Event()

    def accept(self, _: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reached.set()
        writer.close()


@pytest.fixture
async def listener() -> AsyncIterator[Listener]:
    found = Listener()
    async with await asyncio.start_server(found.accept, "127.0.0.1", 0) as server:
        found.port = server.sockets[0].getsockname()[1]
        yield found


async def connect(kind: str, host: str, to: Listener) -> None:
    url = f"http://{host}:{to.port}"
    match kind:
        case "etcd" | "zookeeper":
            link = (
                EtcdLink(url, EtcdOptions(()))
                if kind == "etcd"
                else ZookeeperLink(
                    f"{host}:{to.port}",
                    tls=None,
                    auth_data=(),
                    login=None,
                    acl=None,
                )
            )
            with suppress(Unavailable):
                await link.connect()
            await link.close()
        case "channel":
            channel = PeerChannel("a", KEY, lambda _: None)
            channel.set_peers({"b": (host, to.port)})
            await channel.start()
            try:
                await to.reached.wait()
            finally:
                await channel.close()
        case "forward":
            await Client(KEY, None).ask("b", url, EndDamping(term=1))
        case "wal":
            await fetch_wal(Client(KEY, None), url, 1, 0, 1)
        case "commands":
            await fetch_statuses({"b": (host, to.port)})
        case "probe":
            await probe(sql.Server(host, to.port), USER)
        case "sql":
            await sql.connect(sql.Server(host, to.port), USER, timeout=2.0)
        case _:
            (await dial((host, to.port), LIMIT_S)).close()


@pytest.mark.parametrize(
    "kind", ["etcd", "zookeeper", "channel", "forward", "wal", "commands", "probe", "sql", "gate"]
)
async def test_a_known_host_is_reached_while_look_ups_hang(
    dns: NameService, listener: Listener, kind: str
) -> None:
    await adapters_dns.resolve_first([dns.host])
    dns.answering.clear()
    async with asyncio.timeout(LIMIT_S):
        # On a busy machine an attempt may exceed its own time limit.
        while not listener.reached.is_set():
            with suppress(Unavailable):
                await connect(kind, dns.host, listener)
    assert dns.asked <= 2, "one look-up at a time"


async def test_the_first_look_up_is_outside_the_time_limit(
    dns: NameService, listener: Listener, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(statuses, "TIMEOUT_S", 0.4)
    dns.delay_s = time_limit(statuses.TIMEOUT_S) + 0.2
    await fetch_statuses({"b": (dns.host, listener.port)})
    async with asyncio.timeout(LIMIT_S):
        await listener.reached.wait()


async def test_a_look_up_continues_after_its_callers_time_out(dns: NameService) -> None:
    dns.answering.clear()
    patient = asyncio.create_task(adapters_dns.addresses(dns.host, first_s=LIMIT_S))
    for _ in range(50):
        with pytest.raises(OSError, match="has not answered"):
            await adapters_dns.addresses(dns.host, first_s=0.01)
    dns.answering.set()
    assert (await patient, dns.asked) == (("127.0.0.1",), 1)


async def test_changes_of_a_name(dns: NameService, monkeypatch: pytest.MonkeyPatch) -> None:
    """A deleted name still resolves for outgoing connections, but no longer grants access."""
    monkeypatch.setattr(adapters_dns, "REFRESH_WAIT_S", LIMIT_S)
    for dns.address, dns.error, found, allowed in (
        ("127.0.0.2", 0, "127.0.0.2", True),
        ("127.0.0.3", 0, "127.0.0.3", True),
        ("127.0.0.4", socket.EAI_AGAIN, "127.0.0.3", True),
        ("127.0.0.4", socket.EAI_NONAME, "127.0.0.3", False),
        ("127.0.0.4", socket.EAI_AGAIN, "127.0.0.3", False),
        ("127.0.0.4", 0, "127.0.0.4", True),
    ):
        assert await adapters_dns.addresses(dns.host) == (found,)
        assert await _is_among(found, [dns.host]) == allowed


async def test_closing_a_session_cancels_no_request(dns: NameService) -> None:
    dns.answering.clear()
    async with served(node(primary())) as port:
        session = http.session(None, LIMIT_S)
        asking = [asyncio.ensure_future(session.get(f"http://{dns.host}:{port}")) for _ in "ab"]
        await eventually("the look-up begins", lambda: dns.asked)
        await session.close()
        dns.answering.set()
        await asyncio.wait(asking)
    assert [task.cancelled() or not task.exception() for task in asking] == [False, False]


async def test_a_cancellation_within_aiohttp_is_an_error_of_the_link(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def cancelled(_: str) -> None:
        raise asyncio.CancelledError

    monkeypatch.setattr(adapters_dns, "addresses", cancelled)
    link = EtcdLink("http://localhost:1", EtcdOptions(()))
    with pytest.raises(OutcomeUnknown, match="closed"):
        await link.request("kv/range", {}, asyncio.get_running_loop().time() + LIMIT_S)
    await link.close()
