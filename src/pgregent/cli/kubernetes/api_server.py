"""Requests to Kubernetes' API server, with the service account of this pod."""

import asyncio
import json
import os
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
import click

from pgregent.adapters import http
from pgregent.adapters.dcs.tls import client_context
from pgregent.config.types import HostPort
from pgregent.core.errors import Refused, Unavailable

_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
_TIMEOUT_S = 10.0
_EXEC_PROTOCOL = "v4.channel.k8s.io"
_RESULT_CHANNEL = 3
_PING_S = 30.0
"""Keeps load balancers from closing the connection of a silent command."""

Object = dict[str, Any]


class ApiServer:
    """The objects of this pod's namespace. Methods raise Refused if the service account lacks a
    right, and Unavailable for anything that may pass."""

    def __init__(self) -> None:
        """Raises Refused."""
        try:
            host, port = (os.environ[f"KUBERNETES_SERVICE_{name}"] for name in ("HOST", "PORT"))
            self._url = f"https://{HostPort(host, int(port))}"
            self._namespace = (_ACCOUNT / "namespace").read_text().strip()
        except (KeyError, ValueError, OSError):
            raise Refused(
                "found no Kubernetes service account; this command works only in the Helm chart's "
                "Jobs"
            ) from None
        self._tls = client_context("kubernetes", _ACCOUNT / "ca.crt", None, None)

    def stateful_set(self, name: str) -> Object:
        return self._request("GET", "apis/apps/v1", f"statefulsets/{name}")

    def pods(self, selector: str) -> list[Object]:
        return self._request("GET", "api/v1", f"pods?labelSelector={selector}")["items"]

    def evict(self, pod: str, uid: str) -> None:
        """Delete exactly this pod, if its disruption budget allows that."""
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": pod},
            "deleteOptions": {"preconditions": {"uid": uid}},
        }
        self._request("POST", "api/v1", f"pods/{pod}/eviction", eviction)

    def execute(self, pod: str, container: str, argv: Sequence[str]) -> None:
        """Run a program in a pod, and print its output. Raises Unavailable unless it succeeds."""
        query = [("container", container), ("stdout", "true"), ("stderr", "true")]
        query += [("command", word) for word in argv]
        url = self._url_of("api/v1", f"pods/{pod}/exec")

        async def follow() -> bytes:
            result = b""
            async with (
                self._session() as session,
                session.ws_connect(
                    url, params=query, protocols=(_EXEC_PROTOCOL,), heartbeat=_PING_S
                ) as socket,
            ):
                async for message in socket:
                    frame: bytes = message.data if message.type is aiohttp.WSMsgType.BINARY else b""
                    if frame and frame[0] == _RESULT_CHANNEL:
                        result += frame[1:]
                    else:
                        click.echo(frame[1:], nl=False)
            return result

        status = _parse_object(asyncio.run(follow()))
        if status.get("status") != "Success":
            why = status.get("message") or "the connection was lost, so the result is unknown"
            raise Unavailable(f"pod {pod}", f"`{' '.join(argv)}` failed: {why}")

    def _request(self, method: str, group: str, path: str, body: object = None) -> Object:
        async def send() -> tuple[int, bytes]:
            async with (
                self._session() as session,
                session.request(method, self._url_of(group, path), json=body) as response,
            ):
                return response.status, await response.read()

        code, content = asyncio.run(send())
        answer = _parse_object(content)
        if code < 300 and answer:
            return answer
        message = answer.get("message") or f"HTTP status {code}"
        if code == 403:
            raise Refused(f"{method} {path}: {message}")
        raise Unavailable("API server", f"{method} {path}: {message}")

    def _url_of(self, group: str, path: str) -> str:
        return f"{self._url}/{group}/namespaces/{self._namespace}/{path}"

    @asynccontextmanager
    async def _session(self) -> AsyncGenerator[aiohttp.ClientSession]:
        try:
            async with http.session(self._tls, _TIMEOUT_S) as session:
                # Kubelet replaces the token from time to time.
                token = (_ACCOUNT / "token").read_text().strip()
                session.headers["Authorization"] = f"Bearer {token}"
                yield session
        except (aiohttp.ClientError, OSError) as error:
            raise Unavailable("API server", str(error) or "no answer") from None


def _parse_object(content: bytes) -> Object:
    try:
        return dict(json.loads(content))
    except (TypeError, ValueError):
        return {}
