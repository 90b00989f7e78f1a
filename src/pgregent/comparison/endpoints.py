"""An agent's answers to the requests that compare members."""

from aiohttp import web

from pgregent.api.responses import answer_response, json_errors
from pgregent.api.signed.route import Served, signed_route
from pgregent.comparison.member import DescribedMember
from pgregent.comparison.messages import UNSIGNED_SETUP, ReadOriginals, ShowSetup
from pgregent.ports.keyring import Key


def routes(key: Key, member: DescribedMember) -> list[web.RouteDef]:
    async def show(_: object) -> web.Response:
        return answer_response(await member.describe())

    return [
        signed_route(key, Served(ShowSetup, show)),
        signed_route(key, Served(ReadOriginals, lambda asked: member.read_originals(asked.names))),
        web.post(UNSIGNED_SETUP, json_errors(show)),
    ]
