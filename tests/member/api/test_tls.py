"""Tests TLS on the agent's port, both for the REST API and for the channel between agents."""

import asyncio
import contextlib
import ssl
import sys
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from aiohttp import web

from pgregent.common.adapters import http
from pgregent.common.adapters.peers import auth
from pgregent.common.adapters.peers.channel import PeerChannel
from pgregent.common.ports.peers import Evidence, PeerClosed, PeerConnected, PeerEvent, PeerMessage
from pgregent.core.errors import Refused
from pgregent.member.api import server
from pgregent.member.api.access import Access
from pgregent.member.api.tls import client_context, server_context
from pgregent.member.config.sections.rest import Ctl, RestSecurity
from tests.rigs.api.members import LOOPBACK, node, primary, served
from tests.rigs.certificates import Authority
from tests.rigs.waiting import LIMIT_S, eventually

pytestmark = [
    pytest.mark.event_loops("asyncio", "uvloop"),
    pytest.mark.needs("openssl"),
]

CHANGE = "/change"
KEY = auth.derive_key("a secret of the tests", "demo")


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("certificates")


@pytest.fixture(scope="module")
def authority(place: Path) -> Authority:
    return Authority(place)


@pytest.fixture(scope="module")
def agent(authority: Authority) -> tuple[Path, Path]:
    return authority.issue("agent")


def security(authority: Authority, own: Sequence[Path], **more: Any) -> RestSecurity:
    files = {"certfile": str(own[0]), "keyfile": str(own[1]), "cafile": str(authority.file)}
    return RestSecurity.model_validate(files | more)


async def change(request: web.Request) -> web.Response:
    return web.Response(text="changed")


@contextlib.asynccontextmanager
async def port(rest: RestSecurity) -> AsyncIterator[int]:
    access = Access(rest, list)
    routes = [web.post(CHANGE, change)]
    async with served(node(primary()), routes, access, server_context(rest)) as answers:
        yield answers


async def asked(at: int, tls: ssl.SSLContext, verb: str = "GET", path: str = "/primary") -> Any:
    limit = aiohttp.ClientTimeout(total=LIMIT_S)
    async with (
        aiohttp.ClientSession(timeout=limit) as session,
        session.request(verb, f"https://{LOOPBACK}:{at}{path}", ssl=tls) as answer,
    ):
        return answer.status, answer.headers


def anonymous_client(authority: Authority) -> ssl.SSLContext:
    """A client without a certificate of its own."""
    return ssl.create_default_context(cafile=authority.file)


async def test_the_port_answers_with_tls_only(
    authority: Authority, agent: tuple[Path, Path]
) -> None:
    rest = security(
        authority,
        agent,
        http_extra_headers={"A": "1", "B": "1"},
        https_extra_headers={"B": "2"},
        ciphers="ECDHE+AESGCM",
    )
    async with port(rest) as at:
        status, headers = await asked(at, anonymous_client(authority))
        assert (status, headers["A"], headers["B"]) == (200, "1", "2")
        async with aiohttp.ClientSession() as session:
            with pytest.raises(aiohttp.ClientError):
                await session.get(f"http://{LOOPBACK}:{at}/primary")
        old = anonymous_client(authority)
        old.maximum_version = ssl.TLSVersion.TLSv1_2
        old.set_ciphers("ECDHE-ECDSA-CHACHA20-POLY1305")
        with pytest.raises(aiohttp.ClientError):
            await asked(at, old)


@pytest.mark.parametrize(
    ("verify", "certified", "may"),
    [
        ("none", False, (True, True)),
        ("optional", False, (True, False)),
        ("optional", True, (True, True)),
        ("required", False, (False, False)),
        ("required", True, (True, True)),
    ],
)
async def test_certificates_of_clients(
    authority: Authority,
    agent: tuple[Path, Path],
    verify: str,
    certified: bool,
    may: tuple[bool, bool],
) -> None:
    """`may`: read, change."""
    reads, changes = may
    rest = security(authority, agent, verify_client=verify)
    client = client_context(rest, Ctl()) if certified else anonymous_client(authority)
    assert client is not None
    async with port(rest) as at:
        if not reads:
            with pytest.raises(aiohttp.ClientError):
                await asked(at, client)
            return
        assert (await asked(at, client))[0] == 200
        assert (await asked(at, client, "POST", CHANGE))[0] == (200 if changes else 403)


