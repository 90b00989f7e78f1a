"""Signed requests that show, change and reload the configuration."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from typing import Any

from aiohttp import web

from pgregent.api.body import Body, read_object
from pgregent.api.configuration import ConfigStore, write_error
from pgregent.api.responses import json_errors
from pgregent.api.signed.route import signed_route
from pgregent.core.types.unapplied import Unapplied
from pgregent.messages.signing import EDIT_CONFIG, RELOAD, SHOW_CONFIG, UNAPPLIED
from pgregent.ports.keyring import Key

PendingRestart = Callable[[Mapping[str, Any]], Awaitable[Mapping[str, tuple[str, str]]]]


@dataclass(frozen=True, slots=True)
class SignedConfig:
    """`reload` rereads this member's configuration file and returns warnings. `pending` waits until
    a dynamic configuration is applied, and returns the parameters that need a restart.
    `check_change` waits for a change, dynamic or not, and returns what is not in effect.

    The routes return 422 for an invalid configuration, 409 after a concurrent change, 503 if the
    DCS (for a reload: PostgreSQL) is unreachable, and the errors of `signed_route`.
    """

    key: Key
    stored: ConfigStore
    reload: Callable[[], Awaitable[Sequence[str]]]
    pending: PendingRestart | None = None
    check_change: Callable[[bool], Awaitable[Sequence[Unapplied]]] | None = None

    def routes(self) -> list[web.RouteDef]:
        route = partial(signed_route, self.key)
        return [
            route(SHOW_CONFIG, self._show, 422),
            route(EDIT_CONFIG, self._edit, 422, config=dict, version=int),
            route(RELOAD, self._reload, 422),
            route(UNAPPLIED, self._unapplied),
            web.post("/unapplied-settings", json_errors(self._unapplied_unsigned)),
        ]

    async def _show(self, body: Body) -> web.Response:
        document, version = await self.stored.read()
        answer: dict[str, Any] = {"config": document, "version": version}
        if body.get("pending_restart") and self.pending is not None:
            answer["pending_restart"] = await self.pending(document)
        return web.json_response(answer)

    async def _edit(self, body: Body) -> web.Response:
        failed = write_error(await self.stored.exchange(body["version"], body["config"]))
        return web.json_response({"stored": True}) if failed is None else failed

    async def _reload(self, body: Body) -> web.Response:
        return web.json_response({"remarks": list(await self.reload())})

    async def _unapplied(self, body: Body) -> web.Response:
        found = await self.check_change(bool(body.get("dynamic"))) if self.check_change else ()
        return web.json_response({"unapplied": [asdict(one) for one in found]})

    async def _unapplied_unsigned(self, request: web.Request) -> web.Response:
        """For those who may use PATCH /config."""
        return await self._unapplied(await read_object(request, optional=True))
