"""Signed requests that show, change and reload the configuration."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from aiohttp import web

from pgregent.api.body import read_object, read_signed
from pgregent.api.configuration import ConfigStore, write_error
from pgregent.api.responses import json_errors
from pgregent.api.signing import EDIT_CONFIG, RELOAD, SHOW_CONFIG
from pgregent.ports.keyring import Key

PendingRestart = Callable[[Mapping[str, Any]], Awaitable[Mapping[str, tuple[str, str]]]]


@dataclass(frozen=True, slots=True)
class SignedConfig:
    """`reload` rereads this member's configuration file and returns warnings. `pending` waits until
    a dynamic configuration is applied, and returns the parameters that need a restart.

    The routes return 422 for an invalid configuration, 409 after a concurrent change, 503 if the
    DCS (for a reload: PostgreSQL) is unreachable, and the errors of `read_signed`.
    """

    key: Key
    stored: ConfigStore
    reload: Callable[[], Awaitable[Sequence[str]]]
    pending: PendingRestart | None = None

    def routes(self) -> list[web.RouteDef]:
        handlers = {SHOW_CONFIG: self._show, EDIT_CONFIG: self._edit, RELOAD: self._reload}
        return [web.post(path, json_errors(handler, 422)) for path, handler in handlers.items()]

    async def _show(self, request: web.Request) -> web.Response:
        await read_signed(request, self.key)
        body = await read_object(request, optional=True)
        document, version = await self.stored.read()
        answer: dict[str, Any] = {"config": document, "version": version}
        if body.get("pending_restart") and self.pending is not None:
            answer["pending_restart"] = await self.pending(document)
        return web.json_response(answer)

    async def _edit(self, request: web.Request) -> web.Response:
        body = await read_signed(request, self.key, config=dict, version=int)
        failed = write_error(await self.stored.exchange(body["version"], body["config"]))
        return web.json_response({"stored": True}) if failed is None else failed

    async def _reload(self, request: web.Request) -> web.Response:
        await read_signed(request, self.key)
        return web.json_response({"remarks": list(await self.reload())})
