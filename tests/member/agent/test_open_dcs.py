"""Tests that an agent talks to the DCS that its file names, in that one's protocol."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from pgregent.core.errors import Unavailable
from pgregent.member.agent.open_dcs import open_dcs
from tests.member.agent.parts import file
from tests.rigs.certificates import Authority
from tests.rigs.ports import free_port
from tests.rigs.waiting import LIMIT_S

TLS_HANDSHAKE = b"\x16\x03"


class BrokenServer:
    """Hangs up on each client after its first bytes."""

    def __init__(self) -> None:
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self._greetings = asyncio.Queue[bytes]()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._greetings.put_nowait(await reader.read(1000))
        writer.close()

    async def greeting_from(self, **section: Any) -> bytes:
        """Open the DCS with this section, and return what the client sends first."""
        config = file(local=None, **section)
        dcs = await open_dcs(config, "n1")
        try:
            with pytest.raises(Unavailable):
                await dcs.read(config.dcs_path)
            async with asyncio.timeout(LIMIT_S):
                return await self._greetings.get()
        finally:
            await dcs.close()


@pytest.fixture
async def server() -> AsyncIterator[BrokenServer]:
    made = BrokenServer()
    async with await asyncio.start_server(made.serve, "127.0.0.1", made.port):
        yield made


@pytest.mark.parametrize(
    ("name", "options", "expected"),
    [
        pytest.param("etcd3", {}, b"POST /v3/", id="etcd"),
        pytest.param("etcd3", {"protocol": "https"}, TLS_HANDSHAKE, id="etcd-tls"),
        pytest.param("consul", {}, b"GET /v1/", id="consul"),
        pytest.param("consul", {"scheme": "https"}, TLS_HANDSHAKE, id="consul-tls"),
        pytest.param("zookeeper", {}, b"\0\0\0", id="zookeeper"),
        pytest.param("zookeeper", {"use_ssl": True}, TLS_HANDSHAKE, id="zookeeper-tls"),
    ],
)
async def test_a_dcs_gets_its_own_protocol_and_tls_only_if_that_is_configured(
    server: BrokenServer, name: str, options: dict[str, Any], expected: bytes
) -> None:
    where = {"host": server.address} if name == "consul" else {"hosts": [server.address]}
    assert (await server.greeting_from(**{name: where | options})).startswith(expected)


@pytest.mark.needs("openssl")
async def test_kubernetes_is_asked_at_the_configured_url(
    server: BrokenServer, tmp_path: Path
) -> None:
    (token := tmp_path / "token").write_text("token")
    files = {"token_file": str(token), "cacert": str(Authority(tmp_path).file)}
    section = {"url": f"https://{server.address}", **files}
    assert (await server.greeting_from(kubernetes=section)).startswith(TLS_HANDSHAKE)


async def test_members_on_one_host_share_the_file_of_a_local_dcs(tmp_path: Path) -> None:
    config = file(local={"path": str(tmp_path / "dcs.sqlite")})
    first, second = await open_dcs(config, "n1"), await open_dcs(config, "n2")
    try:
        await first.put("/key", b"value")
        assert (await second.read("/key"))["/key"].value == b"value"
    finally:
        await first.close()
        await second.close()


@pytest.mark.needs("openssl")
async def test_an_encrypted_key_is_opened_with_its_password(
    server: BrokenServer, tmp_path: Path
) -> None:
    authority = Authority(tmp_path)
    certificate, key = authority.issue("n1")
    files = {"cert": str(certificate), "key": str(authority.encrypted(key, "secret"))}
    section = {"hosts": [server.address], "use_ssl": True, "key_password": "secret", **files}
    assert (await server.greeting_from(zookeeper=section)).startswith(TLS_HANDSHAKE)
