"""An agent's answers to the requests that compare members."""

from aiohttp import web

from pgregent.common.ports.keyring import Key
from pgregent.member.api.responses import answer_response, json_errors
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.operations.comparison.member import DescribedMember
from pgregent.operations.comparison.messages import (
    Originals,
    ReadOriginals,
    ShowSetup,
)


def routes(key: Key, member: DescribedMember) -> list[web.RouteDef]:
    async def show(_: object) -> web.Response:
        return answer_response(await member.describe())

    async def read(asked: ReadOriginals) -> Originals:
        if asked.of_upstream:
            return await member.read_upstream(asked.names)
        return await member.read_originals(asked.names)

    return [
        signed_route(key, Served(ShowSetup, show)),
        signed_route(key, Served(ReadOriginals, read)),
        web.post(ShowSetup.unsigned_path, json_errors(show)),
    ]
