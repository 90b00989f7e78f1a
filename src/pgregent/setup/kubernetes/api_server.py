"""Requests to Kubernetes' API server, with the service account of this pod."""

import asyncio
import base64
import os
import sys
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import aiohttp

from pgregent.common.adapters import http
from pgregent.common.adapters.dcs.tls import client_context
from pgregent.common.utilities.json_objects import parse_object
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.config.types import HostPort

_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
_TIMEOUT_S = 10.0
_EXEC_PROTOCOL = "v4.channel.k8s.io"
_INPUT_CHANNEL = 0
_RESULT_CHANNEL = 3
_CONTAINER = "postgres"
_JSON = "application/json"
_MERGE = "application/merge-patch+json"
_APPLY = "application/apply-patch+yaml"
_PING_S = 30.0
"""Keeps load balancers from closing the connection of a silent command."""

Object = dict[str, Any]


class _NotFound(Unavailable):
    pass


class ProgramFailed(Unavailable):
    """A program in a pod has ended with an `exit_code` other than 0."""

    def __init__(self, port: str, command: str, exit_code: str) -> None:
        super().__init__(port, f"`{command}` failed: exit code {exit_code}")
        self.exit_code = exit_code


class Program:
    """A program that runs in a pod."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket

    async def send(self, data: bytes) -> None:
        await self._socket.send_bytes(bytes([_INPUT_CHANNEL]) + data)

    async def follow(self, receive: Callable[[bytes], None]) -> bytes:
        """Pass on its output until it ends, and return Kubernetes' report of the result."""
        result = b""
        async for message in self._socket:
            frame: bytes = message.data if message.type is aiohttp.WSMsgType.BINARY else b""
            if frame and frame[0] == _RESULT_CHANNEL:
                result += frame[1:]
            else:
                receive(frame[1:])
        return result


