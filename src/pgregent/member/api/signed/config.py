"""Signed requests that show, change and reload the configuration."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from aiohttp import web

from pgregent.common.messages.configuration import (
    ConfigStored,
    EditConfig,
    FindUnapplied,
    Reloaded,
    ReloadFile,
    ShowConfig,
    ShownConfig,
    UnappliedSettings,
)
from pgregent.common.ports.keyring import Key
from pgregent.core.types.unapplied import Unapplied
from pgregent.member.api.body import read_object
from pgregent.member.api.configuration import ConfigStore, write_error
from pgregent.member.api.responses import json_errors
from pgregent.member.api.signed.route import Served, respond, signed_route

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
            route(Served(ShowConfig, self._show), refused=422),
            route(Served(EditConfig, self._edit), refused=422),
            route(Served(ReloadFile, self._reload), refused=422),
            route(Served(FindUnapplied, self._unapplied)),
            web.post(FindUnapplied.unsigned_path, json_errors(self._unapplied_unsigned)),
        ]

    async def _show(self, request: ShowConfig) -> ShownConfig:
        document, version = await self.stored.read()
        pending = None
        if request.pending_restart and self.pending is not None:
            pending = await self.pending(document)
        return ShownConfig(config=dict(document), version=version, pending_restart=pending)

    async def _edit(self, request: EditConfig) -> ConfigStored | web.Response:
        failed = write_error(await self.stored.exchange(request.version, request.config))
        return ConfigStored() if failed is None else failed

    async def _reload(self, _: ReloadFile) -> Reloaded:
        return Reloaded(remarks=await self.reload())

    async def _unapplied(self, request: FindUnapplied) -> UnappliedSettings:
        found = await self.check_change(request.dynamic) if self.check_change else ()
        return UnappliedSettings(unapplied=found)

    async def _unapplied_unsigned(self, request: web.Request) -> web.Response:
        """Tell the unapplied settings to those who may use PATCH /config."""
        body = await read_object(request, optional=True)
        return await respond(Served(FindUnapplied, self._unapplied), body)