async def test_ctl_configures_the_client_context(
    authority: Authority, agent: tuple[Path, Path], place: Path
) -> None:
    """Another CA's certificate, and a name that it is not for."""
    other = Authority(place, "other")
    elsewhere = other.issue("elsewhere", "DNS:db.example")
    own = authority.issue("client")
    locked = authority.encrypted(own[1], "open sesame")
    rest = security(authority, elsewhere, verify_client="required")
    restapi_only = client_context(rest, Ctl())
    sections: dict[str, dict[str, Any]] = {
        "insecure": {"insecure": True},
        "by name": {"cacert": str(other.file)},
        "complete": {
            "insecure": True,
            "certfile": str(own[0]),
            "keyfile": str(locked),
            "keyfile_password": "open sesame",
        },
    }
    clients = {
        what: client_context(rest, Ctl.model_validate(section))
        for what, section in sections.items()
    }
    async with port(rest) as at:
        for refused in (restapi_only, clients["by name"], clients["insecure"]):
            assert refused is not None
            with pytest.raises(aiohttp.ClientError):
                await asked(at, refused)
        complete = clients["complete"]
        assert complete is not None
        assert (await asked(at, complete))[0] == 200


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("certfile", "/no/such.pem"),
        ("keyfile", "/no/such.key"),
        ("cafile", "/no/such.pem"),
        ("cafile", __file__),
        ("ciphers", "NONSENSE"),
    ],
)
def test_unusable_files_and_ciphers_are_named(
    authority: Authority, agent: tuple[Path, Path], key: str, value: str
) -> None:
    with pytest.raises(Refused, match=f"^restapi.{key}: .*{value}"):
        server_context(security(authority, agent, **{key: value}))


def test_a_key_that_the_password_does_not_open(
    authority: Authority, agent: tuple[Path, Path]
) -> None:
    locked = authority.encrypted(agent[1], "right")
    for more in ({}, {"keyfile_password": "wrong"}):
        with pytest.raises(Refused, match="keyfile_password") as error:
            server_context(security(authority, (agent[0], locked), **more))
        assert error.value.code == "invalid_pem" and "wrong" not in str(error.value)
    more = {"keyfile_password": "right"}
    assert server_context(security(authority, (agent[0], locked), **more)) is not None


async def test_a_client_without_a_tls_handshake_is_disconnected(
    authority: Authority, agent: tuple[Path, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "IDLE_S", 0.3)
    async with port(security(authority, agent)) as at:
        reader, writer = await asyncio.open_connection(LOOPBACK, at)
        try:
            with contextlib.suppress(ConnectionError):
                async with asyncio.timeout(LIMIT_S):
                    assert await reader.read() == b""
        finally:
            writer.close()


# --- the channel between agents ------------------------------------------------------------------


class Peer:
    """A channel, the port that it is mounted on, and what it reported."""

    def __init__(self, name: str, rest: RestSecurity, ctl: Ctl | None = None) -> None:
        self.events: list[PeerEvent] = []
        tls = client_context(rest, ctl or Ctl())
        self.channel = PeerChannel(name, KEY, self.events.append, tls=tls)
        self._rest = rest

    @contextlib.asynccontextmanager
    async def started(self) -> AsyncIterator[int]:
        routes = self.channel.routes()
        access = Access(self._rest, list)
        async with served(node(primary()), routes, access, server_context(self._rest)) as at:
            await self.channel.start()
            try:
                yield at
            finally:
                await self.channel.close()

    def has(self, payload: bytes) -> bool:
        return any(isinstance(e, PeerMessage) and e.payload == payload for e in self.events)


async def test_the_peer_channel_works_over_tls(
    authority: Authority, agent: tuple[Path, Path]
) -> None:
    rest = security(authority, agent, verify_client="required")
    one, two = Peer("n1", rest), Peer("n2", rest)
    async with one.started() as at_one, two.started() as at_two:
        one.channel.set_peers({"n2": (LOOPBACK, at_two)})
        two.channel.set_peers({"n1": (LOOPBACK, at_one)})
        one.channel.publish(b"from one" * 10_000)
        two.channel.publish(b"from two")
        await eventually("n2 hears n1", lambda: two.has(b"from one" * 10_000))
        await eventually("n1 hears n2", lambda: one.has(b"from two"))
        for n in range(50):
            one.channel.publish(b"%d" % n)
        await eventually("the newest arrives", lambda: two.has(b"49"))
        assert one.channel.reasons() == two.channel.reasons() == {}
    ends = [e.evidence for e in two.events if isinstance(e, PeerClosed)]
    assert ends in ([Evidence.PEER_LEFT], [Evidence.LOCAL])


async def test_a_peer_that_is_killed_is_known_to_be_gone(
    authority: Authority, agent: tuple[Path, Path]
) -> None:
    """Its kernel closes the connection, without a TLS close_notify."""
    rest = security(authority, agent, verify_client="required")
    one = Peer("n1", rest)
    async with one.started() as at:
        arguments = ("n2", str(at), *map(str, agent), str(authority.file))
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "tests.member.api.tls_peer", *arguments),
            cwd=Path(__file__).parents[3],
            stdout=asyncio.subprocess.PIPE,
        )
        try:
            assert process.stdout
            async with asyncio.timeout(LIMIT_S):
                port_of_two = int(await process.stdout.readline())
            one.channel.set_peers({"n2": (LOOPBACK, port_of_two)})
            await eventually("n1 hears n2", lambda: one.has(b"alive"))
            process.kill()
            await eventually("n1 knows", lambda: isinstance(one.events[-1], PeerClosed))
            end = one.events[-1]
            assert isinstance(end, PeerClosed)
            assert end.evidence is Evidence.PEER_CLOSED
        finally:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()


