"""Tests the ZooKeeper adapter against real servers. It covers lost replies, dead and frozen
servers, data loss, TLS and ACLs.

The scenarios that every DCS must pass run against it in test_dcs.py, and those that
ZooKeeper and etcd share in test_dcs_outages.py.
"""

import asyncio
import logging
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.security import make_acl, make_digest_acl, make_digest_acl_credential

from pgregent.common.adapters.dcs import network
from pgregent.common.adapters.dcs.zookeeper.connection import Link
from pgregent.common.adapters.dcs.zookeeper.store import ZookeeperDcs, ZookeeperOptions
from pgregent.common.ports.dcs import CasConflict, CasDone, CasUnknown, Versioned
from pgregent.core.errors import Refused, Unavailable
from tests.common.adapters.dcs.dcs_faults import (
    limit_calls,
    put_when_back,
    read_when_back,
    until_stored,
)
from tests.common.adapters.dcs.dcs_helpers import cas_must_succeed, next_of
from tests.common.adapters.dcs.zookeeper.dcs_zookeeper_helpers import client, configured
from tests.rigs import timeouts
from tests.rigs.dcs import zookeeper_servers
from tests.rigs.dcs.zookeeper_servers import ZookeeperServer, operator
from tests.rigs.ports import free_port
from tests.rigs.waiting import LIMIT_S, eventually, until

pytestmark = pytest.mark.needs("zookeeper")

PREFIX = "/service/demo/pgregent"
KEY = f"{PREFIX}/register"
PASSWORD = "s3cret-w0rd"
Secure = tuple[ZookeeperServer, Callable[..., ZookeeperOptions]]
REFUSALS = ("sessionRequireClientSASLAuth", "allowSaslFailedClients")
SASL_PASSWORD = 's3cret:w"\u00f6rd'


@pytest.fixture
def server() -> ZookeeperServer:
    """The file's shared server, emptied."""
    return zookeeper_servers.shared()


@pytest.fixture
def own_server() -> Iterator[ZookeeperServer]:
    """A new server, for a test that stops it, counts its transactions or changes permissions."""
    with zookeeper_servers.running() as server:
        yield server


# --- a reply that was lost ---


async def test_late_cas_is_settled_by_a_later_successful_one(server: ZookeeperServer) -> None:
    async with (
        zookeeper_servers.proxy_to(server) as proxy,
        client(proxy.host) as dcs,
        client(server.host, name="node2") as other,
    ):
        version = await cas_must_succeed(dcs, KEY, 0, b"old")
        proxy.up.clear()
        limit_calls(dcs)
        assert isinstance(await dcs.cas(KEY, version, b"late"), CasUnknown)
        await other.read(PREFIX)
        newer = await cas_must_succeed(other, KEY, version, b"mine")
        proxy.release()
        await read_when_back(dcs)
        # What lands comes before what is read on a later connection through the same proxy.
        assert await dcs.read(PREFIX) == {KEY: Versioned(b"mine", newer)}


async def test_lost_creation_under_a_new_parent_is_unknown(server: ZookeeperServer) -> None:
    async with (
        zookeeper_servers.proxy_to(server) as proxy,
        client(proxy.host) as dcs,
        client(server.host, name="node2") as other,
    ):
        await cas_must_succeed(dcs, KEY, 0, b"x")
        proxy.down.clear()
        limit_calls(dcs)
        assert isinstance(await dcs.cas(f"{PREFIX}/second", 0, b"y"), CasUnknown)
        await until_stored(other, f"{PREFIX}/second", b"y")


