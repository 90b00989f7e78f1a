"""Tests how a client learns etcd's other servers, and which addresses it must not use."""

import asyncio
import gc
import re
import socket
import ssl
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest

from pgregent.common.adapters.dcs import network
from pgregent.common.adapters.dcs.etcd import health, metrics, store
from pgregent.common.adapters.dcs.etcd.connection import MEMBERS, SharedToken
from pgregent.common.adapters.dcs.etcd.discovery import Discovery
from pgregent.common.adapters.dcs.etcd.options import EtcdOptions
from pgregent.common.adapters.dcs.etcd.servers import FILE, Address, Learned, Servers
from pgregent.common.adapters.dcs.etcd.store import EtcdDcs
from pgregent.common.utilities import state_files
from pgregent.core.errors import Unavailable
from pgregent.core.reports.dcs_majority import Ensemble, Server
from tests.common.adapters.dcs.dcs_faults import read_when_back, until_refused, until_stored
from tests.common.adapters.dcs.etcd.dcs_etcd_helpers import (
    KEY,
    PASSWORD,
    configured,
    enable_users,
    settle,
)
from tests.rigs.certificates import Authority
from tests.rigs.dcs import etcd_servers
from tests.rigs.dcs.etcd_servers import EtcdServer, ensemble, put
from tests.rigs.ports import free_port
from tests.rigs.waiting import eventually, until

pytestmark = pytest.mark.needs("etcd")


@pytest.fixture(autouse=True)
def frequent_learning(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store, "LEARN_EVERY_S", 0.3)
    monkeypatch.setattr(store, "LEARN_SOON_S", 0.1)


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / FILE


@pytest.fixture
def other_cluster() -> Iterator[EtcdServer]:
    with etcd_servers.running() as server:
        put(server, KEY, b"other")
        yield server


@asynccontextmanager
async def agent(options: EtcdOptions, file: Path) -> AsyncGenerator[EtcdDcs]:
    dcs = await EtcdDcs(options, "node1", file, learns=True).open()
    try:
        yield dcs
    finally:
        await dcs.close()


async def until_saved(options: EtcdOptions, file: Path, servers: Sequence[EtcdServer]) -> None:
    urls = {server.url for server in servers}
    await eventually(f"{urls} are saved", lambda: {*Servers(options, file).learned_urls} == urls)


async def learned_once(options: EtcdOptions, file: Path | None = None) -> Servers:
    servers = Servers(options, file)
    await Discovery(servers, SharedToken()).learn(options.urls[0])
    await servers.save()
    return servers


async def reported(servers: Servers) -> dict[str, bool]:
    """Return the URLs that `doctor` hears of, and whether each serves."""
    facts = await health.health(servers, SharedToken())
    assert len({server.name for server in facts.servers}) == len(facts.servers)
    return {server.name.removeprefix("etcd "): not server.error for server in facts.servers}


async def test_the_only_given_server_is_lost_and_the_agent_restarts(file: Path) -> None:
    async with ensemble() as ((given, *others), _):
        options = configured(host=given.host)
        await asyncio.to_thread(put, given, KEY, b"first")
        async with agent(options, file) as dcs:
            await until_saved(options, file, others)
            assert await reported(dcs.servers) == {one.url: True for one in (given, *others)}
            given.kill()
            await settle(dcs, b"second")
            expected = {one.url: one is not given for one in (given, *others)}
            assert await reported(dcs.servers) == expected
        async with agent(options, file) as dcs:
            await until_stored(dcs, KEY, b"second")


async def test_saved_addresses_apply_only_to_the_same_configuration(file: Path) -> None:
    async with ensemble() as ((given, *others), _):
        await learned_once(configured(host=given.host), file)
    assert len(Servers(configured(hosts=[given.host]), file).learned_urls) == len(others)
    for changed in (
        configured(host=f"127.0.0.1:{free_port()}"),
        configured(host=given.host, protocol="https"),
        configured(host=given.host, use_proxies=True),
        configured(host=given.host, username="agent", password=PASSWORD),
    ):
        assert not Servers(changed, file).learned_urls
    file.write_text("{")
    assert not Servers(configured(host=given.host), file).learned_urls


