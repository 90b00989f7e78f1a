"""Tests the etcd adapter against real servers. It covers lost replies, dead, frozen and partitioned
servers, data loss, compaction, stalled watches, TLS and passwords.

The scenarios that every DCS must pass run against it in test_dcs.py, and those that
ZooKeeper and etcd share in test_dcs_outages.py.
"""

import asyncio
import logging
import ssl
import subprocess
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import count
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from pgregent.common.adapters.dcs.etcd import compaction, watch
from pgregent.common.adapters.dcs.etcd.connection import Link
from pgregent.common.adapters.dcs.etcd.store import EtcdDcs, EtcdOptions
from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.dcs import CasConflict, CasDone, CasUnknown, Versioned
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.agent.open_dcs import open_dcs
from pgregent.member.config.load import check_config
from tests.common.adapters.dcs.dcs_faults import (
    limit_calls,
    put_when_back,
    read_when_back,
    until_refused,
)
from tests.common.adapters.dcs.dcs_helpers import cas_must_succeed, next_of
from tests.common.adapters.dcs.etcd.dcs_etcd_helpers import (
    KEY,
    PASSWORD,
    PREFIX,
    client,
    configured,
    enable_users,
    settle,
)
from tests.member.config.etcd_config_helpers import LOCAL
from tests.member.config.load_helpers import MINIMAL
from tests.rigs import newest, timeouts
from tests.rigs.background_work import findings, report_at_once, status_of
from tests.rigs.dcs import etcd_servers
from tests.rigs.dcs.etcd_servers import EtcdServer, Peers, delete_below, put, to_base64
from tests.rigs.waiting import LIMIT_S, eventually

pytestmark = pytest.mark.needs("etcd")

POLL_S = 1.0
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
Secure = Callable[..., EtcdOptions]


@pytest.fixture(autouse=True)
def frequent_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "POLL_S", POLL_S)


def stop_polling(monkeypatch: pytest.MonkeyPatch) -> None:
    """From now on only a watch's stream reports changes: it takes two polls to find one missing."""
    monkeypatch.setattr(watch, "POLL_S", 3600.0)


@pytest.fixture
def server() -> Iterator[EtcdServer]:
    with etcd_servers.running() as server:
        yield server


async def read_value(dcs: EtcdDcs) -> bytes:
    """Return the key's value, as soon as it can be read: members may elect a leader meanwhile."""
    return (await read_when_back(dcs))[KEY].value


# --- faults ---


Fault = Callable[[EtcdServer, list[EtcdServer], Peers], AbstractContextManager[None]]


@contextmanager
def killed(leader: EtcdServer, others: list[EtcdServer], peers: Peers) -> Generator[None]:
    leader.kill()
    yield


@contextmanager
def frozen(leader: EtcdServer, others: list[EtcdServer], peers: Peers) -> Generator[None]:
    with leader.frozen():
        yield


@contextmanager
def partitioned(leader: EtcdServer, others: list[EtcdServer], peers: Peers) -> Generator[None]:
    peers.partition(leader.name, [server.name for server in others])
    yield


async def test_a_watch_brings_the_value_of_its_own_key_only(server: EtcdServer) -> None:
    async with client(server.host) as dcs, asyncio.timeout(LIMIT_S):
        changes = dcs.watch(KEY)
        await dcs.put(KEY, b"first")
        await anext(changes)
        await dcs.put(KEY, b"second")
        while await anext(changes) != b"second":
            pass
        await dcs.put(f"{KEY}/below", b"other")
        assert await anext(changes) is None
        await dcs.remove(KEY)
        assert await anext(changes) is None


# --- a reply that was lost ---


@asynccontextmanager
async def proxy_that_hangs_up(target: int) -> AsyncGenerator[tuple[str, list[bytes]]]:
    """A proxy that closes the connection once it has been asked for a CAS, and what it was sent."""
    seen: list[bytes] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        there, back = await asyncio.open_connection("127.0.0.1", target)
        with suppress(OSError):
            while chunk := await reader.read(65536):
                if b"compare" in chunk:
                    seen.append(chunk)
                    break
                back.write(chunk)
                writer.write(await there.read(65536))
        writer.close()
        back.close()

    listener = await asyncio.start_server(serve, "127.0.0.1", 0)
    try:
        yield f"127.0.0.1:{listener.sockets[0].getsockname()[1]}", seen
    finally:
        listener.close()


async def test_cas_is_sent_once_even_when_the_server_hangs_up(server: EtcdServer) -> None:
    async with proxy_that_hangs_up(server.port) as (host, seen), client(host) as dcs:
        for number in range(1, 4):
            await read_when_back(dcs)
            assert isinstance(await dcs.cas(KEY, 0, b"x"), CasUnknown)
            assert len(seen) == number


