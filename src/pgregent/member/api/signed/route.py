"""The route of a signed request: checks its signature and its body, and protects the answer."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, cast, get_origin

from aiohttp import web

from pgregent import __version__
from pgregent.common.adapters.listener.connection import mark_verified
from pgregent.common.client.encryption import AnswerCipher
from pgregent.common.messages.json_format import Malformed, UnknownField, read_request
from pgregent.common.messages.request import Request
from pgregent.common.messages.signing import (
    ASKS_FOR_ENCRYPTION,
    ENCRYPTED_HEADER,
    HEADER,
    sign,
    signing_key,
)
from pgregent.common.ports.keyring import Key, reload_key
from pgregent.core.errors import Bug
from pgregent.member.api.body import Body, invalid_value, parse, read
from pgregent.member.api.responses import answer_response, error_response, json_errors


@dataclass(frozen=True, slots=True)
class Served[R: Request[object]]:
    """A type of request, and the function that returns its answer, `Data`, or a response of its
    own. That function may raise Refused and Unavailable."""

    kind: type[R]
    answer: Callable[[R], Awaitable[object]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Data:
    """An answer that is not JSON. Its signature covers the `context` and the `body`."""

    body: bytes
    context: str
    headers: Mapping[str, str] = frozendict()

    def response(self, key: bytes) -> web.Response:
        signature = sign(key, self.context, self.body)
        return web.Response(body=self.body, headers={**self.headers, HEADER: signature})


def signed_route(key: Key, *served: Served[Any], refused: int = 409) -> web.RouteDef:
    """Return the POST route for these types of requests, which must share their path. It responds
    401 if a request is not signed with `key`, 400 if it is malformed or has an unknown field, and
    with the errors of `read` and `json_errors`."""
    (path,) = {one.kind.path for one in served}
    by_action: dict[str, Served[Any]] = {one.kind.action: one for one in served}

    async def answer(data: bytes, used: bytes) -> web.Response:
        document = await parse(data, "a JSON object")
        body = cast(Body, document) if isinstance(document, dict) else {}
        chosen = by_action.get("") or by_action.get(str(body.get("action")))
        if chosen is None:
            raise invalid_value("action", body.get("action"), f"one of {', '.join(by_action)}")
        if chosen.kind.is_private and not data.endswith(ASKS_FOR_ENCRYPTION):
            raise web.HTTPBadRequest(reason="the answer is private: ask with release 0.7 or later")
        return await respond(chosen, body, used)

    async def handle(request: web.Request) -> web.StreamResponse:
        data = await read(request)
        used = await _key_of_sender(key, path, data, request.headers.get(HEADER, ""))
        mark_verified(request)
        response = await json_errors(lambda _: answer(data, used), refused)(request)
        if data.endswith(ASKS_FOR_ENCRYPTION):
            if not isinstance(response, web.Response) or not isinstance(response.body, bytes):
                raise Bug(f"the answer to {path} cannot be encrypted")
            cipher = AnswerCipher(key=used, path=path, request=data, status=response.status)
            response.body = cipher.encrypt(response.body)
            response.headers[ENCRYPTED_HEADER] = "aes-256-gcm"
        return response

    return web.post(path, json_errors(handle, refused))


async def respond[R: Request[object]](
    served: Served[R], body: Body, key: bytes = b""
) -> web.Response:
    """Answer a request whose sender is authorized. `key` is the sender's, which signs `Data`."""
    try:
        request = read_request(served.kind, body)
    except UnknownField as error:
        why = f"{error}: upgrade this agent, which is of release {__version__}"
        return error_response(400, why, "unknown_option")
    except Malformed as error:
        raise web.HTTPBadRequest(reason=str(error)) from None
    answer = await served.answer(request)
    if isinstance(answer, Data):
        return answer.response(key)
    if isinstance(answer, web.Response):
        return answer
    expected = request.answer_type()
    if not isinstance(answer, get_origin(expected) or expected):
        raise Bug(f"{served.kind.__name__} was answered with {type(answer).__name__}")
    return answer_response(answer)


async def _key_of_sender(key: Key, path: str, data: bytes, signature: str) -> bytes:
    if (used := signing_key(key, path, data, signature)) is not None:
        return used
    # The operator may have edited the file a moment ago, and unlike a peer asks only once.
    await reload_key(key, wait=bool(signature))
    if (used := signing_key(key, path, data, signature)) is not None:
        return used
    raise web.HTTPUnauthorized(reason="the request is not signed with the cluster's key")
