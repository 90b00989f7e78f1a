"""The routes with which a command asks the primary for its unlogged tables before a switchover."""

from collections.abc import Callable, Coroutine
from dataclasses import asdict

from aiohttp import web

from pgregent.api.signed.route import signed_route
from pgregent.messages.signing import UNLOGGED_TABLES
from pgregent.ports.keyring import Key
from pgregent.ports.postgres import UnloggedTables

FindUnlogged = Callable[[], Coroutine[None, None, UnloggedTables]]


def routes(key: Key, find: FindUnlogged) -> list[web.RouteDef]:
    """The names are not public. The second route is for those who may use `POST /switchover`."""

    async def answer(_: object) -> web.Response:
        return web.json_response(asdict(await find()))

    return [signed_route(key, UNLOGGED_TABLES, answer), web.post("/unlogged-tables", answer)]