async def test_nothing_is_sent_on_a_later_connection(server: ZookeeperServer) -> None:
    # To kazoo two servers, of which it would take the second after the first.
    link = Link(
        f"{server.host},{server.host}",
        tls=None,
        auth_data=(),
        login=None,
        acl=None,
    )
    await link.connect()
    connection = link._handler._connection
    assert connection is not None
    connection.shutdown(socket.SHUT_RDWR)
    # A busy event loop notices the loss late.
    time.sleep(0.3)  # noqa: ASYNC251
    assert not link.ended.is_set()
    late = link.send(lambda c: c.create_async("/late", b""))
    time.sleep(0.2)  # noqa: ASYNC251
    async with asyncio.timeout(LIMIT_S):
        await link.ended.wait()
        await late
    assert isinstance(late.result(), KazooException)
    with operator(server.host) as shell:
        assert shell.get_children("/") == ["zookeeper"]


# --- data loss ---


def fill(shell: KazooClient, transactions: int) -> int:
    """Use up transaction ids; return the last one."""
    shell.ensure_path("/filler")
    return max(shell.set("/filler", b"").mzxid for _ in range(transactions))


def fill_until(shell: KazooClient, last: int) -> None:
    found = fill(shell, 1)
    assert found <= last, "no transaction id is left to repeat"
    while found < last:
        found = fill(shell, 1)
    assert found == last


async def test_versions_from_before_a_wipe_conflict(own_server: ZookeeperServer) -> None:
    async with client(own_server.host) as dcs:
        with operator(own_server.host) as shell:
            fill(shell, 50)
        old = await cas_must_succeed(dcs, KEY, 0, b"old")
        changes = dcs.watch(PREFIX)
        await next_of(changes)
        own_server.kill()
        own_server.wipe()
        own_server.start()
        await next_of(changes)
        assert await dcs.read(PREFIX) == {}
        assert await dcs.cas(KEY, old, b"x") == CasConflict()
        async with client(own_server.host, name="node2") as other:
            with operator(own_server.host) as shell:
                shell.ensure_path(PREFIX)
                fill_until(shell, old - 1)
                await cas_must_succeed(other, KEY, 0, b"new")
                assert shell.get(KEY)[1].mzxid == old
        assert await dcs.cas(KEY, old, b"x") == CasConflict()
        found = (await dcs.read(PREFIX))[KEY]
        assert found.version > old
        assert await dcs.cas(KEY, old, b"x") == CasConflict()
        await cas_must_succeed(dcs, KEY, found.version, b"x")


async def test_versions_from_before_a_restore_conflict(own_server: ZookeeperServer) -> None:
    async with client(own_server.host) as dcs, client(own_server.host, name="node2") as other:
        first = await cas_must_succeed(dcs, KEY, 0, b"first")
        await other.read(PREFIX)
        own_server.kill()
        own_server.copy_data("past")
        own_server.start()
        await read_when_back(dcs)
        with operator(own_server.host) as shell:
            fill(shell, 50)
        old = await cas_must_succeed(dcs, KEY, first, b"lost")
        own_server.kill()
        own_server.restore_data("past")
        own_server.start()
        await read_when_back(other)
        # Connected, but without having read the key.
        await put_when_back(dcs, "/elsewhere")
        with operator(own_server.host) as shell:
            fill_until(shell, old - 1)
            # The same data version and transaction id as those of what was lost.
            shell.set(KEY, b"other")
            assert shell.get(KEY)[1].mzxid == old
        assert await dcs.cas(KEY, old, b"x") == CasConflict()
        found = (await dcs.read(PREFIX))[KEY]
        assert found.value == b"other"
        assert await dcs.cas(KEY, old, b"x") == CasConflict()
        await cas_must_succeed(dcs, KEY, found.version, b"x")


async def test_recreated_key_has_a_new_version(server: ZookeeperServer) -> None:
    async with client(server.host) as dcs, client(server.host, name="node2") as other:
        version = await cas_must_succeed(dcs, KEY, 0, b"old")
        with operator(server.host) as shell:
            shell.delete("/service", recursive=True)
        await cas_must_succeed(other, KEY, 0, b"new")
        assert await dcs.cas(KEY, version, b"x") == CasConflict()
        assert (await dcs.read(PREFIX))[KEY].value == b"new"


