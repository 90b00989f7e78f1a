"""The routes with which a command asks what a switchover or a restart would destroy."""

from collections.abc import Awaitable, Callable

from aiohttp import web

from pgregent.common.messages.operations import FindRunningWork, FindUnloggedTables
from pgregent.common.ports.keyring import Key
from pgregent.common.ports.postgres import RunningWork, UnloggedTables
from pgregent.core.state import State
from pgregent.member.api.responses import answer_response
from pgregent.member.api.signed.route import Served, signed_route


def routes(
    state: State,
    key: Key,
    *,
    find_tables: Callable[[], Awaitable[UnloggedTables]],
    find_work: Callable[[], Awaitable[RunningWork]],
) -> list[web.RouteDef]:
    """Return the routes, each of which is also there for those who may `POST /switchover`."""

    async def tables(_: object) -> web.Response:
        if state.settings.disposable_unlogged_tables:
            return answer_response(UnloggedTables())
        return answer_response(await find_tables())

    async def work(_: object) -> web.Response:
        return answer_response(await find_work())

    return [
        signed_route(key, Served(FindUnloggedTables, tables)),
        web.post(FindUnloggedTables.unsigned_path, tables),
        signed_route(key, Served(FindRunningWork, work)),
        web.post(FindRunningWork.unsigned_path, work),
    ]
