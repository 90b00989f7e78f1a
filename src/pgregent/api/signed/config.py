"""Signed requests by which pgregent's commands show, change and reload the configuration."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from aiohttp import web

from pgregent.api.body import read_object, read_signed
from pgregent.api.configuration import Stored, error, failure
from pgregent.api.signing import EDIT_CONFIG, RELOAD, SHOW_CONFIG
from pgregent.core.errors import Refused, Unavailable
from pgregent.ports.keyring import Key

PendingRestart = Callable[[Mapping[str, Any]], Awaitable[Mapping[str, tuple[str, str]]]]


class SignedConfig:
    """The endpoints. `reload` reads this member's own file again and returns remarks. `pending`
    waits until a dynamic configuration is applied, and returns the parameters that need a restart.

    Answers 401 and 400 as `read_signed` says, 422 with the reason for a wrong configuration, 409 if
    somebody else has changed it first, and 503 if the DCS, or for a reload PostgreSQL, does not
    answer.
    """

    def __init__(
        self,
        key: Key,
        stored: Stored,
        reload: Callable[[], Awaitable[Sequence[str]]],
        pending: PendingRestart | None = None,
    ) -> None:
        self._key, self._stored, self._reload_file, self._pending = key, stored, reload, pending

    def routes(self) -> list[web.RouteDef]:
        """What the agent's web application mounts."""
        return [
            web.post(SHOW_CONFIG, self._show),
            web.post(EDIT_CONFIG, self._edit),
            web.post(RELOAD, self._reload),
        ]

    async def _show(self, request: web.Request) -> web.Response:
        await read_signed(request, self._key)
        asked = await read_object(request, optional=True)
        try:
            document, version = await self._stored.read()
            answer: dict[str, Any] = {"config": document, "version": version}
            if asked.get("pending_restart") and self._pending is not None:
                answer["pending_restart"] = await self._pending(document)
        except Refused as refused:
            return error(422, str(refused))
        except Unavailable as unavailable:
            return error(503, str(unavailable))
        return web.json_response(answer)

    async def _edit(self, request: web.Request) -> web.Response:
        asked = await read_signed(request, self._key, config=dict, version=int)
        failed = await failure(self._stored.exchange(asked["version"], asked["config"]))
        return web.json_response({"stored": True}) if failed is None else failed

    async def _reload(self, request: web.Request) -> web.Response:
        await read_signed(request, self._key)
        try:
            remarks = await self._reload_file()
        except Refused as refused:
            return error(422, str(refused))
        except Unavailable as unavailable:
            return error(503, str(unavailable))
        return web.json_response({"remarks": list(remarks)})
