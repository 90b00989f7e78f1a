"""A connection to a Consul agent, used until its first failure."""

import base64
import json
import secrets
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import quote, urlencode

from pgregent.common.adapters.dcs.consul.options import ConsulOptions
from pgregent.common.adapters.dcs.http_link import DENIED_RETRY_S, HttpLink, Request, Response
from pgregent.common.adapters.dcs.network import OutcomeUnknown
from pgregent.common.adapters.dcs.versions import Entry, is_under
from pgregent.core.errors import Unavailable

_INDEX = "X-Consul-Index"
_CONFLICTS = (
    "index is stale",
    "failed index check",
    "doesn't exist",
    " exists",
    "failed to lock",
    "invalid session",
)
"""Parts of the errors of a transaction whose conditions do not hold."""
_CONSISTENT = {"consistent": ""}

Message = Mapping[str, Any]
Query = Mapping[str, object]


class Conflict(Exception):
    """A condition of a transaction did not hold; nothing was stored."""


class Link(HttpLink):
    """Implements network.Link. `base` is the path of the cluster's keys."""

    def __init__(self, *, url: str, options: ConsulOptions, base: str) -> None:
        super().__init__(product="Consul", url=url, tls=options.tls)
        self._options = options
        self._base = base

    async def _check(self, deadline: float) -> None:
        """Check that Consul has a leader, and that the keys may be read."""
        try:
            await self._check_access(self._base, deadline)
        except Unavailable as error:
            if not self.ended.is_set():
                self.retry_s = DENIED_RETRY_S
            self.end(error.reason.removeprefix(f"{self.name}: "))
        except OutcomeUnknown as error:
            self.end(str(error).removeprefix(f"{self.name}: "))

    async def request(
        self, method: str, path: str, deadline: float, body: Any = None, query: Query | None = None
    ) -> Response:
        """Return a response with status 200, 404 or 409. Raises Unavailable if the request has no
        effect, and OutcomeUnknown if it may have one."""
        token = self._options.token
        dc = self._options.dc
        given = {**(query or {}), **({"dc": dc} if dc and not path.startswith("agent/") else {})}
        request = Request(
            method=method,
            path=f"/v1/{quote(path)}?{urlencode(given)}",
            body=None if body is None else json.dumps(body).encode(),
            headers={"X-Consul-Token": token} if token else {},
        )
        response = await self._exchange(request, deadline)
        # This report comes with status 429 if a server is unhealthy.
        if response.status in (200, 404, 409) or (path.endswith("/health") and response.json()):
            return response
        if response.status == 403:
            raise self._denied(response.summary, path)
        if response.status in (400, 401, 405, 413, 429):
            raise Unavailable("dcs", f"{self.name}: {response.summary}")
        raise OutcomeUnknown(f"{self.name}: {response.summary}")

    async def read(self, prefix: str, deadline: float) -> tuple[int, dict[str, Entry]]:
        """Return the index and the keys under `prefix`, linearizably. Raises like `request`."""
        index, entries = await self.list(prefix, deadline, _CONSISTENT)
        if not entries:
            # A list omits the keys that the token may not read. That must not look like data loss.
            await self._check_access(prefix, deadline)
            index, entries = await self.list(prefix, deadline, _CONSISTENT)
        return index, entries

    async def list(
        self, prefix: str, deadline: float, query: Query
    ) -> tuple[int, dict[str, Entry]]:
        """Return the keys under `prefix` that the token may read, and an index that is at least
        that of their last change. Raises like `request`."""
        # Without the slash, the list would reach beyond the keys that the token is meant for.
        path = prefix.strip("/") + ("/" if prefix == self._base else "")
        index, found = await self._get(path, deadline, {"recurse": "", **query})
        return index, {key: entry for key, entry in found.items() if is_under(key, prefix)}

    async def transact(self, operations: Sequence[Message], deadline: float) -> Sequence[Message]:
        """Run all operations or none, and return the resulting keys. Raises Conflict, and what
        `request` raises."""
        response = await self.request("PUT", "txn", deadline, [{"KV": one} for one in operations])
        match response.status, response.json():
            case 200, {"Results": results}:
                return [result["KV"] for result in results or ()]
            case 409, {"Errors": [{"What": str(what), "OpIndex": int(number)}, *_]}:
                if any(part in what for part in _CONFLICTS):
                    raise Conflict(what)
                if "Permission denied" in what:
                    raise self._denied(what, f"kv/{operations[number]['Key']}")
                raise Unavailable("dcs", f"{self.name}: {what}")
            case _:
                raise self._not_consul(response)

    async def _check_access(self, prefix: str, deadline: float) -> None:
        """Read a single key, for which a missing right is an error."""
        await self._get(f"{prefix.rstrip('/')}/any".lstrip("/"), deadline, _CONSISTENT)

    async def _get(self, path: str, deadline: float, query: Query) -> tuple[int, dict[str, Entry]]:
        response = await self.request("GET", f"kv/{path}", deadline, query=query)
        try:
            # Without the header, status 404 may be that of another server.
            index = int(response.headers[_INDEX])
            items: Any = () if response.status == 404 else response.json()
            return index, {f"/{item['Key']}": entry_of(item) for item in items}
        except KeyError, TypeError, ValueError:
            raise self._not_consul(response) from None

    def _denied(self, error: str, path: str) -> Unavailable:
        needed = {
            "kv": f'key_prefix "{self._base.lstrip("/")}/"',
            "txn": "",
            "agent": "the service",
        }
        what = needed.get(part := path.partition("/")[0], part)
        right = "read" if part == "operator" else "write"
        advice = f"a token that may {right} {what}" if what else "a valid token"
        return Unavailable("dcs", f"{self.name}: {error}; set consul.token to {advice}")

    def _not_consul(self, response: Response) -> OutcomeUnknown:
        return OutcomeUnknown(f"{self.name}: not a Consul response ({response.summary})")


def entry_of(item: Message) -> Entry:
    """Return the value of a key in a response, and the index that wrote it."""
    return Entry(int(item["ModifyIndex"]), base64.b64decode(item["Value"] or ""))


def operation(verb: str, key: str, value: bytes | None = None, **fields: object) -> Message:
    """Return an operation for `transact`."""
    if value is not None:
        # A write that changes nothing would keep the key's index, though the response has a new
        # one, and a late CAS could still match. So the flags always change.
        fields |= {"Value": base64.b64encode(value).decode(), "Flags": secrets.randbits(53)}
    return {"Verb": verb, "Key": key.lstrip("/"), **fields}