async def test_manually_created_key_can_be_written(server: ZookeeperServer) -> None:
    async with client(server.host) as dcs:
        with operator(server.host) as shell:
            shell.create(KEY, b"manual", makepath=True)
        version = (await dcs.read(KEY))[KEY].version
        assert await dcs.cas(KEY, version, b"x") == CasConflict()
        again = (await dcs.read(KEY))[KEY]
        assert again == Versioned(b"manual", version)
        await cas_must_succeed(dcs, KEY, version, b"x")


# --- watching ---


async def test_deleted_and_made_again_under_a_watch(server: ZookeeperServer) -> None:
    shown: list[bytes | None] = []

    async def follow(dcs: ZookeeperDcs) -> None:
        async for _ in dcs.watch(PREFIX):
            entry = (await dcs.read(PREFIX)).get(KEY)
            shown.append(entry.value if entry else None)

    async with client(server.host) as dcs, client(server.host, name="node2") as other:
        following = asyncio.create_task(follow(dcs))
        for i in range(3):
            for j in range(3):
                value = b"%d-%d" % (i, j)
                await other.put(KEY, value)
                await eventually("the value", lambda value=value: shown[-1:] == [value])
            with operator(server.host) as shell:
                shell.delete("/service", recursive=True)
            await eventually("the deletion", lambda: shown[-1:] == [None])
        following.cancel()


# --- an ensemble ---


async def append(dcs: ZookeeperDcs, name: str, done: list[str], unknown: list[str]) -> None:
    """Append words to one value, for ever; every word once."""
    number = 0
    while True:
        try:
            entry = (await dcs.read(KEY)).get(KEY, Versioned(b"", 0))
            number += 1
            word = f"{name}-{number}"
            result = await dcs.cas(KEY, entry.version, entry.value + f" {word}".encode())
        except Unavailable:
            await asyncio.sleep(0.02)
            continue
        if isinstance(result, CasDone):
            done.append(word)
        elif isinstance(result, CasUnknown):
            unknown.append(word)


def leader_of(servers: list[ZookeeperServer]) -> ZookeeperServer:
    return until("a leader", lambda: next((s for s in servers if s.mode() == "leader"), None))


async def connected_to(
    server: ZookeeperServer, hosts: list[str], name: str, caplog: pytest.LogCaptureFixture
) -> ZookeeperDcs:
    """A client of the whole ensemble that happens to use this server at first."""
    async with asyncio.timeout(LIMIT_S):
        while True:
            dcs = await ZookeeperDcs(ZookeeperOptions(hosts=tuple(hosts)), name).open()
            if caplog.records[-1].getMessage() == f"{name}: connected to ZooKeeper {server.host}":
                return dcs
            await dcs.close()


async def test_leader_killed_and_frozen_in_a_stream_of_writes(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO, "pgregent")
    done: dict[str, list[str]] = {}
    unknown: list[str] = []

    async def progress() -> None:
        aims = {name: len(words) + 15 for name, words in done.items()}
        await eventually("all write", lambda: all(len(done[name]) >= aims[name] for name in aims))

    with zookeeper_servers.ensemble() as servers:
        hosts = [server.host for server in servers]
        async with AsyncExitStack() as stack:

            async def start(name: str, server: ZookeeperServer) -> ZookeeperDcs:
                dcs = await connected_to(server, hosts, name, caplog)
                stack.push_async_callback(dcs.close)
                done[name] = []
                writer = asyncio.create_task(append(dcs, name, done[name], unknown))
                stack.callback(writer.cancel)
                return dcs

            killed = leader_of(servers)
            await start("a", killed)
            await start("b", next(server for server in servers if server is not killed))
            await progress()
            killed.kill()
            await progress()
            killed.start()
            killed.wait_ready()
            frozen = leader_of(servers)
            dcs = await start("c", frozen)
            await progress()
            with frozen.frozen():
                limit_calls(dcs)
                assert isinstance(await dcs.cas(f"{PREFIX}/other", 0, b"x"), CasUnknown)
                await progress()
            await progress()
        async with client(*hosts, name="reader") as reader:
            words = (await read_when_back(reader))[KEY].value.decode().split()
    assert len(words) == len(set(words))
    acknowledged = {word for of_one in done.values() for word in of_one}
    assert acknowledged <= set(words)
    # At the end each was cancelled in the middle of one.
    unsettled = set(words) - acknowledged - set(unknown)
    assert len(unsettled) == len({word.split("-")[0] for word in unsettled})


