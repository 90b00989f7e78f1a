"""Reads and checks a request's body, and gives up on one that does not come."""

import asyncio
from typing import Any, cast

from aiohttp import web

from pgregent.api.signing import HEADER, is_signed
from pgregent.config.bounded_json import TooLarge, parse_json
from pgregent.config.parse_thread import off_loop
from pgregent.ports.keyring import Key, learn

BODY_S = 2.0
_KINDS = {int: "a whole number", str: "a text", dict: "an object", list: "a list"}


async def read(request: web.Request) -> bytes:
    """The whole body. Raises HTTPRequestTimeout (408) if it does not come in time, 413 if it is too
    long, and 400 if it breaks off or cannot be decoded."""
    try:
        async with asyncio.timeout(BODY_S):
            return await request.read()
    except TimeoutError as error:
        why = f"the body has not come within {BODY_S:g} s"
        raise web.HTTPRequestTimeout(reason=why) from error
    except (ConnectionError, web.RequestPayloadError) as error:
        raise web.HTTPBadRequest(reason="the body is not what its headers announce") from error


async def _parsed(data: bytes, expected: str) -> Any:
    """The JSON in a body; None if it is none. Raises HTTPBadRequest (400) beyond the limits."""
    try:
        return await off_loop(parse_json, data)
    except TooLarge as error:
        raise web.HTTPBadRequest(reason=f"expected {expected} as the body, but {error}") from None
    except ValueError:
        return None


async def read_object(request: web.Request, *, optional: bool = False) -> dict[str, Any]:
    """The JSON object in the body; only an `optional` one may be empty or missing. Raises
    HTTPLengthRequired (411) if it misses Content-Length, HTTPBadRequest (400) for another body."""
    if request.content_length is None and not optional:
        raise web.HTTPLengthRequired(reason="expected a JSON object, and its Content-Length")
    data = await read(request)
    if optional and not data:
        return {}
    what = "a JSON object" if optional else "a JSON object that is not empty"
    found = await _parsed(data, what)
    if not isinstance(found, dict) or not (found or optional):
        raise web.HTTPBadRequest(reason=f"expected {what} as the body")
    return cast(dict[str, Any], found)


def is_set(body: dict[str, Any], key: str) -> bool:
    """Whether the body switches this option on, in one of the spellings that Patroni reads."""
    return str(body.get(key)).lower() in ("true", "on", "yes", "1")


async def read_signed(request: web.Request, key: Key, **expected: type) -> dict[str, Any]:
    """The `expected` keys, with values of these types, of the JSON object in a signed request.
    Raises HTTPUnauthorized (401) if the request is not signed with `key`, HTTPBadRequest (400) for
    another body, and the errors of `read`."""
    body = await read(request)
    signature = request.headers.get(HEADER, "")
    if not is_signed(key, request.path, body, signature):
        await learn(key)
    if not is_signed(key, request.path, body, signature):
        raise web.HTTPUnauthorized(reason="the request is not signed with the cluster's key")
    words = (f"{name} ({_KINDS[kind]})" for name, kind in expected.items())
    what = f"JSON with {', '.join(words)}"
    asked = await _parsed(body, what)
    try:
        found = {key: asked[key] for key in expected}
    except (KeyError, TypeError):
        found = dict[str, Any]()
    # Not isinstance: true and false would be whole numbers.
    if {key: type(value) for key, value in found.items()} != expected:
        raise web.HTTPBadRequest(reason=f"expected {what}")
    return found
