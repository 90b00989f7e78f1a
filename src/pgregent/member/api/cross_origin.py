"""Detects cross-origin requests from browsers."""

from collections.abc import Mapping

from aiohttp import web

REFUSAL = (
    "Access is denied: the request comes from a page of another origin; to allow that origin, set "
    "it as Access-Control-Allow-Origin in restapi.http_extra_headers"
)


def is_cross_origin(request: web.Request, extra_headers: Mapping[str, str]) -> bool:
    """True if the request comes from a page that is neither this agent's nor explicitly allowed by
    `extra_headers`. Only browsers send the headers that reveal this."""
    origin = request.headers.get("Origin")
    allowed = (v for k, v in extra_headers.items() if k.lower() == "access-control-allow-origin")
    if origin not in (None, "null", "*") and origin in allowed:
        return False
    # Browsers send this header only over TLS or to loopback. It is correct behind a proxy, too.
    if (site := request.headers.get("Sec-Fetch-Site")) is not None:
        return site not in ("same-origin", "none")
    return origin is not None and origin.partition("://")[2].lower() != request.host.lower()
