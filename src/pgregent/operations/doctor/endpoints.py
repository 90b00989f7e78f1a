"""An agent's answers to the requests of `pgregent doctor`, and of the agents' regular checks."""

from functools import partial
from typing import Any

from aiohttp import web

from pgregent.common.ports.keyring import Key
from pgregent.core import codec
from pgregent.member.api.shared import Shared
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.operations.doctor.member import ExaminedMember
from pgregent.operations.doctor.messages import GatherFacts, GatherRegularFacts, RunProbes

FACTS_FRESH_S = 0.5
"""Seconds for which all requests get the same facts."""
REGULAR_FRESH_S = 10.0
"""The same for the regular checks, so that agents share them although their clocks differ."""


def routes(key: Key, member: ExaminedMember) -> list[web.RouteDef]:
    facts = Shared(partial(ExaminedMember.current_facts, member), FACTS_FRESH_S)
    probes = Shared(partial(ExaminedMember.probe_for_command, member), 0.0)
    logins = Shared(partial(ExaminedMember.probe_logins, member), 0.0)
    regular = Shared(partial(ExaminedMember.regular_facts, member), FACTS_FRESH_S)

    async def respond_regularly(_: GatherRegularFacts) -> web.Response:
        regular.fresh_s = min(REGULAR_FRESH_S, member.settings.interval / 2)
        return await _respond(regular)

    async def respond_with_probes(asked: RunProbes) -> web.Response:
        if asked.only_logins:
            return await _respond(logins)
        response = await _respond(probes)
        regular.expire()
        return response

    return [
        signed_route(key, Served(GatherFacts, lambda _: _respond(facts))),
        signed_route(key, Served(RunProbes, respond_with_probes)),
        signed_route(key, Served(GatherRegularFacts, respond_regularly)),
    ]


async def _respond(work: Shared[Any]) -> web.Response:
    return web.Response(body=codec.encode(await work.get()), content_type="application/json")
