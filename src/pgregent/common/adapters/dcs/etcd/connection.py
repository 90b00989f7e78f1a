"""A connection to one etcd member through its v3 JSON gateway, used until its first failure."""

import asyncio
import base64
import json
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Any, NamedTuple, cast

from pgregent.common.adapters.dcs.etcd.options import EtcdOptions
from pgregent.common.adapters.dcs.http_link import DENIED_RETRY_S, HttpLink, Request, Response
from pgregent.common.adapters.dcs.network import OutcomeUnknown, connect_timeout
from pgregent.core.errors import Unavailable

ALARMS = "maintenance/alarm"
"""The only request whose response has no header in etcd 3.4."""
MEMBERS = "cluster/member/list"

Message = Mapping[str, Any]
"""An etcd message in proto3 JSON: int64 is a string; false, zero and empty fields are omitted."""

# gRPC codes of the errors that etcd raises before it writes anything.
_INVALID = 3
_NOT_FOUND = 5
_DENIED = 7
_PRECONDITION = 9
_UNAUTHENTICATED = 16
_NO_EFFECT = frozenset({_INVALID, _NOT_FOUND, _DENIED, _PRECONDITION, _UNAUTHENTICATED})
# Not in _NO_EFFECT: etcd returns this code for the write that fills its quota, but stores it.
_EXHAUSTED = 8
_INVALID_TOKEN = (
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
    "etcdserver: user name is empty",
)
_ANY_READ = {"key": base64.b64encode(b"/").decode(), "keys_only": True}
_ANY_WATCH = json.dumps({"create_request": {"key": _ANY_READ["key"]}}).encode()
_AUTH_DISABLED = "etcdserver: authentication is not enabled"
_NO_PERMISSION = "etcdserver: permission denied"
_WRONG_PASSWORD = "etcdserver: authentication failed"


class Rejected(Unavailable):
    """etcd rejected a request without effect. `etcd_error` is its text, `advice` is for users."""

    def __init__(self, url: str, etcd_error: str, advice: str) -> None:
        super().__init__("dcs", f"etcd {url}: {advice}")
        self.etcd_error = etcd_error
        self.advice = advice

    @property
    def lacks_permission(self) -> bool:
        """Whether etcd knows the user, and does not allow it this request."""
        return self.etcd_error.startswith(_NO_PERMISSION)


@dataclass(slots=True)
class SharedToken:
    """The token that a client's next link tries first: etcd needs much CPU time to check a
    password. For the same reason, only the link that holds `lock` logs in."""

    text: str = field(default="", repr=False)
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class Identity(NamedTuple):
    """The IDs of a server's cluster, and of the server as its member."""

    cluster: str
    member: str