class ApiServer:
    """Nodes, and the objects of this pod's namespace. Methods raise Refused if the service account
    lacks a right or the request is invalid, and Unavailable for anything that may pass."""

    def __init__(self) -> None:
        """Use the pod's service account. Raises Refused."""
        try:
            host, port = (os.environ[f"KUBERNETES_SERVICE_{name}"] for name in ("HOST", "PORT"))
            self._url = f"https://{HostPort(host, int(port))}"
            self._namespace = (_ACCOUNT / "namespace").read_text().strip()
        except KeyError, ValueError, OSError:
            raise Refused(
                "found no Kubernetes service account; this command works only in the Helm chart's "
                "pods"
            ) from None
        self._tls = client_context("kubernetes", _ACCOUNT / "ca.crt", None, None)

    def node_labels(self, name: str) -> dict[str, str]:
        return self._request("GET", "api/v1", f"nodes/{name}")["metadata"].get("labels", {})

    def stateful_set(self, name: str) -> Object | None:
        return self._find("apis/apps/v1", f"statefulsets/{name}")

    def apply_stateful_set(self, name: str, spec: Object, *, manager: str) -> None:
        """Create it, or own these fields of the existing one."""
        body = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}}
        path = f"statefulsets/{name}?fieldManager={manager}"
        self._request("PATCH", "apis/apps/v1", path, {**body, "spec": spec}, _APPLY)

    def patch_stateful_set(self, name: str, patch: Object) -> None:
        self._request("PATCH", "apis/apps/v1", f"statefulsets/{name}", patch, _MERGE)

    def claims(self) -> list[Object]:
        return self._request("GET", "api/v1", "persistentvolumeclaims")["items"]

    def patch_claim(self, name: str, patch: Object) -> None:
        self._request("PATCH", "api/v1", f"persistentvolumeclaims/{name}", patch, _MERGE)

    def patch_secret_if_present(self, name: str, patch: Object) -> None:
        with suppress(_NotFound):
            self._request("PATCH", "api/v1", f"secrets/{name}", patch, _MERGE)

    def secret(self, name: str) -> dict[str, bytes] | None:
        if (found := self._find("api/v1", f"secrets/{name}")) is None:
            return None
        return {key: base64.b64decode(text or "") for key, text in found.get("data", {}).items()}

    def apply_secret(
        self, metadata: Object, data: Mapping[str, bytes], more: Mapping[str, object]
    ) -> None:
        """Create or replace a Secret. Unlike with POST, a Role can limit this to certain names."""
        encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
        body = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": encoded, **more}
        path = f"secrets/{metadata['name']}?fieldManager=pgregent&force=true"
        self._request("PATCH", "api/v1", path, body, _APPLY)

    def apply_network_policy(self, policy: Object) -> None:
        path = f"networkpolicies/{policy['metadata']['name']}?fieldManager=pgregent&force=true"
        self._request("PATCH", "apis/networking.k8s.io/v1", path, policy, _APPLY)

    def delete_network_policy(self, name: str) -> None:
        with suppress(_NotFound):
            self._request("DELETE", "apis/networking.k8s.io/v1", f"networkpolicies/{name}")

    def jobs(self, selector: str) -> list[Object]:
        return self._request("GET", "apis/batch/v1", f"jobs?labelSelector={selector}")["items"]

    def delete_job(self, name: str) -> None:
        options = {"propagationPolicy": "Background"}
        self._request("DELETE", "apis/batch/v1", f"jobs/{name}", options)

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

    def delete_pod(self, pod: str, uid: str) -> None:
        """Delete exactly this pod, whatever its disruption budget says."""
        self._request("DELETE", "api/v1", f"pods/{pod}", {"preconditions": {"uid": uid}})

    def execute(self, pod: str, argv: Sequence[str]) -> None:
        """Run a program in a member's pod, and print its output. Raises Unavailable unless it
        succeeds."""
        self._execute(pod, argv, _print)

    def output(self, pod: str, argv: Sequence[str], *, typed: str = "") -> bytes:
        """Like `execute`, but return the output. `typed` is the program's input, which this version
        of the protocol cannot end."""
        chunks: list[bytes] = []
        try:
            self._execute(pod, argv, chunks.append, typed)
        except Unavailable as error:
            said = b"".join(chunks).decode(errors="replace").strip().rpartition("\n")[2]
            raise Unavailable(error.port, f"{error.reason}: {said}".rstrip(": ")) from None
        return b"".join(chunks)

    def read_files(self, pod: str, paths: Sequence[str]) -> bytes:
        return self.output(pod, ("cat", *paths))

    @asynccontextmanager
    async def start(
        self, pod: str, argv: Sequence[str], *, has_input: bool
    ) -> AsyncGenerator[Program]:
        """Start a program in a member's pod."""
        query = [("container", _CONTAINER), ("stdout", "true"), ("stderr", "true")]
        query += [("stdin", "true")] if has_input else []
        query += [("command", word) for word in argv]
        url = self._url_of("api/v1", f"pods/{pod}/exec")
        async with (
            self._session() as session,
            session.ws_connect(
                url, params=query, protocols=(_EXEC_PROTOCOL,), heartbeat=_PING_S
            ) as socket,
        ):
            yield Program(socket)

    def _execute(
        self, pod: str, argv: Sequence[str], receive: Callable[[bytes], None], typed: str = ""
    ) -> None:
        async def follow() -> bytes:
            async with self.start(pod, argv, has_input=bool(typed)) as program:
                if typed:
                    await program.send(typed.encode())
                return await program.follow(receive)

        status = parse_object(asyncio.run(follow())) or {}
        if status.get("status") != "Success":
            for cause in status.get("details", {}).get("causes", ()):
                if cause.get("reason") == "ExitCode":  # An internal error's cause has no reason.
                    raise ProgramFailed(f"pod {pod}", " ".join(argv), str(cause.get("message")))
            why = status.get("message") or "the connection was lost, so the result is unknown"
            raise Unavailable(f"pod {pod}", f"`{' '.join(argv)}` failed: {why}")

    def _find(self, group: str, path: str) -> Object | None:
        try:
            return self._request("GET", group, path)
        except _NotFound:
            return None

    def _request(
        self, method: str, group: str, path: str, body: object = None, content_type: str = _JSON
    ) -> Object:
        url = self._url_of(group, path)
        headers = {"Content-Type": content_type}

        async def send() -> tuple[int, bytes]:
            async with (
                self._session() as session,
                session.request(method, url, json=body, headers=headers) as response,
            ):
                return response.status, await response.read()

        code, content = asyncio.run(send())
        answer = parse_object(content) or {}
        if code < 300 and answer:
            return answer
        message = answer.get("message") or f"HTTP status {code}"
        if code in (403, 422):
            raise Refused(f"{method} {path}: {message}")
        failure = _NotFound if code == 404 else Unavailable
        raise failure("API server", f"{method} {path}: {message}")

    def _url_of(self, group: str, path: str) -> str:
        scope = "" if path.startswith("nodes/") else f"namespaces/{self._namespace}/"
        return f"{self._url}/{group}/{scope}{path}"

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


def _print(output: bytes) -> None:
    sys.stdout.buffer.write(output)
    sys.stdout.buffer.flush()
