"""The dynamic configuration: GET, PATCH and PUT /config, as Patroni has them."""

import json
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any, Protocol

from aiohttp import web

from pgregent.common.ports.dcs import CasConflict, CasResult, CasUnknown
from pgregent.core.errors import Unavailable
from pgregent.member.api.access import Access
from pgregent.member.api.body import read_object
from pgregent.member.api.responses import error_response, json_errors, text_response
from pgregent.member.api.server import read_routes, with_slash
from pgregent.member.config.parse_thread import run_in_parse_thread
from pgregent.member.config.shown_values import redact_dynamic

PATH = "/config"
_OUTCOME_UNKNOWN = (
    "the configuration may or may not have been stored ({}); check it before you retry"
)


class ConfigStore(Protocol):
    """The stored dynamic configuration. See agent.dynamic_config.DynamicConfig."""

    @property
    def document(self) -> dict[str, Any]:
        """The last valid configuration."""
        ...

    async def read(self) -> tuple[dict[str, Any], int]:
        """Return the stored configuration and its version. Raises Unavailable."""
        ...

    async def patch(self, changes: Mapping[str, Any]) -> CasResult:
        """Merge `changes` into the stored configuration. Raises Refused, Unavailable."""
        ...

    async def exchange(self, version: int, document: Mapping[str, Any]) -> CasResult:
        """Store `document` if the DCS still has that version. Raises Refused, Unavailable."""
        ...

    async def replace(self, document: Mapping[str, Any]) -> None:
        """Store `document` unconditionally. Raises Refused, Unavailable."""
        ...


def routes(stored: ConfigStore, access: Access) -> list[web.RouteDef]:
    """Return the routes of /config. They store only valid configurations. The agents notice a
    change by watching the DCS."""

    async def get(request: web.Request) -> web.Response:
        if await access.may_change(request):
            return web.json_response(stored.document)
        text = json.dumps(stored.document)
        return web.json_response(await run_in_parse_thread(_without_secrets, text))

    async def patch(request: web.Request) -> web.Response:
        failed = write_error(await stored.patch(await read_object(request)))
        return web.json_response(stored.document) if failed is None else failed

    async def put(request: web.Request) -> web.Response:
        document = await read_object(request)
        try:
            await stored.replace(document)
        except Unavailable as unavailable:
            return error_response(502, _OUTCOME_UNKNOWN.format(unavailable), "outcome_unknown")
        return web.json_response(document)

    return [
        *read_routes(PATH, get),
        *with_slash(web.patch(PATH, json_errors(patch, 422)), web.put(PATH, json_errors(put, 422))),
    ]


@lru_cache(maxsize=1)
def _without_secrets(text: str) -> dict[str, Any]:
    """Mask a configuration. Anyone may ask for that, so the result is kept."""
    return redact_dynamic(json.loads(text)).shown


def reload_routes(reload: Callable[[], None]) -> list[web.RouteDef]:
    """Return Patroni's POST /reload, which calls `reload` and does not wait for the result."""

    async def post(request: web.Request) -> web.Response:
        await read_object(request, optional=True)
        reload()
        return text_response(202, "reload scheduled")

    return with_slash(web.post("/reload", post))


def write_error(result: CasResult) -> web.Response | None:
    """Return the response for a failed write, or None if the configuration was stored."""
    if isinstance(result, CasConflict):
        why = "the configuration was changed concurrently; check it and try again"
        return error_response(409, why, "config_changed")
    if isinstance(result, CasUnknown):
        return error_response(503, _OUTCOME_UNKNOWN.format(result.reason), "outcome_unknown")
    return None
