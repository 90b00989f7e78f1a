"""Reads and validates request bodies, with a timeout."""

import asyncio
from typing import Any, cast

from aiohttp import web

from pgregent.common.ports.time_limits import time_limit
from pgregent.member.api import timeouts
from pgregent.member.config.bounded_json import TooLarge, parse_json
from pgregent.member.config.parse_thread import run_in_parse_thread

BODY_S = 2.0

Body = dict[str, Any]


async def read(request: web.Request) -> bytes:
    """Return the body. Raises HTTPRequestTimeout (408) if it does not arrive in time, 413 if it is
    too long, 415 if it is compressed, and 400 if it is truncated."""
    if request.headers.get("Content-Encoding", "identity").lower() != "identity":
        raise web.HTTPUnsupportedMediaType(reason="send the request body without Content-Encoding")
    limit = timeouts.for_transfer(request, time_limit(BODY_S))
    try:
        async with asyncio.timeout(limit):
            return await request.read()
    except TimeoutError as error:
        why = f"the request body did not arrive within {limit:g} s"
        raise web.HTTPRequestTimeout(reason=why) from error
    except (ConnectionError, web.RequestPayloadError) as error:
        raise web.HTTPBadRequest(reason="the request body does not match its headers") from error


async def parse(data: bytes, expected: str) -> Any:
    """Parse a JSON body; None if it is not JSON. Raises HTTPBadRequest (400) if it is too large."""
    try:
        return await run_in_parse_thread(parse_json, data)
    except TooLarge as error:
        raise web.HTTPBadRequest(reason=f"expected {expected} as the body, but {error}") from None
    except ValueError:
        return None


async def read_object(request: web.Request, *, optional: bool = False) -> Body:
    """Return the JSON object in the body, which may be empty or missing only if `optional`. Raises
    HTTPLengthRequired (411) without Content-Length, and HTTPBadRequest (400) for any other body."""
    if request.content_length is None and not optional:
        raise web.HTTPLengthRequired(reason="expected a JSON object and a Content-Length header")
    data = await read(request)
    if optional and not data:
        return {}
    what = "a JSON object" if optional else "a non-empty JSON object"
    found = await parse(data, what)
    if not isinstance(found, dict) or not (found or optional):
        raise web.HTTPBadRequest(reason=f"expected {what} as the body")
    return cast(Body, found)


def is_set(body: Body, key: str) -> bool:
    """True if the body turns this option on, in any spelling that Patroni accepts."""
    return str(body.get(key)).lower() in ("true", "on", "yes", "1")


def invalid_value(key: str, found: object, expected: str) -> web.HTTPBadRequest:
    """Return the error for a value in a request's body."""
    return web.HTTPBadRequest(reason=f"{key}: found {found!r}, expected {expected}")