async def test_the_given_address_comes_back_as_another_cluster(
    file: Path, other_cluster: EtcdServer
) -> None:
    async with ensemble() as ((first, *others), _), etcd_servers.proxy_to(first) as given:
        options = configured(host=given.host)
        await asyncio.to_thread(put, first, KEY, b"own")
        async with agent(options, file) as dcs:
            await until_saved(options, file, [first, *others])
            first.kill()
            await settle(dcs, b"still own")
            given.lead_to(other_cluster.port)
            await until_stored(dcs, KEY, b"other")
            await until_saved(options, file, [])


async def test_addresses_that_do_not_work_are_neither_used_nor_reported(
    other_cluster: EtcdServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(network, "LONGEST_CONNECT_S", 2.0)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        advertised = {
            "1": other_cluster.url,
            "2": f"http://127.0.0.1:{silent.getsockname()[1]}",
            "3": f"http://127.0.0.1:{free_port()}",
        }
        options = {name: {"advertise-client-urls": url} for name, url in advertised.items()}
        async with ensemble(3, options) as ((given, *_), _):
            servers = await learned_once(configured(host=given.host))
            assert not servers.learned_urls
            assert await reported(servers) == {given.url: True}
            survey = await health.survey(servers, SharedToken())
            assert survey == Ensemble((Server("127.0.0.1", True),), 3)


async def test_no_session_stays_open_while_a_server_is_down(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """A member that was added, but has not started, makes the client learn its given addresses."""
    async with ensemble() as (members, _):
        options = configured(hosts=[one.host for one in members])
        added = {"peerURLs": [f"http://127.0.0.1:{free_port()}"]}

        def add_member() -> bool:
            """etcd refuses that until its members have been connected for some seconds."""
            with suppress(OSError):
                return "member" in members[0].ask("cluster/member/add", added)
            return False

        await asyncio.to_thread(until, "a member is added", add_member)
        servers = await learned_once(options)
        assert {address.url for address in servers.learned.addresses} == set(options.urls)
        assert all((await reported(servers)).values())
        members[2].kill()
        await health.survey(servers, SharedToken())
        assert not (await reported(servers))[members[2].url]
    gc.collect()
    assert [record.message for record in caplog.records if record.name == "asyncio"] == []


async def test_an_address_that_all_advertise_counts_as_one_server() -> None:
    port = free_port()
    advertised = {"advertise-client-urls": f"http://localhost:{port}"}
    async with (
        ensemble(3, dict.fromkeys("123", advertised)) as ((given, local, _), _),
        etcd_servers.proxy_to(local, port),
    ):
        servers = await learned_once(configured(host=given.host))
        assert [one.member for one in servers.learned.addresses] == [str(local.member_id())]
        assert len(await reported(servers)) == 2


async def test_each_server_is_reported_once() -> None:
    async with ensemble() as (members, _):
        aliases = [f"localhost:{one.port}" for one in members]
        stale = f"localhost:{free_port()}"
        real = {one.url: True for one in members}
        for given, expected in (
            (aliases[:1], real),
            ([aliases[0], members[0].host], real),
            (aliases, {f"http://{one}": True for one in aliases}),
            (
                [*aliases[:2], stale],
                {f"http://{one}": one != stale for one in (*aliases[:2], stale)}
                | {members[2].url: True},
            ),
        ):
            assert await reported(await learned_once(configured(hosts=given))) == expected


async def test_learners_and_removed_members_are_left_out(file: Path, tmp_path: Path) -> None:
    unchecked = {"strict-reconfig-check": "false"}
    async with ensemble(3, dict.fromkeys("123", unchecked)) as ((given, kept, removed), _):
        options = configured(host=given.host)
        async with agent(options, file) as dcs:
            await until_saved(options, file, [kept, removed])
            port = free_port()
            peer = f"http://127.0.0.1:{port}"
            members = (await asyncio.to_thread(given.ask, MEMBERS, {}))["members"]
            peers = ",".join(f"{one['name']}={one['peerURLs'][0]}" for one in members)
            added = {"peerURLs": [peer], "isLearner": True}
            await asyncio.to_thread(given.ask, "cluster/member/add", added)
            joins = {"initial-cluster": f"{peers},4={peer}", "initial-cluster-state": "existing"}
            learner = EtcdServer(tmp_path / "4", joins, peer_port=port)
            try:
                learner.start()
                await eventually(
                    "it has joined", lambda: learner.url in str(given.ask(MEMBERS, {}))
                )
                gone = {"ID": str(removed.member_id())}
                await asyncio.to_thread(given.ask, "cluster/member/remove", gone)
                await until_saved(options, file, [kept])
                await read_when_back(dcs)
                assert await reported(dcs.servers) == {given.url: True, kept.url: True}
                assert (await health.survey(dcs.servers, SharedToken())).voters == 2
            finally:
                learner.kill()


async def test_silent_learned_servers_do_not_hold_up_the_given_one(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Here, any server but the first would wait for hours for its turn."""
    monkeypatch.setattr(network, "REDIAL_S", 86400.0)
    with etcd_servers.running() as given, socket.create_server(("127.0.0.1", 0)) as silent:
        options = configured(host=given.host)
        address = Address(url=f"http://127.0.0.1:{silent.getsockname()[1]}", member="2")
        state_files.save(file, Learned(given=options.urls, cluster="1", addresses=(address,)))
        dcs = await EtcdDcs(options, "node1", file).open()
        try:
            assert dcs.servers.learned_urls == (address.url,)
            await read_when_back(dcs)
            given.kill()
            await until_refused(dcs, given.url)
            given.start()
            await read_when_back(dcs)
        finally:
            await dcs.close()


async def count_logins(server: EtcdServer, tls: ssl.SSLContext) -> int:
    text = await metrics.read(server.url, tls)
    (count,) = re.findall(
        r'^grpc_server_started_total\{grpc_method="Authenticate".* (\d+)$', text, re.M
    )
    return int(count)


@pytest.mark.needs("openssl")
async def test_a_password_goes_only_to_the_own_cluster_and_over_tls(
    file: Path, tmp_path: Path
) -> None:
    authority = Authority(tmp_path)
    tls = ssl.create_default_context(cafile=authority.file)
    certificate, key = authority.issue("etcd", "IP:127.0.0.1")
    secure = {"cert-file": certificate, "key-file": key, "bcrypt-cost": 4}
    with etcd_servers.running(secure, context=tls) as stranger:
        enable_users(stranger)
        async with etcd_servers.proxy_to(stranger) as moving:
            plain = free_port()
            unnamed = free_port()
            listens = f"http://127.0.0.1:{plain},https://127.0.0.1:{unnamed}"
            advertises = f"http://127.0.0.1:{plain},https://localhost:{unnamed}"
            own_options = {
                "1": secure,
                "2": secure | {"advertise-client-urls": f"https://{moving.host}"},
                "3": secure | {"listen-client-urls": listens, "advertise-client-urls": advertises},
            }
            async with ensemble(3, own_options, tls) as ((given, second, _), _):
                await asyncio.to_thread(enable_users, given)
                login = {"username": "agent", "password": PASSWORD}
                options = configured(url=given.url, cacert=authority.file, **login)
                assert not (await learned_once(options)).learned_urls

                moving.lead_to(second.port)
                assert (await learned_once(options, file)).learned_urls == (
                    f"https://{moving.host}",
                )

                given.kill()
                async with agent(options, file) as dcs:
                    await read_when_back(dcs)

                moving.lead_to(stranger.port)
                link = Servers(options, file).link_to(f"https://{moving.host}", SharedToken())
                with pytest.raises(Unavailable):
                    await link.connect()
                await link.close()
        assert await count_logins(stranger, tls) == 0
