"""The agent's web server: Patroni's read-only routes, and the limits for its clients."""

import asyncio
import contextlib
import logging
import ssl
from collections.abc import Awaitable, Callable, Iterable

from aiohttp import web

from pgregent.common.adapters.listener.connection import (
    count_response,
    mark_verified,
    within_budget,
)
from pgregent.common.adapters.listener.site import Site
from pgregent.member.api import body, health, metrics, patroni_documents, timeouts
from pgregent.member.api.access import Access
from pgregent.member.api.node import Node
from pgregent.member.api.responses import Handler, error_response, json_errors
from pgregent.member.config.bounded_json import BYTES_MAX

IDLE_S = 10.0
"""Seconds after which a connection without complete request headers is closed, unless
`restapi` has other timeouts. Not for WebSockets."""
WRITE_S = 5.0
"""Seconds after which a client that does not read its response is disconnected."""
LINGER_S = 1.0
"""Seconds to wait for the rest of a request's body that no endpoint reads."""
BUDGET_BYTES = 64 << 20
"""What the port holds at most for callers who have proved nothing."""

ReadHandler = Callable[[web.Request], web.Response | Awaitable[web.Response]]
METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8"

log = logging.getLogger("pgregent")


def application(routes: Iterable[web.RouteDef], access: Access | None = None) -> web.Application:
    """Return the web application for `routes`. `access` authorizes the requests."""
    middlewares = [within_budget, _write_with_timeout]
    app = web.Application(middlewares=middlewares, client_max_size=BYTES_MAX)
    if access is not None:
        app[timeouts.HANDSHAKE_TIMEOUT] = access.rest.handshake_timeout
        app[timeouts.REQUEST_TIMEOUT] = access.rest.request_timeout

        @web.middleware
        async def admit(request: web.Request, handler: Handler) -> web.StreamResponse:
            if (refusal := await access.check(request)) is not None:
                return refusal
            if access.is_change(request) and request.match_info.http_exception is None:
                await body.read(request)
                mark_verified(request)
            return await handler(request)

        async def add_headers(_: web.Request, response: web.StreamResponse) -> None:
            response.headers.update(access.rest.extra_headers)

        app.middlewares.append(admit)
        app.on_response_prepare.append(add_headers)
    app.add_routes(routes)
    return app


def runner(app: web.Application) -> web.AppRunner:
    """Return a runner for `app`. It disconnects slow and idle clients, so they delay no others."""
    return web.AppRunner(
        app,
        access_log=None,
        shutdown_timeout=0.2,
        keepalive_timeout=app.get(timeouts.REQUEST_TIMEOUT) or IDLE_S,
        lingering_time=LINGER_S,
        auto_decompress=False,
    )


async def listen(
    app_runner: web.AppRunner, host: str, port: int, tls: ssl.SSLContext | None = None
) -> None:
    """Accept connections for a runner that has been set up. Raises OSError."""
    handshake_s = app_runner.app.get(timeouts.HANDSHAKE_TIMEOUT) or IDLE_S
    site = Site(app_runner, (host, port), budget=BUDGET_BYTES, tls=tls, handshake_s=handshake_s)
    await site.start()


def routes(node: Node) -> list[web.RouteDef]:
    """Return Patroni's read-only routes, which all respond from memory."""

    def check(path: str) -> ReadHandler:
        def answer(request: web.Request) -> web.Response:
            passed = health.passes_check(node, path, dict(request.query))
            return web.json_response(patroni_documents.member(node), status=200 if passed else 503)

        return answer

    def liveness(request: web.Request) -> web.Response:
        return web.Response(status=200 if node.alive else 503)

    def readiness(request: web.Request) -> web.Response:
        passed = health.is_ready(node, dict(request.query))
        return web.Response(status=200 if passed else 503)

    def get_metrics(request: web.Request) -> web.Response:
        return web.Response(text=metrics.render(node), headers={"Content-Type": METRICS_TYPE})

    def get_patroni(request: web.Request) -> web.Response:
        client = request.headers.get("User-Agent", "")
        return web.json_response(patroni_documents.member_for_client(client, node))

    answers: dict[str, ReadHandler] = {
        **{path: check(path) for path in sorted(health.PATHS)},
        "/liveness": liveness,
        "/readiness": readiness,
        "/patroni": get_patroni,
        "/history": lambda _: web.json_response(patroni_documents.history(node)),
        "/failsafe": lambda _: web.json_response(patroni_documents.failsafe(node)),
        "/metrics": get_metrics,
    }
    return [route for path, answer in answers.items() for route in read_routes(path, answer)]


def read_routes(path: str, answer: ReadHandler) -> list[web.RouteDef]:
    """Return GET, HEAD and OPTIONS routes for `path`. The last two respond like GET, but without a
    body. Refused becomes a JSON error with status 400."""

    async def get(request: web.Request) -> web.Response:
        found = answer(request)
        return found if isinstance(found, web.Response) else await found

    async def options(request: web.Request) -> web.Response:
        return web.Response(status=(await json_errors(get, 400)(request)).status)

    return with_slash(web.get(path, json_errors(get, 400)), web.options(path, options))


def with_slash(*routes: web.RouteDef) -> list[web.RouteDef]:
    """Return each route with and without a trailing slash, as Patroni accepts both."""
    return [
        web.route(route.method, path, route.handler)
        for route in routes
        for path in sorted({route.path, route.path.rstrip("/") + "/"})
    ]


def _defect_response(request: web.Request, error: Exception) -> web.Response:
    """Log a bug, and return a response without its text, which could contain a secret."""
    log.error("internal error in %s %r", request.method, request.path, exc_info=error)
    why = f"internal error ({type(error).__name__}): please report this bug, with the agent's log"
    return error_response(500, why, "internal_error")


@web.middleware
async def _write_with_timeout(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Disconnect clients that do not read their responses: aiohttp would wait forever."""
    try:
        response = await handler(request)
    except web.HTTPException as error:
        allowed = {"Allow": error.headers["Allow"]} if "Allow" in error.headers else None
        message = f"{request.method} {request.path}: {error.reason}"
        response = web.json_response({"error": message}, status=error.status, headers=allowed)
    except ConnectionError:
        raise  # aiohttp itself handles a client that has disconnected.
    except Exception as error:
        if request.writer.output_size:
            raise  # The response has begun, so aiohttp logs the error and disconnects.
        response = _defect_response(request, error)
    if response.prepared:
        return response
    count_response(request, response)
    try:
        # aiohttp itself handles a client that has disconnected.
        with contextlib.suppress(ConnectionError):
            async with asyncio.timeout(timeouts.for_transfer(request, WRITE_S)):
                await response.prepare(request)
                await response.write_eof()
    except TimeoutError:
        if request.transport is not None:
            request.transport.abort()
    return response
