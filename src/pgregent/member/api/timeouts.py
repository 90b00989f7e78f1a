"""Makes `restapi.handshake_timeout` and `restapi.request_timeout` known to the web server.

Neither limits how long an endpoint works, or how long a stream or a WebSocket stays open.
"""

from aiohttp import web

HANDSHAKE_TIMEOUT = web.AppKey[float | None]("handshake_timeout")
REQUEST_TIMEOUT = web.AppKey[float | None]("request_timeout")


def for_transfer(request: web.Request, seconds: float) -> float:
    """Return the time for a body or a response. `request_timeout` can only lengthen `seconds`,
    because agents send each other megabytes, such as WAL, through this port."""
    return max(seconds, request.app.get(REQUEST_TIMEOUT) or 0)
