"""Recognises a request that a browser sends for a page of another site."""

from collections.abc import Mapping

from aiohttp import web

REFUSAL = (
    "Access is denied: the request comes from a page of another origin; to trust that page, name "
    "its origin as Access-Control-Allow-Origin in restapi.http_extra_headers"
)


def is_foreign(request: web.Request, extra_headers: Mapping[str, str]) -> bool:
    """Whether the page is neither this agent's nor the one that its extra headers allow by name.
    Clients other than browsers send none of the headers that tell."""
    origin = request.headers.get("Origin")
    allowed = (v for k, v in extra_headers.items() if k.lower() == "access-control-allow-origin")
    if origin not in (None, "null", "*") and origin in allowed:
        return False
    # Browsers send this only with TLS or to loopback. It is right behind a proxy, too.
    if (site := request.headers.get("Sec-Fetch-Site")) is not None:
        return site not in ("same-origin", "none")
    return origin is not None and origin.partition("://")[2].lower() != request.host.lower()