async def test_cas_that_is_refused_for_lack_of_space_is_unknown() -> None:
    with etcd_servers.running({"quota-backend-bytes": "200000"}) as server:
        async with client(server.host) as dcs:
            version, number = await cas_must_succeed(dcs, KEY, 0, b"0"), 0
            result = CasDone(version)
            async with asyncio.timeout(LIMIT_S):
                while isinstance(result, CasDone):
                    version, number = result.version, number + 1
                    result = await dcs.cas(KEY, version, b"%d " % number + bytes(8000))
            # The write that hits the quota is sometimes stored, with the same error.
            assert isinstance(result, CasUnknown)
            assert "space exceeded" in result.reason
            found = (await dcs.read(PREFIX))[KEY]
            assert found.value.startswith((b"%d " % (number - 1), b"%d " % number))
            assert isinstance(await dcs.cas(KEY, found.version, b"x"), CasUnknown)
            with pytest.raises(Unavailable, match="space exceeded"):
                await dcs.put(KEY, b"x")
            assert (await dcs.read(PREFIX))[KEY] == found


# --- data loss ---


def fill_until(server: EtcdServer, last: int) -> None:
    """Use up revisions."""
    while (found := put(server, "/filler")) < last:
        pass
    assert found == last, "no revision is left to repeat"


async def test_versions_from_before_a_wipe_conflict(server: EtcdServer) -> None:
    async with client(server.host) as dcs:
        fill_until(server, 20)
        old = await cas_must_succeed(dcs, KEY, 0, b"old")
        changes = dcs.watch(PREFIX)
        await next_of(changes)
        server.kill()
        server.wipe()
        server.start()
        await next_of(changes)
        assert await dcs.read(PREFIX) == {}
        assert await dcs.cas(KEY, old, b"x") == CasConflict()
        fill_until(server, old - 1)
        async with client(server.host, name="node2") as other:
            assert await cas_must_succeed(other, KEY, 0, b"old") == old
        assert await dcs.cas(KEY, old, b"x") == CasConflict()
        found = (await dcs.read(PREFIX))[KEY]
        assert found.version > old
        assert await dcs.cas(KEY, old, b"x") == CasConflict()
        await cas_must_succeed(dcs, KEY, found.version, b"x")


async def test_reused_revision_conflicts_before_the_wipe_is_detected(server: EtcdServer) -> None:
    async with client(server.host) as dcs:
        fill_until(server, 20)
        old = await cas_must_succeed(dcs, KEY, 0, b"old")
        server.kill()
        server.wipe()
        server.start()
        server.wait_ready()
        fill_until(server, old - 1)
        assert put(server, KEY, b"new") == old
        await put_when_back(dcs, "/elsewhere")
        assert await dcs.cas(KEY, old, b"x") == CasConflict()
        assert (await dcs.read(PREFIX))[KEY].value == b"new"


async def test_versions_from_before_a_restore_conflict(server: EtcdServer) -> None:
    async with client(server.host) as dcs:
        first = await cas_must_succeed(dcs, KEY, 0, b"first")
        server.kill()
        server.copy_data("past")
        server.start()
        await read_when_back(dcs)
        fill_until(server, 20)
        old = await cas_must_succeed(dcs, KEY, first, b"lost")
        server.kill()
        server.restore_data("past")
        server.start()
        await put_when_back(dcs, "/elsewhere")
        fill_until(server, old - 1)
        assert put(server, KEY, b"lost") == old
        assert await dcs.cas(KEY, old, b"x") == CasConflict()
        found = (await dcs.read(PREFIX))[KEY]
        assert found.version > old
        await cas_must_succeed(dcs, KEY, found.version, b"x")


@pytest.mark.parametrize("is_written_again", [False, True])
async def test_restore_with_bumped_revision_can_be_written(
    server: EtcdServer, is_written_again: bool
) -> None:
    """As after `etcdutl snapshot restore --bump-revision`: nothing shows a lower revision."""
    async with client(server.host) as dcs, client(server.host, name="node2") as other:
        first = await cas_must_succeed(dcs, KEY, 0, b"first")
        server.kill()
        server.copy_data("past")
        server.start()
        await read_when_back(dcs)
        await read_when_back(other)
        fill_until(server, 20)
        old = await cas_must_succeed(dcs, KEY, first, b"lost")
        assert (await other.read(PREFIX))[KEY].version == old
        server.kill()
        server.restore_data("past")
        server.start()
        server.wait_ready()
        fill_until(server, old - 1)
        if is_written_again:
            assert put(server, KEY, b"manual") == old
        fill_until(server, old + 20)
        for node in (dcs, other):
            await put_when_back(node, "/elsewhere")
            assert await node.cas(KEY, old, b"x") == CasConflict()
            found = (await node.read(PREFIX))[KEY]
            assert found.version > old
            await cas_must_succeed(node, KEY, found.version, b"x")