async def test_server_cut_off_from_the_majority_answers_no_read() -> None:
    with zookeeper_servers.ensemble() as servers:
        leader = leader_of(servers)
        others = [server for server in servers if server is not leader]
        async with client(leader.host) as dcs, client(leader.host, name="node2") as other:
            await cas_must_succeed(dcs, KEY, 0, b"x")
            await read_when_back(other)
            with operator(leader.host) as shell, others[0].frozen(), others[1].frozen():
                # The server itself would go on to answer.
                assert shell.get(KEY)[0] == b"x"
                limit_calls(dcs)
                limit_calls(other)
                reads = (dcs.read(PREFIX), other.read("/nothing/there"))
                results = await asyncio.gather(*reads, return_exceptions=True)
                assert all(isinstance(result, Unavailable) for result in results), results


# --- TLS and permissions ---


def openssl(folder: Path, *args: str) -> None:
    subprocess.run(["openssl", *args], cwd=folder, check=True, capture_output=True)


def certify(folder: Path, name: str, extension: str) -> None:
    """Make NAME.pem and its key NAME.key (with a password), signed by ca.pem."""
    (folder / "password").write_text(PASSWORD)
    (folder / f"{name}.ext").write_text(extension)
    request = (
        f"req -new -newkey rsa:2048 -keyout {name}.key -passout file:password -subj /CN={name}"
    )
    openssl(folder, *request.split(), "-out", f"{name}.csr")
    sign = f"x509 -req -in {name}.csr -CA ca.pem -CAkey ca.key -CAcreateserial -days 2"
    openssl(folder, *sign.split(), "-extfile", f"{name}.ext", "-out", f"{name}.pem")


@pytest.fixture
def secure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Secure]:
    """A server with TLS. Its clients get long timeouts: on a busy machine, a new JVM needs seconds
    for its first handshakes and encrypted requests."""
    monkeypatch.setenv(timeouts.VARIABLE, "15")
    ca = "req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -days 2 -subj /CN=test-ca"
    openssl(tmp_path, *ca.split())
    certify(tmp_path, "zookeeper", "subjectAltName = IP:127.0.0.1")
    certify(tmp_path, "agent", "extendedKeyUsage = clientAuth")
    export = "pkcs12 -export -in zookeeper.pem -inkey zookeeper.key -passin file:password"
    (tmp_path / "store-password").write_text(PASSWORD)
    openssl(tmp_path, *export.split(), "-passout", "file:store-password", "-out", "zookeeper.p12")
    port = free_port()
    config = {
        "secureClientPort": port,
        "secureClientPortAddress": "127.0.0.1",
        "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
        "ssl.keyStore.location": tmp_path / "zookeeper.p12",
        "ssl.keyStore.passwordPath": tmp_path / "store-password",
        "ssl.trustStore.location": tmp_path / "ca.pem",
    }
    options = partial(
        configured,
        hosts=(f"127.0.0.1:{port}",),
        use_ssl=True,
        cacert=tmp_path / "ca.pem",
        cert=tmp_path / "agent.pem",
        key=tmp_path / "agent.key",
        key_password=PASSWORD,
    )
    with zookeeper_servers.running(config=config) as server:
        yield server, options


