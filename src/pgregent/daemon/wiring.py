"""Runs an agent's connected parts, features and REST API until the agent ends."""

import asyncio
import signal
import ssl

from aiohttp import web

from pgregent.common.adapters.clock import BoottimeClock
from pgregent.common.manual.references import manual_url
from pgregent.core.errors import Refused
from pgregent.core.events import Leave, RestartAgent
from pgregent.daemon.connected_agent import ConnectedAgent, Start
from pgregent.daemon.features import Features
from pgregent.member.agent.log import refer_to_manual_at
from pgregent.member.agent.loop import Agent
from pgregent.member.agent.memory import release_free_memory
from pgregent.member.agent.patroni_keys.writer import PatroniKeyWriter
from pgregent.member.agent.reload import Reload
from pgregent.member.api import server as rest
from pgregent.member.config.schema import AgentConfig
from pgregent.member.stalls.recorder import open_recorder

STARTED_AFTER_S = 5.0
"""Seconds after which the memory that only the start needed is free."""


async def serve(start: Start) -> None:
    """Run the agent and its background work until the agent exits."""
    clock = BoottimeClock()
    state_dir = start.server_config.state_dir
    stalls = await open_recorder(start.state, state_dir, clock, lambda: parts.node.drill)
    parts: ConnectedAgent = ConnectedAgent(start, clock, stalls)
    features = Features(parts)
    application = rest.application([*parts.channel.routes(), *features.routes()], parts.access)
    listener = await _listen(application, start.config, parts.port_tls)
    refer_to_manual_at(manual_url(start.state.settings.api_url))
    await asyncio.gather(parts.channel.start(), parts.introducer.start())
    _handle_signals(parts.agent, parts.reload)
    parts.start_work()
    features.start_work()
    asyncio.get_running_loop().call_later(STARTED_AFTER_S, release_free_memory)
    await _run(parts, features.patroni_keys, listener)


async def _run(
    parts: ConnectedAgent, keeper: PatroniKeyWriter | None, listener: web.AppRunner
) -> None:
    agent = parts.agent
    parts.runner.report_failed_tasks()
    if keeper is not None:
        keeper.start(parts.runner, agent.unsettled)
    try:
        await agent.run()
        await agent.dcs.flush_member_key()
    finally:
        # A task that is still writing could recreate a key that keeper.remove_keys() removes.
        await parts.runner.end()
        if keeper is not None:
            await keeper.remove_keys()
        await asyncio.gather(parts.channel.close(), parts.introducer.close())
        refer_to_manual_at(None)
        await listener.cleanup()
        await parts.callbacks.close()
        await parts.stalls.close()
        try:
            await agent.close()
        finally:
            parts.events.note_exit(agent.state)


async def _listen(
    application: web.Application, config: AgentConfig, tls: ssl.SSLContext | None
) -> web.AppRunner:
    runner = rest.runner(application)
    listen = config.restapi.listen
    await runner.setup()
    try:
        await rest.listen(runner, listen.host, listen.port, tls)
    except OSError as error:
        raise Refused(
            f"restapi.listen: could not listen on {listen}: {error.strerror}", "cannot_listen"
        ) from error
    return runner


def _handle_signals(agent: Agent, reload: Reload) -> None:
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGHUP, reload.request)
    loop.add_signal_handler(signal.SIGTERM, lambda: agent.post(Leave(cluster=False)))
    loop.add_signal_handler(signal.SIGINT, lambda: agent.post(Leave(cluster=True)))
    loop.add_signal_handler(signal.SIGUSR1, lambda: agent.post(RestartAgent()))
    # `up` starts agents with SIGINT blocked.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})
