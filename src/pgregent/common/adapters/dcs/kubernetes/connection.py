"""A connection to the API server, for the ConfigMaps of one cluster."""

import json
import logging
import time
from collections.abc import AsyncIterator, Collection
from contextlib import AbstractAsyncContextManager
from typing import Any, cast
from urllib.parse import urlencode

from pgregent.common.adapters.dcs.http_link import DENIED_RETRY_S, HttpLink, Request, Response
from pgregent.common.adapters.dcs.kubernetes import config_maps
from pgregent.common.adapters.dcs.kubernetes.config_maps import Object
from pgregent.common.adapters.dcs.kubernetes.options import KubernetesOptions, read_token
from pgregent.common.adapters.dcs.network import OutcomeUnknown
from pgregent.common.adapters.dcs.versions import Entry
from pgregent.core.errors import Refused, Unavailable

TOKEN_S = 60.0
"""Kubelet replaces a token at least two minutes before it expires."""
THROTTLED_S = 1.0
"""The pause after status 429. Retry-After can be longer than the primary's lease."""
VERBS = "create, delete, get, list, patch and watch"
JSON = "application/json"

log = logging.getLogger("pgregent")


class Rejected(Unavailable):
    """The API server rejected a request without effect. `answer` is its Status object."""

    def __init__(self, name: str, status: int, answer: Object, advice: str) -> None:
        super().__init__("dcs", f"{name}: {advice}")
        self.status = status
        self.answer = answer
        self.advice = advice


class Link(HttpLink):
    """Implements network.Link."""

    def __init__(self, *, url: str, options: KubernetesOptions, scope: str) -> None:
        super().__init__(product="Kubernetes", url=url, tls=options.tls)
        self.refusal = ""
        """Why the scope must not be used, if `connect` found that it belongs to Patroni."""
        self._options = options
        self._scope = scope
        self._selector = {"labelSelector": f"{config_maps.LABEL}={config_maps.label_value(scope)}"}
        self._token = ""
        self._token_read_at = self._throttled_until = float("-inf")

    async def _check(self, deadline: float) -> None:
        """Check that the ConfigMaps can be listed, and that the scope is not Patroni's."""
        try:
            _, entries = await self.list(deadline)
            await self._check_for_patroni(entries, deadline)
        except Rejected as rejected:
            self.retry_s = THROTTLED_S if rejected.status == 429 else DENIED_RETRY_S
            self.end(rejected.advice)
        except Unavailable as error:
            self.end(error.reason.removeprefix(f"{self.name}: "))
        except OutcomeUnknown:
            pass

    async def list(self, deadline: float) -> tuple[int, dict[str, Entry]]:
        """Return the revision and all keys. Raises what `request` raises.

        The list is linearizable only because the request has no resourceVersion.
        """
        listed = await self.request("GET", f"configmaps?{urlencode(self._selector)}", deadline)
        try:
            return config_maps.revision_of(listed), config_maps.entries_of(listed)
        except (KeyError, ValueError) as error:
            raise Unavailable("dcs", f"{self.name}: unusable list: {error}") from None

    def watch(
        self, revision: int, seconds: int
    ) -> AbstractAsyncContextManager[AsyncIterator[Object]]:
        """Return the events after `revision`, for `seconds`. Raises Unavailable, OutcomeUnknown."""
        query = {"watch": 1, "resourceVersion": revision, "timeoutSeconds": seconds}
        path = f"configmaps?{urlencode({**self._selector, **query})}"
        return self._stream(self._request_to("GET", path, None, JSON))

    async def request(
        self, method: str, path: str, deadline: float, body: Any = None, kind: str = JSON
    ) -> Object:
        """Return the answer to a request for `path` in the namespace; `kind` is the body's type.

        Raises Unavailable (or its subclass Rejected) if the request has no effect, and
        OutcomeUnknown if it may have one.
        """
        if time.monotonic() < self._throttled_until:
            raise Rejected(self.name, 429, {}, self._advice(429, ""))
        response = await self._exchange(self._request_to(method, path, body, kind), deadline)
        return self._parse_response(response)

    def _request_to(self, method: str, path: str, body: Any, kind: str) -> Request:
        headers = {"Authorization": f"Bearer {self._current_token()}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        return Request(
            method=method,
            path=f"/api/v1/namespaces/{self._options.namespace}/{path}",
            body=data,
            headers=headers,
        )

    def _current_token(self) -> str:
        if time.monotonic() - self._token_read_at >= TOKEN_S:
            try:
                self._token = read_token(self._options.token_file)
            except Refused as error:
                if not self._token:
                    raise Unavailable("dcs", str(error)) from None
            self._token_read_at = time.monotonic()
        return self._token

    def _parse_response(self, response: Response) -> Object:
        parsed = response.json()
        status = response.status
        answer: Object = cast(Object, parsed) if isinstance(parsed, dict) else {}
        if status in (200, 201, 202) and "metadata" in answer:
            return answer
        message = str(answer.get("message") or response.summary)
        # Other errors may come from a proxy that has passed the request on.
        if status != 429 and not (400 <= status < 500 and answer.get("kind") == "Status"):
            self.end(message)
            raise OutcomeUnknown(self.why)
        advice = self._advice(status, message)
        if status == 429:
            self._throttled_until = time.monotonic() + THROTTLED_S
        if status == 401:
            self.end(advice)  # The next link reads the token again.
        raise Rejected(self.name, status, answer, advice)

    def _advice(self, status: int, message: str) -> str:
        if status == 401:
            return f"the token in {self._options.token_file} is invalid or has expired"
        if status == 403 and " cannot " in message:
            return f"{message}; its Role needs {VERBS} on configmaps"
        if status == 429:
            return "the API server is throttling this client (HTTP status 429)"
        return message

    async def _check_for_patroni(self, ours: Collection[str], deadline: float) -> None:
        """Refuse to create a cluster in a scope of Patroni, which has other objects here and would
        not notice a second primary. An existing cluster keeps its DCS."""
        name = f"{self._scope}-config"
        for kind in ("configmaps", "endpoints"):
            found = await self._get(f"{kind}/{name}", deadline)
            if "initialize" not in found.get("metadata", {}).get("annotations", {}):
                continue
            text = (
                f"the scope {self._scope} belongs to a Patroni cluster, which cannot be adopted on "
                "Kubernetes; choose another scope, or stop Patroni permanently and delete "
                f"{kind}/{name} in the namespace {self._options.namespace}"
            )
            if ours:
                log.error("%s: it may promote a second primary", text)
            else:
                self.refusal = text
                self.retry_s = DENIED_RETRY_S
                self.end(text)
                return

    async def _get(self, path: str, deadline: float) -> Object:
        """Return an object; {} if there is none, or no right to read it."""
        try:
            return await self.request("GET", path, deadline)
        except Rejected as rejected:
            if rejected.status in (400, 403, 404):
                return {}
            raise
