"""Tests how a command in a pod fails. A local server sends the statuses of Kubernetes, whose
internal errors a real node cannot be made to send on demand."""

import asyncio
import json
import shutil
import ssl
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer as Server

from pgregent.core.errors import Unavailable
from pgregent.setup.kubernetes import api_server
from tests.rigs.certificates import Authority


@pytest.mark.needs("openssl")
@pytest.mark.parametrize(
    ("cause", "why"),
    [
        ({"message": "stopped"}, "internal"),
        ({"reason": "ExitCode", "message": "3"}, "code 3"),
    ],
)
async def test_a_failed_command_is_an_error_that_jobs_retry(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cause: dict[str, str], why: str
) -> None:
    async def execute(request: web.Request) -> web.WebSocketResponse:
        socket = web.WebSocketResponse(protocols=["v4.channel.k8s.io"])
        await socket.prepare(request)
        status = {"status": "Failure", "message": "internal", "details": {"causes": [cause]}}
        await socket.send_bytes(b"\3" + json.dumps(status).encode())
        await socket.close()
        return socket

    app = web.Application()
    app.router.add_get("/api/v1/namespaces/demo/pods/db-0/exec", execute)
    authority = Authority(tmp_path)
    shutil.copy(authority.file, tmp_path / "ca.crt")
    (tmp_path / "namespace").write_text("demo")
    (tmp_path / "token").write_text("none")
    monkeypatch.setattr(api_server, "_ACCOUNT", tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue("api"))
    server = Server(app)
    await server.start_server(ssl=tls)
    async with server:
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", server.host)
        monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(server.port))
        with pytest.raises(Unavailable, match=why):
            await asyncio.to_thread(api_server.ApiServer().read_files, "db-0", ["/file"])