async def wait_for_failure(dcs: ZookeeperDcs, reason: str) -> None:
    """Reads must fail throughout; `open` may return before the first attempt has ended."""

    async def fails_for_reason() -> bool:
        with pytest.raises(Unavailable) as failed:
            await dcs.read(PREFIX)
        return reason in failed.value.reason

    await eventually(reason, fails_for_reason)


@pytest.mark.needs("openssl")
async def test_tls(secure: Secure, tmp_path: Path) -> None:
    """The client starts with the wrong CA file, which is then replaced."""
    server, with_tls = secure
    ca_file = tmp_path / "renewed.pem"
    ca_file.write_bytes((tmp_path / "agent.pem").read_bytes())
    options = with_tls(cacert=ca_file, set_acls={"CN=agent": ("ALL",)})
    dcs = await ZookeeperDcs(options, "node1").open()
    await wait_for_failure(dcs, "CERTIFICATE_VERIFY_FAILED")
    ca_file.write_bytes((tmp_path / "ca.pem").read_bytes())
    await read_when_back(dcs)
    await cas_must_succeed(dcs, KEY, 0, bytes(200_000))
    changes = dcs.watch(PREFIX)
    await next_of(changes)
    await asyncio.gather(*(dcs.put(f"{PREFIX}/members/{i}", bytes(5000)) for i in range(20)))
    await next_of(changes)
    assert len(await dcs.read(PREFIX)) == 21
    await dcs.close()
    # Nobody else has a certificate with that name.
    async with client(server.host) as outsider:
        await wait_for_failure(outsider, "permission denied")


@pytest.mark.needs("openssl")
async def test_tls_refuses_another_host_name(
    secure: Secure,
) -> None:
    with_tls = secure[1]
    named = partial(with_tls, hosts=(with_tls().hosts[0].replace("127.0.0.1", "localhost"),))
    dcs = await ZookeeperDcs(named(), "node1").open()
    await wait_for_failure(dcs, "CERTIFICATE_VERIFY_FAILED")
    await dcs.close()
    dcs = await ZookeeperDcs(named(verify=False), "node1").open()
    assert await read_when_back(dcs) == {}
    await dcs.close()