async def test_an_agent_with_an_untrusted_certificate_cannot_connect(
    authority: Authority, agent: tuple[Path, Path], place: Path
) -> None:
    strange = Authority(place, "strange").issue("strange agent")
    rest = security(authority, agent, verify_client="required")
    one, two = Peer("n1", security(authority, strange)), Peer("n2", rest)
    async with one.started() as at_one, two.started() as at_two:
        one.channel.set_peers({"n2": (LOOPBACK, at_two)})
        two.channel.set_peers({"n1": (LOOPBACK, at_one)})
        await eventually(
            "n1 is rejected", lambda: "could not connect" in one.channel.reasons().get("n2", "")
        )
        assert not any(isinstance(e, PeerConnected) for e in (*one.events, *two.events))


async def test_an_agent_without_tls_reports_the_failed_connection(
    authority: Authority, agent: tuple[Path, Path]
) -> None:
    plain, rest = RestSecurity(), security(authority, agent)
    one, two = Peer("n1", plain), Peer("n2", rest)
    async with one.started() as at_one, two.started() as at_two:
        one.channel.set_peers({"n2": (LOOPBACK, at_two)})
        two.channel.set_peers({"n1": (LOOPBACK, at_one)})
        await eventually(
            "n1 reports the reason",
            lambda: "could not connect" in one.channel.reasons().get("n2", ""),
        )


def renew(files: Sequence[Path], new: Sequence[Path]) -> None:
    for file, source in zip(files, new, strict=True):
        file.write_bytes(source.read_bytes())


@pytest.mark.parametrize("section", ["restapi", "ctl"])
async def test_renewed_files_apply_to_the_next_connection(
    tmp_path: Path, section: str, caplog: pytest.LogCaptureFixture
) -> None:
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    own, other = old.issue("own"), old.issue("other")
    rest = security(old, own, verify_client="required")
    files = {"certfile": str(other[0]), "keyfile": str(other[1])}
    client = client_context(rest, Ctl.model_validate(files if section == "ctl" else {}))
    assert client is not None
    outdated = anonymous_client(new)
    outdated.load_cert_chain(*own)
    async with port(rest) as at:
        assert (await asked(at, client))[0] == 200
        renewed = new.issue("renewed")
        renew(own[:1], renewed[:1])
        assert (await asked(at, client))[0] == 200, "a certificate whose key has not come yet"
        assert "restapi.certfile" in caplog.records[-1].getMessage()
        renew((*own, *other, old.file), (*renewed, *renewed, new.file))
        assert (await asked(at, client))[0] == 200
        current = anonymous_client(new)
        current.load_cert_chain(*renewed)
        assert (await asked(at, current))[0] == 200
        with pytest.raises(aiohttp.ClientError):
            await asked(at, outdated)


async def test_a_client_without_a_context_trusts_only_the_systems_authorities(
    authority: Authority, agent: tuple[Path, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def ask(port: int) -> int:
        http._system_context.cache_clear()
        try:
            async with http.session(None, 5.0) as session:
                return (await session.get(f"https://{LOOPBACK}:{port}/liveness")).status
        finally:
            http._system_context.cache_clear()

    async with served(node(primary()), tls=server_context(security(authority, agent))) as port:
        with pytest.raises(aiohttp.ClientConnectorCertificateError):
            await ask(port)
        monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
        assert await ask(port) == 200
