"""Signed routes whose code is loaded by their first request, because most agents never get one."""

import asyncio
import importlib
from collections.abc import Callable, Iterable
from typing import cast

from aiohttp import web

from pgregent.core.errors import Bug
from pgregent.member.api.responses import Handler


def routes_on_demand(
    module: str, build: Callable[[], Iterable[web.RouteDef]], *paths: str
) -> list[web.RouteDef]:
    """Return the POST routes for `paths`. The first request imports `module` in a thread, and then
    calls `build`, which returns the real routes. After a failure, the next request tries again."""
    handlers: dict[str, Handler] = {}

    async def load() -> None:
        await asyncio.to_thread(importlib.import_module, module)
        if handlers:  # Another request has been quicker.
            return
        built = {route.path: cast(Handler, route.handler) for route in build()}
        if built.keys() != set(paths):
            raise Bug(f"{module} serves {', '.join(built)}, expected {', '.join(paths)}")
        handlers.update(built)

    def route(path: str) -> web.RouteDef:
        async def handle(request: web.Request) -> web.StreamResponse:
            if not handlers:
                await load()
            return await handlers[path](request)

        return web.post(path, handle)

    return [route(path) for path in paths]
