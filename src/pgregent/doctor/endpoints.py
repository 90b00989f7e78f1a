"""An agent's answers to the requests of `pgregent doctor`.

Most agents never get such a request, so the first one imports the modules that do the work. That
reads a dozen files, and therefore happens in a thread.
"""

import asyncio
import importlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from aiohttp import web

from pgregent.adapters.postgres.server import LocalServer
from pgregent.agent.dynamic_config import DynamicConfig
from pgregent.agent.loop import Agent
from pgregent.agent.reload import Reload
from pgregent.agent.unapplied import find_unapplied
from pgregent.api.access import Access
from pgregent.api.shared import Shared
from pgregent.api.signed.route import Served, signed_route
from pgregent.backups.watch import BackupWatch
from pgregent.config.load import Loaded
from pgregent.config.schema import AgentConfig
from pgregent.core import codec
from pgregent.doctor.facts import Facts
from pgregent.doctor.messages import GatherFacts, RunProbes
from pgregent.doctor.probe_results import Probes
from pgregent.ports.keyring import Key

FACTS_FRESH_S = 0.5
"""Seconds for which all requests get the same facts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExaminedMember:
    """The parts of the running agent from which the facts and the probes' results come."""

    agent: Agent
    server: LocalServer
    access: Access
    backups: BackupWatch
    config_at_start: AgentConfig
    reload: Reload
    dynamic_config: DynamicConfig
    load_config: Callable[[], Loaded]


def routes(key: Key, member: ExaminedMember) -> list[web.RouteDef]:
    facts = Shared(partial(_gather_facts, member), FACTS_FRESH_S)
    probes = Shared(partial(_run_probes, member), 0.0)
    return [
        signed_route(key, Served(GatherFacts, lambda _: _respond(facts))),
        signed_route(key, Served(RunProbes, lambda _: _respond(probes))),
    ]


async def _respond(work: Shared) -> web.Response:
    return web.Response(body=codec.encode(await work.get()), content_type="application/json")


async def _gather_facts(member: ExaminedMember) -> Facts:
    await asyncio.to_thread(importlib.import_module, "pgregent.doctor.gather")
    from pgregent.doctor.gather import gather_facts

    gathering = gather_facts(
        member.config_at_start,
        member.server.config,
        member.agent.state,
        member.access,
        member.load_config,
    )
    facts, backups = await asyncio.gather(gathering, member.backups.refresh())
    return replace(facts, backups=backups)


async def _run_probes(member: ExaminedMember) -> Probes:
    await asyncio.to_thread(importlib.import_module, "pgregent.doctor.probes.run")
    from pgregent.doctor.probes.run import run_probes

    return await run_probes(
        member.reload.config,
        member.dynamic_config.current,
        member.server.config,
        member.agent.state,
        member.load_config,
        post=member.agent.post,
        find_unapplied=partial(find_unapplied, member.reload, member.server, member.agent.state),
    )