class Link(HttpLink):
    """A connection to one member, with the user's token. Implements network.Link.

    With the ID of a `cluster`, the link ends if the server belongs to another one, and before it
    logs in there.
    """

    def __init__(
        self,
        url: str,
        options: EtcdOptions,
        shared: SharedToken | None = None,
        *,
        cluster: str | None = None,
    ) -> None:
        super().__init__(product="etcd", url=url, tls=options.tls)
        self.cluster = cluster
        self.identity: Identity | None = None
        """Who has sent the last response. Errors do not tell."""
        self._login = options.login
        self._token = ""
        self._shared = shared or SharedToken()
        self._authenticating = asyncio.Lock()
        self.revision: object = None
        """etcd's revision in the response to the last transaction. Every write changes it."""
        self.revision_at = float("-inf")

    async def _check(self, deadline: float) -> None:
        """Check that the member is part of a majority, and log in if it asks for that. Each of the
        two steps has `connect_timeout`."""
        try:
            try:
                await self._post("kv/range", _ANY_READ, deadline)
            except Rejected as rejected:
                if self._login is None or not rejected.etcd_error.startswith(_INVALID_TOKEN):
                    raise
                await self._confirm_cluster(deadline)
                await self._log_in(deadline)
        except Rejected as rejected:
            if rejected.etcd_error.startswith((*_INVALID_TOKEN, _WRONG_PASSWORD)):
                self.retry_s = DENIED_RETRY_S
            if not rejected.lacks_permission:
                self.end(rejected.advice)
        except TimeoutError:
            self.end("no answer to a login")
        except OutcomeUnknown:
            pass
        if not self.ended.is_set():
            self._shared.text = self._token

    async def _log_in(self, turn_by: float) -> None:
        """Take the shared token, or get a new one. Raises TimeoutError if other links log in until
        `turn_by`, and what `request` raises."""
        async with asyncio.timeout(turn_by - time.monotonic()) as turn, self._shared.lock:
            turn.reschedule(None)
            # It gets one try: a restored etcd never answers a token that is newer than its data.
            self._token = self._shared.text
            self._shared.text = ""
            try:
                if self._token:
                    await self._post("kv/range", _ANY_READ, time.monotonic() + self.limit.seconds)
                    return
            except Rejected as rejected:
                if not rejected.etcd_error.startswith(_INVALID_TOKEN):
                    raise
            await self._authenticate(self._token, time.monotonic() + connect_timeout())

    async def request(
        self, path: str, message: Message, deadline: float, *, once: bool = False
    ) -> Message:
        """Return the member's linearizable response; `deadline` is in time.monotonic() seconds.

        An expired token is renewed and, unless `once`, the request is sent again. Raises
        Unavailable (or its subclass Rejected) if the request has no effect, and OutcomeUnknown if
        it may have one. A missing or unreadable response ends the link.
        """
        token = self._token
        try:
            return await self._post(path, message, deadline)
        except Rejected as rejected:
            if self._login is None or not rejected.etcd_error.startswith(_INVALID_TOKEN):
                raise
            try:
                await self._confirm_cluster(deadline)
                await self._authenticate(token, deadline)
            except OutcomeUnknown as error:
                raise Unavailable("dcs", f"could not renew the auth token: {error}") from None
            if once:
                raise
        return await self._post(path, message, deadline)

    def stream(self, path: str, body: bytes) -> AbstractAsyncContextManager[AsyncIterator[Message]]:
        """Send a request whose response is a stream of messages. Raises OutcomeUnknown."""
        return self._stream(self._request_to(path, body))

    async def identify(self, deadline: float) -> Identity:
        """Ask who the server is, without credentials. Raises OutcomeUnknown, and ends the link.

        Newer releases of etcd want a login for their status and their members, but even the refusal
        of a watch has a header.
        """
        request = Request(method="POST", path="/v3/watch", body=_ANY_WATCH)
        try:
            async with (
                asyncio.timeout(deadline - time.monotonic()),
                self._stream(request) as stream,
            ):
                first = await anext(stream)
            return self._note_identity(first["result"]["header"])
        except OutcomeUnknown, TimeoutError, StopAsyncIteration, LookupError, TypeError:
            self.end("it has not told which etcd cluster it belongs to")
            raise OutcomeUnknown(self.why) from None

    async def _confirm_cluster(self, deadline: float) -> None:
        if self.cluster is not None:
            await self.identify(deadline)

    def _note_identity(self, header: Message) -> Identity:
        """Record the server's IDs. Raises OutcomeUnknown if it belongs to the wrong cluster."""
        found = Identity(str(header.get("cluster_id")), str(header.get("member_id")))
        if self.cluster not in (None, found.cluster):
            self.end("it belongs to another etcd cluster")
            raise OutcomeUnknown(self.why)
        self.identity = found
        return found

    # --- one request ---------------------------------------------------------------------------

    def _request_to(self, path: str, body: bytes) -> Request:
        headers = {"Authorization": self._token} if self._token else {}
        return Request(method="POST", path=f"/v3/{path}", body=body, headers=headers)

    async def _post(self, path: str, message: Message, deadline: float) -> Message:
        request = self._request_to(path, json.dumps(message).encode())
        response = await self._exchange(request, deadline)
        answer = self._parse_response(response, needs_header=path != ALARMS)
        if path != ALARMS:
            self._note_identity(answer["header"])
        if path == "kv/txn":
            self.revision = answer["header"].get("revision")
            self.revision_at = time.monotonic()
        return answer

    def _parse_response(self, response: Response, *, needs_header: bool) -> Message:
        """Parse a response. Raises Rejected or OutcomeUnknown."""
        status = response.status
        answer = response.json()
        message: Message = cast(Message, answer) if isinstance(answer, dict) else {}
        # A streamed response nests its first message, or an error, one level down.
        for part in ("result", "error"):
            if isinstance(message.get(part), dict):
                message = message[part]
        if status == 200 and ("header" in message if needs_header else isinstance(answer, dict)):
            return message
        etcd_error = str(message.get("message") or message.get("error") or "")
        # Before etcd 3.6 the error of a stream has its code under "grpc_code".
        code = message.get("code", message.get("grpc_code"))
        if status == 404 and not message:
            text = (
                "no JSON gateway under /v3: expected etcd 3.4 or newer, and in its configuration "
                "file, if it has one, enable-grpc-gateway: true"
            )
            raise Rejected(self.url, "", text)
        if code in _NO_EFFECT:
            raise Rejected(self.url, etcd_error, self._advice(etcd_error))
        if code == _EXHAUSTED:
            raise OutcomeUnknown(f"{self.name}: {etcd_error}")
        self.end(etcd_error or f"not an etcd response ({response.summary})")
        raise OutcomeUnknown(self.why)

    def _advice(self, etcd_error: str) -> str:
        if etcd_error.startswith(_WRONG_PASSWORD):
            return "authentication failed: check etcd3.username and etcd3.password"
        if etcd_error.startswith(_INVALID_TOKEN) and self._login is None:
            return "authentication is required: set etcd3.username and etcd3.password"
        if etcd_error.startswith(_INVALID_TOKEN):
            return "the auth token had expired"
        if etcd_error.startswith(_NO_PERMISSION) and self._login is not None:
            return f"permission denied: {self._login[0]} needs readwrite on the namespace"
        return etcd_error

    async def _authenticate(self, rejected_token: str, deadline: float) -> None:
        """Get a new token to replace `rejected_token`. Raises the same errors as `request`."""
        assert self._login is not None
        async with self._authenticating:
            if self._token != rejected_token:
                return
            self._token = ""
            user = {"name": self._login[0], "password": self._login[1]}
            try:
                answer = await self._post("auth/authenticate", user, deadline)
            except Rejected as rejected:
                # Like Patroni, continue without a token: authentication may be enabled later.
                if rejected.etcd_error.startswith(_AUTH_DISABLED):
                    return
                raise
            self._token = self._shared.text = str(answer.get("token", ""))


def to_base64(text: str | bytes) -> str:
    """Return the text or bytes in base64, as the gateway expects them."""
    data = text if isinstance(text, bytes) else text.encode()
    return base64.b64encode(data).decode()


def from_base64(text: Any) -> bytes:
    """Decode the gateway's base64; an omitted field is empty."""
    return base64.b64decode(text or "")


def has_revision(key: str, revision: int) -> Message:
    """Return a transaction's condition that `revision` wrote the key; 0: that it is absent."""
    if revision == 0:
        return {"key": to_base64(key), "target": "CREATE", "create_revision": "0"}
    return {"key": to_base64(key), "target": "MOD", "mod_revision": str(revision)}


def voters(answer: Message) -> list[Message]:
    """Return the voting members in the response to MEMBERS. Learners serve no clients."""
    return [member for member in answer.get("members", ()) if not member.get("isLearner")]


def found_keys(answer: Message) -> list[Message]:
    """Return the keys that the ranges of a transaction have found."""
    parts = (part.get("response_range", {}) for part in answer.get("responses", []))
    return [kv for part in parts for kv in part.get("kvs", [])]
