"""The route of a signed request: checks its signature and its body, and reports refusals."""

from collections.abc import Awaitable, Callable
from typing import cast

from aiohttp import web

from pgregent.api.body import Body, parse, read
from pgregent.api.responses import json_errors, started_response
from pgregent.messages.signing import HEADER, is_signed
from pgregent.ports.keyring import Key, reload_key

_KINDS = {int: "an integer", str: "a string", dict: "an object", list: "a list"}

Action = Callable[[Body], Awaitable[web.Response | None]]
"""Returns the response; None if it has started an operation. Raises Refused, Unavailable."""


def signed_route(
    key: Key, path: str, action: Action, refused: int = 409, /, **expected: type
) -> web.RouteDef:
    """Return a POST route that calls `action` with the JSON object in the body. It responds 401 if
    the request is not signed with `key`, 400 without the `expected` fields, and with the errors of
    `read` and `json_errors`."""

    async def handle(request: web.Request) -> web.Response:
        data = await read(request)
        signature = request.headers.get(HEADER, "")
        if not is_signed(key, path, data, signature):
            # The operator may have edited the file a moment ago, and unlike a peer asks only once.
            await reload_key(key, wait=bool(signature))
        if not is_signed(key, path, data, signature):
            raise web.HTTPUnauthorized(reason="the request is not signed with the cluster's key")
        document = await parse(data, "a JSON object")
        body = cast(Body, document) if isinstance(document, dict) else {}
        require_fields(body, **expected)
        response = await action(body)
        return started_response() if response is None else response

    return web.post(path, json_errors(handle, refused))


def require_fields(body: Body, /, **expected: type) -> None:
    """Raise HTTPBadRequest (400) unless the body has these keys, with values of these types."""
    # Not isinstance: true and false would count as integers.
    if any(type(body.get(name)) is not kind for name, kind in expected.items()):
        descriptions = (f"{name} ({_KINDS[kind]})" for name, kind in expected.items())
        raise web.HTTPBadRequest(reason=f"expected JSON with {', '.join(descriptions)}")