async def test_recreated_key_has_a_new_version(server: EtcdServer) -> None:
    async with client(server.host) as dcs, client(server.host, name="node2") as other:
        version = await cas_must_succeed(dcs, KEY, 0, b"same")
        delete_below(server, "/service")
        assert await dcs.cas(KEY, version, b"x") == CasConflict()
        again = await cas_must_succeed(other, KEY, 0, b"same")
        assert again > version
        assert await dcs.cas(KEY, version, b"x") == CasConflict()
        assert await dcs.read(PREFIX) == {KEY: Versioned(b"same", again)}


# --- watching ---


async def test_the_stream_reports_changes_of_another_client_of_any_size(
    server: EtcdServer, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    stop_polling(monkeypatch)
    async with client(server.host) as dcs, client(server.host, name="node2") as other:
        changes = dcs.watch(PREFIX)
        await next_of(changes)
        for size in (1, 1_000_000, 1, 1_000_000):
            await other.put(f"{PREFIX}/members/node2", bytes(size))
            await next_of(changes)
    assert "restarting the watch" not in caplog.text


async def test_a_watch_ends_if_cancelled_in_the_moment_it_is_complete(server: EtcdServer) -> None:
    async with client(server.host) as dcs:

        async def follow() -> None:
            async for _ in dcs.watch(PREFIX):
                pass

        watching = asyncio.create_task(follow())
        await asyncio.sleep(0)
        (watcher,) = dcs._watchers
        await watcher.complete.wait()
        watching.cancel()
        await asyncio.wait([watching], timeout=LIMIT_S)
        assert watching.cancelled()


async def test_deletions_are_changes(server: EtcdServer) -> None:
    async with client(server.host) as dcs:
        await cas_must_succeed(dcs, KEY, 0, b"x")
        changes = dcs.watch(PREFIX)
        await next_of(changes)
        delete_below(server, "/service")
        await next_of(changes)


async def test_what_a_watch_needs_cannot_be_compacted(server: EtcdServer) -> None:
    async with client(server.host) as dcs:
        changes = dcs.watch(PREFIX)
        await next_of(changes)
        await dcs.put(KEY, b"1")
        await next_of(changes)
        server.kill()
        server.start()
        await next_of(changes)
        last = 0
        for _ in range(20):
            last = put(server, KEY, b"2")
        server.ask("kv/compaction", {"revision": str(last), "physical": True})
        await next_of(changes)
        await settle(dcs, b"3")
        await next_of(changes)


@pytest.mark.parametrize("struck", [killed, frozen])
async def test_lost_member_is_noticed_by_a_watch_alone(
    struck: Fault, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with (
        etcd_servers.ensemble() as (servers, peers),
        client(*(server.host for server in servers)) as dcs,
    ):
        changes = dcs.watch(PREFIX)
        await next_of(changes)
        used = used_by(dcs, servers)
        with struck(used, [], peers):
            limit_calls(dcs)
            await next_of(changes)
            await eventually("another member", lambda: dcs._link and dcs._link.url != used.url)
            stop_polling(monkeypatch)
            waiting = asyncio.ensure_future(next_of(changes))
            write = partial(asyncio.to_thread, put, used_by(dcs, servers), KEY)
            await eventually("the others have a leader", write, ignoring=OSError)
            await waiting


async def test_stalled_watch_is_detected(
    server: EtcdServer, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async with stalling_proxy_to(server) as (host, stall), client(host) as dcs:
        changes = dcs.watch(PREFIX)
        await next_of(changes)
        for change in (lambda: put(server, KEY, b"x"), lambda: delete_below(server, PREFIX)):
            await stall()
            caplog.clear()
            await asyncio.to_thread(change)
            await next_of(changes)
            assert "missed a change" in caplog.text
        stop_polling(monkeypatch)
        await asyncio.to_thread(put, server, KEY)
        await next_of(changes)


async def test_stalled_watch_is_detected_while_reads_replace_its_polls(server: EtcdServer) -> None:
    async with stalling_proxy_to(server) as (host, stall), client(host) as dcs:
        changes = dcs.watch(PREFIX)
        await next_of(changes)
        await stall()
        await dcs.read(PREFIX)
        await asyncio.to_thread(put, server, KEY, b"x")
        change = asyncio.ensure_future(next_of(changes))
        while not (await asyncio.wait({change}, timeout=POLL_S / 20))[0]:
            await dcs.read(PREFIX)
        await change


@asynccontextmanager
async def stalling_proxy_to(
    server: EtcdServer,
) -> AsyncGenerator[tuple[str, Callable[[], Awaitable[None]]]]:
    """Yield a proxy's address, and a function after which it drops the responses of the watches
    that have begun so far."""
    watches, stalled = set[asyncio.StreamWriter](), set[asyncio.StreamWriter]()
    tasks, polled = set[asyncio.Task[None]](), asyncio.Event()

    async def stall() -> None:
        # Only a comparison with an earlier poll shows a deletion.
        for _ in range(2):
            polled.clear()
            await polled.wait()
        stalled.update(watches)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        there, back = await asyncio.open_connection("127.0.0.1", server.port)

        async def up() -> None:
            while chunk := await reader.read(65536):
                if b"/v3/watch" in chunk:
                    watches.add(writer)
                if b"/v3/kv/txn" in chunk:
                    polled.set()
                back.write(chunk)
            back.close()

        async def down() -> None:
            while chunk := await there.read(65536):
                if writer not in stalled:
                    writer.write(chunk)
            writer.close()

        tasks.update(asyncio.create_task(one()) for one in (up, down))

    listener = await asyncio.start_server(serve, "127.0.0.1", 0)
    try:
        yield f"127.0.0.1:{listener.sockets[0].getsockname()[1]}", stall
    finally:
        listener.close()
        for task in tasks:
            task.cancel()


# --- three members ---


def used_by(dcs: EtcdDcs, servers: list[EtcdServer]) -> EtcdServer:
    link = dcs._link
    assert link is not None
    return next(server for server in servers if server.url == link.url)


async def leader_of(servers: list[EtcdServer]) -> EtcdServer:
    async def leader() -> EtcdServer | None:
        for server in servers:
            with suppress(OSError):
                if await asyncio.to_thread(server.is_leader):
                    return server
        return None

    return await eventually("etcd has a leader", leader)


class Writer:
    """Appends unique words to one value, and records the reported outcome of each write."""

    def __init__(self, name: str, dcs: EtcdDcs) -> None:
        self.done: list[str] = []
        self.refused: list[str] = []
        self.unknown: list[str] = []
        self._name, self._dcs, self._stopping = name, dcs, False
        self._task = asyncio.create_task(self._write())

    async def _write(self) -> None:
        number = 0
        while not self._stopping:
            number += 1
            word = f"{self._name}-{number}"
            try:
                entry = (await self._dcs.read(KEY)).get(KEY, Versioned(b"", 0))
                value = entry.value + f" {word}".encode()
                result = await self._dcs.cas(KEY, entry.version, value)
            except Unavailable:
                self.refused.append(word)
                await asyncio.sleep(0.02)
                continue
            match result:
                case CasDone():
                    self.done.append(word)
                    # Else the one that has the value newest wins again and again.
                    await asyncio.sleep(0.02)
                case CasConflict():
                    self.refused.append(word)
                case CasUnknown():
                    self.unknown.append(word)

    async def progress(self, count: int = 4) -> None:
        aim = len(self.done) + count
        await eventually(f"{self._name} writes", lambda: len(self.done) >= aim)

    async def stop(self) -> None:
        self._stopping = True
        async with asyncio.timeout(LIMIT_S):
            await self._task


async def assert_outcomes_were_true(writers: list[Writer], server: EtcdServer) -> None:
    for writer in writers:
        await writer.stop()
    async with client(server.host, name="reader") as reader:
        words = (await read_value(reader)).decode().split()
    assert len(words) == len(set(words))
    assert {w for writer in writers for w in writer.done} <= set(words)
    assert not {w for writer in writers for w in writer.refused} & set(words)


async def kill_leader(servers: list[EtcdServer], peers: Peers, writers: list[Writer]) -> None:
    killed = await leader_of(servers)
    killed.kill()
    for writer in writers:
        await writer.progress()
    killed.start()


async def freeze_leader(servers: list[EtcdServer], peers: Peers, writers: list[Writer]) -> None:
    frozen = await leader_of(servers)
    with frozen.frozen():
        for writer in writers:
            await writer.progress()


async def partition_leader(servers: list[EtcdServer], peers: Peers, writers: list[Writer]) -> None:
    leader = await leader_of(servers)
    peers.partition(leader.name, [server.name for server in servers if server is not leader])
    for writer in writers:
        await writer.progress()
    peers.heal()


@pytest.mark.parametrize("fault", [kill_leader, freeze_leader, partition_leader])
async def test_outcomes_are_true_whatever_happens_to_the_leader(
    fault: Callable[[list[EtcdServer], Peers, list[Writer]], Awaitable[None]],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delenv(timeouts.VARIABLE)  # Any call may time out, and many have to.
    async with etcd_servers.ensemble() as (servers, peers):
        hosts = [server.host for server in servers]
        async with client(*hosts, name="a") as one, client(*hosts, name="b") as two:
            writers = [Writer("a", one), Writer("b", two)]
            for _ in range(3):
                for writer in writers:
                    await writer.progress()
                await fault(servers, peers, writers)
            for server in servers:
                await asyncio.to_thread(server.wait_ready)
            await assert_outcomes_were_true(writers, servers[0])


@pytest.mark.parametrize("struck", [killed, frozen, partitioned])
@pytest.mark.parametrize("is_stored", [True, False], ids=["stored", "not stored"])
async def test_leader_fails_during_a_cas(
    struck: Fault, is_stored: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with etcd_servers.ensemble() as (servers, peers):
        leader = await leader_of(servers)
        others = [server for server in servers if server is not leader]
        async with (
            etcd_servers.proxy_to(leader) as proxy,
            client(proxy.host) as dcs,
            client(*(server.host for server in others), name="b") as other,
        ):
            version = await cas_must_succeed(dcs, KEY, 0, b"old")
            changes = other.watch(PREFIX)
            await next_of(changes)
            (proxy.down if is_stored else proxy.up).clear()
            limit_calls(dcs)
            writing = asyncio.ensure_future(dcs.cas(KEY, version, b"new"))
            if is_stored:
                await next_of(changes)
            monkeypatch.delenv(timeouts.VARIABLE)  # From now on, any call may time out.
            with struck(leader, others, peers):
                assert isinstance(await writing, CasUnknown)
                assert await read_value(other) == (b"new" if is_stored else b"old")
                await settle(other, b"settled")
            proxy.release()
            peers.heal()
            assert await read_value(other) == b"settled"


async def test_leader_cut_off_in_the_middle_of_a_cas(monkeypatch: pytest.MonkeyPatch) -> None:
    async with etcd_servers.ensemble() as (servers, peers):
        leader = await leader_of(servers)
        others = [server for server in servers if server is not leader]
        async with client(leader.host) as dcs, client(others[0].host, name="b") as other:
            version = await cas_must_succeed(dcs, KEY, 0, b"x")
            await other.read(PREFIX)
            peers.partition(leader.name, [server.name for server in others])
            limit_calls(dcs)
            assert isinstance(await dcs.cas(KEY, version, b"lost"), CasUnknown)
            monkeypatch.delenv(timeouts.VARIABLE)  # From now on, any call may time out.
            # It is not taken for a member of the majority, so nothing more is sent to it.
            for _ in range(5):
                with pytest.raises(Unavailable):
                    await dcs.cas(KEY, version, b"never")
            assert await read_value(other) == b"x"
            await settle(other, b"mine")
            peers.heal()
            assert await read_value(dcs) == b"mine"


async def test_member_cut_off_from_the_majority_answers_no_read() -> None:
    async with etcd_servers.ensemble() as (servers, peers):
        alone = servers[0]
        async with client(alone.host) as dcs:
            await cas_must_succeed(dcs, KEY, 0, b"x")
            peers.partition(alone.name, [server.name for server in servers[1:]])
            limit_calls(dcs)
            with pytest.raises(Unavailable):
                await dcs.read(PREFIX)
            # The member itself would go on to answer.
            stale = {"key": to_base64(KEY), "serializable": True}
            assert (await asyncio.to_thread(alone.ask, "kv/range", stale))["count"] == "1"
            async with client(*(server.host for server in servers), name="b") as other:
                await read_when_back(other)


# --- TLS and users ---


def openssl(folder: Path, *args: str) -> None:
    subprocess.run(["openssl", *args], cwd=folder, check=True, capture_output=True)


def certify(folder: Path, name: str, extension: str, subject: str = "") -> None:
    """Make NAME.pem and its key NAME.key, signed by ca.pem; the subject is /CN=NAME."""
    (folder / f"{name}.ext").write_text(extension)
    request = f"req -new {NEW_KEY} -keyout {name}.key -subj {subject or f'/CN={name}'}"
    openssl(folder, *request.split(), "-out", f"{name}.csr")
    sign = f"x509 -req -in {name}.csr -CA ca.pem -CAkey ca.key -CAcreateserial -days 2"
    openssl(folder, *sign.split(), "-extfile", f"{name}.ext", "-out", f"{name}.pem")


@pytest.fixture
def secure_server(tmp_path: Path) -> Iterator[EtcdServer]:
    """A server that requires a client certificate, such as agent.pem or nameless.pem."""
    ca = f"req -x509 {NEW_KEY} -keyout ca.key -out ca.pem -days 2 -subj /CN=test-ca"
    openssl(tmp_path, *ca.split())
    certify(tmp_path, "etcd", "subjectAltName = IP:127.0.0.1\n")
    certify(tmp_path, "agent", "extendedKeyUsage = clientAuth\n")
    certify(tmp_path, "nameless", "extendedKeyUsage = clientAuth\n", "/O=pgregent")
    operator = ssl.create_default_context(cafile=tmp_path / "ca.pem")
    operator.verify_flags &= ~ssl.VERIFY_X509_STRICT  # This CA has no keyUsage, like many users'.
    operator.load_cert_chain(tmp_path / "agent.pem", tmp_path / "agent.key")
    options = {
        "cert-file": tmp_path / "etcd.pem",
        "key-file": tmp_path / "etcd.key",
        "trusted-ca-file": tmp_path / "ca.pem",
        "client-cert-auth": "true",
    }
    with etcd_servers.running(options, context=operator) as server:
        yield server


@pytest.fixture
def secure(secure_server: EtcdServer, tmp_path: Path) -> Secure:
    return partial(
        configured,
        hosts=(secure_server.host,),
        protocol="https",
        cacert=tmp_path / "ca.pem",
        cert=tmp_path / "agent.pem",
        key=tmp_path / "agent.key",
    )


@pytest.mark.needs("openssl")
async def test_tls_with_a_private_ca(secure: Secure, tmp_path: Path) -> None:
    both = tmp_path / "both.pem"
    both.write_text((tmp_path / "agent.pem").read_text() + (tmp_path / "agent.key").read_text())
    for options in (secure(), secure(cert=both, key=None)):
        dcs = await EtcdDcs(options, "node1").open()
        changes = dcs.watch(PREFIX)
        await next_of(changes)
        await dcs.put(KEY, bytes(200_000))
        await next_of(changes)
        version = (await dcs.read(PREFIX))[KEY].version
        await cas_must_succeed(dcs, KEY, version, b"x")
        await dcs.close()


@pytest.mark.needs("openssl")
async def test_renewed_files_need_no_new_client(secure: Secure, tmp_path: Path) -> None:
    ca_file = tmp_path / "renewed.pem"
    ca_file.write_bytes((tmp_path / "nameless.pem").read_bytes())
    dcs = await EtcdDcs(secure(cacert=ca_file), "node1").open()
    try:
        with pytest.raises(Unavailable):
            await dcs.read(PREFIX)
        ca_file.write_bytes((tmp_path / "ca.pem").read_bytes())
        await read_when_back(dcs)
    finally:
        await dcs.close()


@pytest.mark.needs("openssl")
async def test_tls_checks_ca_host_and_client_certificate(secure: Secure) -> None:
    named = secure(hosts=(secure().hosts[0].replace("127.0.0.1", "localhost"),))
    for options, words in (
        (named, "certificate"),
        (secure(cacert=None), "certificate"),
        (secure(cert=None, key=None), "etcd https://"),
        (replace(secure(), tls=None), "etcd http://"),
    ):
        dcs = await EtcdDcs(options, "node1").open()
        with pytest.raises(Unavailable, match=words):
            await dcs.read(PREFIX)
        await dcs.close()


@pytest.mark.needs("openssl")
async def test_with_passwords_a_certificate_must_have_no_common_name(
    secure: Secure, secure_server: EtcdServer, tmp_path: Path
) -> None:
    enable_users(secure_server)
    named = secure(username="agent", password=PASSWORD)
    dcs = await EtcdDcs(named, "node1").open()
    with pytest.raises(Unavailable, match=r"HTTP status 400: CommonName of client .* ignored"):
        await dcs.read(PREFIX)
    await dcs.close()
    nameless = {"cert": tmp_path / "nameless.pem", "key": tmp_path / "nameless.key"}
    dcs = await EtcdDcs(replace(named, tls=secure(**nameless).tls), "node1").open()
    await cas_must_succeed(dcs, KEY, 0, b"x")
    await dcs.close()


@pytest.mark.parametrize("code", ["grpc_code", "code"], ids=["etcd 3.5", "etcd 3.6"])
async def test_token_that_a_keep_alive_finds_expired_is_renewed(code: str) -> None:
    """Etcd checks it since 3.4.42, 3.5.28 and 3.6.9, for which this stands in."""
    header, logins = {"revision": "1"}, count(1)

    async def login(_: web.Request) -> web.Response:
        return web.json_response({"header": header, "token": f"token{next(logins)}"})

    async def keep_alive(request: web.Request) -> web.Response:
        if request.headers["Authorization"] == "token1":
            error = {code: 16, "message": "etcdserver: invalid auth token"}
            return web.json_response({"error": error}, status=401)
        return web.json_response({"result": {"header": header, "ID": "7", "TTL": "30"}})

    app = web.Application()
    app.add_routes([web.post("/v3/auth/authenticate", login)])
    app.add_routes([web.post("/v3/lease/keepalive", keep_alive)])
    async with TestServer(app) as stand_in:
        link = Link(str(stand_in.make_url("")), EtcdOptions((), login=("agent", PASSWORD)))
        deadline = time.monotonic() + LIMIT_S
        await link._authenticate("", deadline)
        answer = await link.request("lease/keepalive", {"ID": "7"}, deadline)
        assert answer["TTL"] == "30" and not link.ended.is_set()
        await link.close()


async def test_only_the_authorized_user_can_write(
    server: EtcdServer, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    enable_users(server)
    options = configured(hosts=(server.host,), username="agent", password=PASSWORD)
    dcs = await EtcdDcs(options, "node1").open()
    changes = dcs.watch(PREFIX)
    await next_of(changes)
    version = await cas_must_succeed(dcs, KEY, 0, b"x")
    await next_of(changes)
    for call in (dcs.read("/other"), dcs.cas("/other", 0, b"x"), dcs.put("/other", b"x")):
        with pytest.raises(Unavailable, match="permission denied: agent needs readwrite"):
            await call
    async with client(server.host, name="outsider") as outsider:
        with pytest.raises(Unavailable, match="authentication is required"):
            await outsider.read(PREFIX)
    # Tokens are lost with the process, so they have to be renewed.
    server.kill()
    server.start()
    await next_of(changes)
    await read_when_back(dcs)
    await cas_must_succeed(dcs, KEY, version, b"y")
    await next_of(changes)
    await dcs.close()
    assert PASSWORD not in repr(options)
    assert PASSWORD not in caplog.text


async def test_expired_token_is_renewed_and_no_cas_sent_twice() -> None:
    with etcd_servers.running({"auth-token-ttl": "1"}) as server:
        enable_users(server)
        options = {"username": "agent", "password": PASSWORD}
        async with client(server.host, **options) as dcs:
            version = await cas_must_succeed(dcs, KEY, 0, b"x")

            async def refused() -> bool:
                link = dcs._link
                assert link is not None
                link._token = "expired"
                with pytest.raises(Unavailable, match="the auth token had expired"):
                    await dcs.cas(KEY, version, b"y")
                return link._token != "expired"

            assert await refused()
            assert (await dcs.read(PREFIX))[KEY] == Versioned(b"x", version)
            await cas_must_succeed(dcs, KEY, version, b"y")
            # etcd forgets a token that was not used for its time to live, checked once a second.
            await asyncio.sleep(3.5)
            assert (await dcs.read(PREFIX))[KEY].value == b"y"
            await dcs.put(KEY, b"z")


async def test_authentication_enabled_while_connected(server: EtcdServer) -> None:
    async with client(server.host, username="agent", password=PASSWORD) as dcs:
        version = await cas_must_succeed(dcs, KEY, 0, b"x")
        enable_users(server)
        assert await dcs.read(PREFIX) == {KEY: Versioned(b"x", version)}
        await cas_must_succeed(dcs, KEY, version, b"y")


async def test_wrong_password_is_logged_once(
    server: EtcdServer, caplog: pytest.LogCaptureFixture
) -> None:
    enable_users(server)
    async with client(server.host, username="agent", password=f"not-{PASSWORD}") as dcs:
        for _ in range(3):
            with pytest.raises(Unavailable, match="authentication failed: check etcd3") as caught:
                await dcs.read(PREFIX)
            assert PASSWORD not in str(caught.value)
            await asyncio.sleep(1.0)
    assert [record.levelname for record in caplog.records] == ["WARNING"]
    assert PASSWORD not in caplog.text


# --- the configuration ---


@pytest.mark.parametrize("section", ["hosts: ['{}']", "host: '{}'", "url: 'http://{}'"])
async def test_each_way_to_name_members_opens_them(section: str) -> None:
    host = etcd_servers.shared().host
    config, found = check_config(MINIMAL.replace(LOCAL, f"etcd3: {{{section.format(host)}}}"))
    assert config is not None, found
    dcs = await open_dcs(config, "node1")
    await cas_must_succeed(dcs, KEY, 0, b"x")
    await dcs.close()


async def test_user_in_the_url(server: EtcdServer) -> None:
    enable_users(server)
    url = f"http://agent:{PASSWORD}@{server.host}"
    config, found = check_config(MINIMAL.replace(LOCAL, f"etcd3: {{url: '{url}'}}"))
    assert config is not None, found
    dcs = await open_dcs(config, "node1")
    await cas_must_succeed(dcs, KEY, 0, b"x")
    await dcs.close()


# --- invalid servers and options ---


async def test_server_that_is_not_etcd_is_reported() -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]")

    listener = await asyncio.start_server(serve, "127.0.0.1", 0)
    host = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
    async with client(host) as dcs:
        with pytest.raises(Unavailable, match="not an etcd response"):
            await dcs.read(PREFIX)
    listener.close()


async def test_missing_gateway_is_reported() -> None:
    options = {"enable-grpc-gateway": "false"}
    with etcd_servers.running(options, wait=False) as server:
        async with client(server.host) as dcs:
            reason = await until_refused(dcs, "no JSON gateway")
    assert "3.4 or newer" in reason and "enable-grpc-gateway: true" in reason


@pytest.mark.parametrize(
    ("files", "code", "named"),
    [
        ({"cacert": "/nowhere/ca.pem"}, "unreadable_file", "cacert"),
        ({"cacert": __file__}, "invalid_pem", "cacert"),
        ({"cert": __file__, "key": "/nowhere"}, "unreadable_file", "key"),
        ({"cert": __file__, "key": __file__}, "invalid_pem", "cert"),
    ],
)
def test_unusable_files_are_refused(files: dict[str, str], code: str, named: str) -> None:
    with pytest.raises(Refused, match=f"^etcd3.{named}.* {files[named]}") as caught:
        configured(hosts=("127.0.0.1:1",), protocol="https", **files)
    assert caught.value.code == code


async def test_a_bug_does_not_end_the_attempts_to_connect(
    server: EtcdServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    runner, connect = Runner(), Link.connect
    runner.report_failed_tasks()

    async def fail_once(_: Link) -> None:
        monkeypatch.setattr(Link, "connect", connect)
        raise KeyError

    monkeypatch.setattr(Link, "connect", fail_once)
    put(server, KEY, b"there")
    async with client(server.host) as dcs:
        assert await read_value(dcs) == b"there"
    assert "connecting to the DCS" in findings(runner)


async def test_a_refused_compaction_is_neither_a_success_nor_a_finding(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The quota has a finding of its own."""
    for name in ("FULL", "KEEP_S", "CHECK_EVERY_S"):
        monkeypatch.setattr(compaction, name, 0.0)
    with etcd_servers.running() as server:
        for _ in range(4):
            put(server, KEY, b"x")
        server.ask("auth/user/add", {"name": "root", "password": "secret"})
        server.ask("auth/role/add", {"name": "root"})
        server.ask("auth/user/grant", {"user": "root", "role": "root"})
        server.ask("auth/enable", {})
        options = EtcdOptions(hosts=(server.host,))
        compactor, runner = compaction.Compactor(options), Runner()
        await compactor.check()
        for _ in range(3):
            with pytest.raises(Refused, match="was not compacted"):
                await compactor.check()
        compactor.start(runner)
        report_at_once(runner)
        await eventually("it fails", lambda: status_of(runner, "compacting").error)
        assert not runner.problems
        await runner.end()


@pytest.mark.needs("newest")
async def test_an_etcd_that_only_root_may_compact_gets_the_right_advice(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name in ("FULL", "KEEP_S"):
        monkeypatch.setattr(compaction, name, 0.0)
    monkeypatch.setenv("PATH", str(newest.bin_dir()), prepend=":")
    with etcd_servers.running() as server:
        for _ in range(4):
            put(server, KEY, b"x")
        for user in ("root", "agent"):
            server.ask("auth/user/add", {"name": user, "password": "secret"})
        server.ask("auth/role/add", {"name": "root"})
        server.ask("auth/user/grant", {"user": "root", "role": "root"})
        server.ask("auth/enable", {})
        options = EtcdOptions(hosts=(server.host,), login=("agent", "secret"))
        compactor = compaction.Compactor(options)
        await compactor.check()
        with pytest.raises(Refused, match=r"role root.*automatic compaction"):
            await compactor.check()


async def test_a_small_etcd_never_fills(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Over twice its quota is written, beside another user's key."""
    quota, value = 4 << 20, b"x" * 15_000
    flags = {"quota-backend-bytes": quota, "backend-batch-limit": 1}
    with etcd_servers.running(flags) as server:
        put(server, "/other", b"theirs")
        compactor = compaction.Compactor(EtcdOptions(hosts=(server.host,)))

        def has_history(revision: int) -> bool:
            with suppress(OSError):
                return "kvs" in server.ask(
                    "kv/range", {"key": to_base64(KEY), "revision": revision}
                )
            return False

        first = last = put(server, KEY, value)
        for _ in range(190):
            last = put(server, KEY, value)
        for _ in range(3):
            await compactor.check()
        assert has_history(first), "all history is recent"
        monkeypatch.setattr(compaction, "KEEP_S", 0.0)
        for _ in range(80):
            await compactor.check()
            for _ in range(5):
                last = put(server, KEY, value)
        assert (has_history(first), has_history(last - 5)) == (False, True)
        assert not server.ask("maintenance/alarm", {"action": "GET"}).get("alarms")
        assert server.ask("kv/range", {"key": to_base64("/other")})["count"] == "1"
        assert 0 < caplog.text.count("compacted the history") < 20
