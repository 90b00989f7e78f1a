"""What `pgregent install` does about the existing server, before and after its own steps."""

import asyncio
import logging
import time
from collections.abc import Iterator

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.attempts import attempts
from pgregent.common.utilities.tcp_ports import accepts
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.operations.client.output import listed, say
from pgregent.operations.client.target import opened_dcs
from pgregent.postgres.needs.model import Needs
from pgregent.setup.conversion import exchange, standalone
from pgregent.setup.conversion.exchange import Answer, Exchange, Request
from pgregent.setup.conversion.plan import plan_conversion
from pgregent.setup.hosts import agent_start, other_hosts
from pgregent.setup.hosts.existing_server import Pending
from pgregent.setup.hosts.second_site import gate_command
from pgregent.setup.hosts.services import ETC, READ_WRITE_PORT, REST_PORT

_RESULT_S = 600.0
_DCS_S = 60.0
_REPORT_EVERY_S = 10.0


def show_plan(pending: Pending) -> None:
    """Say what the installation does to the server. On its host, raise Refused if that cannot be
    done."""
    missing = _missing_hosts(pending.config)
    if pending.server is not None:
        asyncio.run(_show_conversion(pending, can_ask=not missing))
    if missing:
        say(f"The server on {pending.host} stays untouched until {_are(missing)} installed.")
    else:
        say(f"If every host passes its checks, the server on {pending.host} then restarts once.")


async def _show_conversion(pending: Pending, *, can_ask: bool) -> None:
    config = pending.config
    postgresql = config.postgresql
    bin_dir = upgraded_bin_dir.find(postgresql.bin_dir, postgresql.data_dir)
    log_file = pending.member.postgresql.log_file
    plan = await plan_conversion(pending.as_installed, bin_dir, log_file)
    say(f"The server in {postgresql.data_dir} becomes the primary, and its data stays there.")
    say(plan.describe())
    lacks = await _ask_hosts(config, plan.needs) if can_ask else None
    if lacks is None:
        say("That cannot be checked yet, but will be before the restart.")
    standalone.require_no_obstacle(config, plan, lacks=lacks or ())


async def _ask_hosts(config: AgentConfig, needs: Needs) -> list[str] | None:
    """Return what the other hosts lack; None if the DCS has no majority without this host."""
    logging.disable(logging.WARNING)  # This host's own DCS server does not run yet.
    try:
        async with opened_dcs(config) as dcs:
            return await Exchange(dcs, config).ask_hosts(needs)
    except Unavailable:
        return None
    finally:
        logging.disable(logging.NOTSET)


def _missing_hosts(config: AgentConfig) -> list[str]:
    """Return the other members that are not installed. HAProxy starts just after the agent, which
    does not listen while it waits."""
    others = {name: at.host for name, at in config.pgregent.peers.items() if name != config.name}
    listening = other_hosts.ask(
        others, lambda name: accepts((others[name], READ_WRITE_PORT), other_hosts.TIMEOUT_S)
    )
    return [name for name in others if not listening[name]]


def _are(names: list[str]) -> str:
    return f"{' and '.join(names)} {'is' if len(names) == 1 else 'are'}"


def finish(pending: Pending) -> None:
    """Have the server converted, if all hosts are installed. Raises Refused, Unavailable."""
    config = pending.config
    if missing := _missing_hosts(config):
        say(f"{config.name} is installed. Next, run `pgregent install` on {', '.join(missing)}.")
        return
    say(f"All hosts are installed. Checking them, and the server on {pending.host}.")
    asyncio.run(_request(config, pending.host))
    _wait_until_it_serves(config, pending.host)
    agent_start.wait_started(pending.member)
    say("\n".join(_last_lines(config, pending.host)))


async def _request(config: AgentConfig, host: str) -> None:
    request = Request(id=exchange.new_id())
    began = answered = reported = time.monotonic()
    async with opened_dcs(config) as dcs:
        keys = Exchange(dcs, config)
        while (now := time.monotonic()) < began + time_limit(_RESULT_S):
            try:
                await keys.read()
                if keys.has_cluster:
                    await keys.clear()  # This request may have come after the agent's clean-up.
                    return
                if result := keys.get(exchange.result_of(request.id), Answer):
                    advice = "then repeat `pgregent install` on any host, or with a new option on"
                    raise Refused(f"{result.problems[0]}\nCorrect that, {advice} {host}")
                await keys.put(exchange.REQUEST, request)
                answered = now
            except Unavailable:
                if now > answered + time_limit(_DCS_S):
                    raise
            if now > reported + _REPORT_EVERY_S:
                say(f"still waiting for the agent on {host}")
                reported = now
            await asyncio.sleep(exchange.POLL_S)
    raise Unavailable(
        f"agent {host}", "no answer: see `journalctl -u pgregent` there, then repeat this command"
    )


def _wait_until_it_serves(config: AgentConfig, host: str) -> None:
    say(f"All checks have passed. The agent on {host} restarts PostgreSQL.")
    address = config.pgregent.peers[host].host
    agent = other_hosts.Server(service=other_hosts.AGENT, address=address, port=REST_PORT)
    reported = time.monotonic()
    for _ in attempts(time_limit(_RESULT_S), every=exchange.POLL_S):
        if other_hosts.is_primary(agent, ETC):
            return
        if time.monotonic() > reported + _REPORT_EVERY_S:
            say(f"waiting for PostgreSQL's restart; see `journalctl -u pgregent` on {host}")
            reported = time.monotonic()
    why = "its PostgreSQL does not serve yet: see `journalctl -u pgregent` there"
    raise Unavailable(f"agent {host}", f"{why}. {standalone.way_back(ETC / 'agent.yml')}")


def _last_lines(config: AgentConfig, host: str) -> Iterator[str]:
    yield f"{host} is the primary. The others copy its data now; see `pgregent list`."
    yield listed(
        f"Applications that connect to {host} do not follow a failover. On each one's host:",
        (
            "install pgregent's package, and copy pgregent-hosts/ca.crt there",
            gate_command(config.scope, (at.host for at in config.pgregent.peers.values())),
            "connect to localhost, with the same role and password",
        ),
    )