async def test_a_handshake_that_times_out_is_reported(
    own_server: ZookeeperServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(network, "IO_TIMEOUT_S", 0.1)
    with own_server.frozen():
        async with client(own_server.host, use_ssl=True, verify=False) as dcs:
            await wait_for_failure(dcs, "timed out")


async def test_nobody_writes_without_the_credentials(
    own_server: ZookeeperServer, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    credential = make_digest_acl_credential("agent", PASSWORD)
    options = ZookeeperOptions(
        hosts=(own_server.host,),
        set_acls={f"digest:{credential}": ("ALL",), "world:anyone": ("READ",)},
        auth_data={"digest": f"agent:{PASSWORD}"},
    )
    dcs = await ZookeeperDcs(options, "node1").open()
    version = await cas_must_succeed(dcs, KEY, 0, b"x")
    async with client(own_server.host, name="outsider") as outsider:
        found = await outsider.read(PREFIX)
        assert found == {KEY: Versioned(b"x", version)}
        for call in (
            outsider.cas(KEY, version, b"y"),
            outsider.cas(f"{PREFIX}/other", 0, b"y"),
            outsider.put(KEY, b"y"),
            outsider.put("/service/other/key", b"y"),
        ):
            with pytest.raises(Unavailable, match="permission denied"):
                await call
    assert await dcs.read("/") == found
    version = await cas_must_succeed(dcs, KEY, version, b"z")
    own_server.kill()
    own_server.start()
    await read_when_back(dcs)
    await cas_must_succeed(dcs, KEY, version, b"again")
    await dcs.close()
    assert PASSWORD not in repr(options)
    assert PASSWORD not in caplog.text
    own = [record.getMessage() for record in caplog.records if record.name == "pgregent"]
    assert 3 <= len(own) <= 8, own


async def test_root_need_not_be_writable_where_the_namespace_is(
    own_server: ZookeeperServer,
) -> None:
    with operator(own_server.host) as shell:
        shell.create("/service")
        shell.set_acls("/", [make_acl("world", "anyone", read=True)])
    async with client(own_server.host) as dcs:
        await cas_must_succeed(dcs, KEY, 0, b"x")
        with pytest.raises(Unavailable, match="permission denied for /elsewhere"):
            await dcs.put("/elsewhere/key", b"x")


async def test_root_need_not_be_readable(
    own_server: ZookeeperServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As in a ZooKeeper that many share; Patroni does not need it either."""
    # Since 3.8.4 and 3.9.2 `exists` takes the permission that `get_children` takes here.
    monkeypatch.setattr(KazooClient, "exists_async", KazooClient.get_children_async)
    with operator(own_server.host) as shell:
        shell.create("/service")
        shell.create("/secret", acl=[make_digest_acl("admin", PASSWORD, all=True)])
        shell.set_acls("/", [make_digest_acl("admin", PASSWORD, all=True)])
    async with client(own_server.host) as dcs:
        assert await dcs.read(PREFIX) == {}
        version = await cas_must_succeed(dcs, KEY, 0, b"x")
        assert await dcs.read(PREFIX) == {KEY: Versioned(b"x", version)}
        for prefix in ("/", "/secret"):
            with pytest.raises(Unavailable, match=f"permission denied for {prefix}:"):
                await dcs.read(prefix)


async def test_hard_quota_is_a_refusal() -> None:
    with zookeeper_servers.running(java=("-Dzookeeper.enforceQuota=true",)) as server:
        async with client(server.host) as dcs:
            version = await cas_must_succeed(dcs, KEY, 0, b"x")
            with operator(server.host) as shell:
                limits = b"count=-1,bytes=-1=;byteHardLimit=100;countHardLimit=-1"
                shell.create("/zookeeper/quota/service/zookeeper_limits", limits, makepath=True)
                shell.create("/zookeeper/quota/service/zookeeper_stats", b"count=1,bytes=1")
            for write in (
                dcs.cas(KEY, version, bytes(200)),
                dcs.cas(f"{PREFIX}/other", 0, bytes(200)),
                dcs.put(KEY, bytes(200)),
            ):
                with pytest.raises(Unavailable, match="over a hard quota"):
                    await write
            await cas_must_succeed(dcs, KEY, version, b"y")


async def test_session_is_known_after_its_end(server: ZookeeperServer) -> None:
    """Patroni's keys are compared with it, perhaps just when the connection is lost."""
    async with client(server.host) as dcs:
        link = dcs._link
        assert link is not None
        session = link.session
        link.end("test")
        await eventually("the session ends", lambda: link._client.client_id is None)
        assert link.session == session != 0


async def test_credentials_that_are_not_accepted(
    server: ZookeeperServer, caplog: pytest.LogCaptureFixture
) -> None:
    options = ZookeeperOptions(hosts=(server.host,), auth_data={"no-such-scheme": PASSWORD})
    dcs = await ZookeeperDcs(options, "node1").open()
    for _ in range(3):
        with pytest.raises(Unavailable, match="AUTH_FAILED"):
            await dcs.read(PREFIX)
    await dcs.close()
    assert PASSWORD not in caplog.text
    assert len(caplog.records) == 1


# --- SASL ---


async def test_only_the_sasl_user_can_write(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    users = {"agent": SASL_PASSWORD, "other": PASSWORD}
    with zookeeper_servers.running_with_sasl(tmp_path / "jaas.conf", users) as server:
        options = ZookeeperOptions(
            hosts=(server.host,),
            set_acls={"sasl:agent": ("ALL",), "world:anyone": ("READ",)},
            auth_data={"sasl": f"agent:{SASL_PASSWORD}"},
        )
        dcs = await ZookeeperDcs(options, "node1").open()
        version = await cas_must_succeed(dcs, KEY, 0, b"x")
        for auth_data in ({}, {"sasl": f"other:{PASSWORD}"}):
            async with client(server.host, name="outsider", auth_data=auth_data) as outsider:
                assert await outsider.read(PREFIX) == {KEY: Versioned(b"x", version)}
                for call in (outsider.cas(KEY, version, b"y"), outsider.put(KEY, b"y")):
                    with pytest.raises(Unavailable, match="permission denied"):
                        await call
        version = await cas_must_succeed(dcs, KEY, version, b"y")
        server.kill()
        server.start()
        await read_when_back(dcs)
        await cas_must_succeed(dcs, KEY, version, b"again")
        await dcs.close()
    assert SASL_PASSWORD not in repr(options)
    assert SASL_PASSWORD not in caplog.text


async def test_sasl_password_that_is_wrong_and_then_right(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    jaas = tmp_path / "jaas.conf"
    # Each setting makes the server reject a login differently.
    ways = ((), *((f"-Dzookeeper.{way}=true",) for way in REFUSALS))
    async with AsyncExitStack() as stack:
        run = partial(zookeeper_servers.running_with_sasl, jaas, {"agent": "another"})
        servers = [stack.enter_context(run(java)) for java in ways]
        clients = [client(s.host, auth_data={"sasl": f"agent:{PASSWORD}"}) for s in servers]
        found = await asyncio.gather(*(stack.enter_async_context(c) for c in clients))
        for dcs in found:
            with pytest.raises(Unavailable, match="SASL authentication failed: check the user"):
                await dcs.read(PREFIX)
        # Each client has logged only one of its attempts.
        assert len(caplog.records) == len(ways)
        zookeeper_servers.write_jaas(jaas, {"agent": PASSWORD})
        for server in servers:
            server.kill()
            server.start()
        for dcs in found:
            await read_when_back(dcs)
    assert PASSWORD not in caplog.text


async def test_sasl_where_the_server_has_none(server: ZookeeperServer) -> None:
    async with client(server.host, auth_data={"sasl": f"agent:{PASSWORD}"}) as dcs:
        with pytest.raises(Unavailable, match="the server does not offer SASL"):
            await dcs.read(PREFIX)


async def test_sasl_is_refused_without_its_library(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "puresasl", None)
    options = ZookeeperOptions(hosts=("127.0.0.1:1",), auth_data={"sasl": f"agent:{PASSWORD}"})
    with pytest.raises(Refused, match=r"pip install pgregent\[zookeeper\]") as caught:
        await ZookeeperDcs(options, "node1").open()
    assert PASSWORD not in str(caught.value)


# --- invalid options ---


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"use_ssl": True, "cacert": "/nowhere/ca.pem"}, "cacert: .* /nowhere/ca.pem"),
        ({"use_ssl": True, "cacert": __file__}, f"cacert: .* {__file__}"),
        ({"use_ssl": True, "cert": __file__, "key": "/nowhere"}, "key: .* /nowhere"),
        ({"use_ssl": True, "cert": __file__, "key": __file__}, f"cert and key: .* {__file__}"),
        ({"auth_data": {"sasl": PASSWORD}}, "auth_data: .*user:password"),
        ({"auth_data": {"sasl": f"m\u00fcller:{PASSWORD}"}}, "auth_data: .*'m\u00fcller'"),
    ],
)
async def test_bad_options_are_refused(change: dict[str, object], message: str) -> None:
    with pytest.raises(Refused, match=f"^zookeeper.{message}") as caught:
        await ZookeeperDcs(configured(hosts=("127.0.0.1:1",), **change), "node1").open()
    assert PASSWORD not in str(caught.value)
