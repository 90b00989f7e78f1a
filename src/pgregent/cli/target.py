"""Finds the cluster that a command acts on, from a directory of `up` or an agent's file."""

import asyncio
import functools
import os
import ssl
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from pgregent.api.client import Statuses, fetch_statuses
from pgregent.cli.options import dir_option
from pgregent.core.errors import Refused, Unavailable
from pgregent.up.cluster_dir import ClusterDir, open_cluster, resolve_dir

if TYPE_CHECKING:
    from pgregent.config.schema import AgentConfig

CONFIG_VARIABLE = "PGREGENT_CONFIG_FILE"
Agents = Mapping[str, tuple[str, int]]
"""Each member's REST address by its name."""


def target_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options -d and -c, and pass the Target that they select to the command."""

    @functools.wraps(command)
    def with_target(directory: str | None, config_file: str | None, **others: Any) -> Any:
        return command(find_target(directory, config_file), **others)

    config = click.option(
        "-c",
        "--config",
        "config_file",
        metavar="FILE.yml",
        help="Configuration file of any agent of the cluster; works from any machine that reaches "
        f"the cluster [default: ${CONFIG_VARIABLE}].",
    )
    return dir_option(config(with_target))


def cluster_argument(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add patronictl's optional argument CLUSTER. Use it below `target_options`."""

    @functools.wraps(command)
    def checked(target: Target, cluster: str | None, **others: Any) -> Any:
        if cluster not in (None, target.scope):
            raise Refused(
                f"wrong cluster name {cluster!r}: {target.origin} belongs to {target.scope!r}"
            )
        return command(target, **others)

    return click.argument("cluster", required=False)(checked)


@dataclass(frozen=True, slots=True)
class Target:
    """How commands reach a cluster. `directory` is None if `up` did not create the cluster."""

    scope: str
    origin: Path
    """The directory or file that names the cluster."""
    agents: Agents
    secret: Callable[[], str]
    """Returns the secret from which the cluster's key is derived."""
    directory: ClusterDir | None = None
    tls: ssl.SSLContext | None = None
    """The context for connections to the agents; None if they do not use TLS."""

    @property
    def no_answer_message(self) -> str:
        return f"no agent answers; {self.hint}"

    @property
    def hint(self) -> str:
        """A question for the user when no agent answers."""
        return "is `pgregent up` running?" if self.directory else "are the agents running?"

    def key(self) -> bytes:
        """Return the key that signs requests."""
        from pgregent.adapters.peers.auth import derive_key

        return derive_key(self.secret(), self.scope)


def find_target(directory: str | None, config_file: str | None) -> Target:
    """Return the cluster that -d, -c or the environment selects. Raises Refused."""
    if directory and config_file:
        raise Refused(f"-d {directory} and -c {config_file} both select a cluster; use only one")
    chosen = config_file or (None if directory else os.environ.get(CONFIG_VARIABLE))
    if chosen:
        return _target_from_file(Path(chosen).absolute())
    cluster = open_cluster(resolve_dir(None, directory))
    return Target(cluster.scope, cluster.path, cluster.agents, cluster.cluster_secret, cluster)


def _target_from_file(path: Path) -> Target:
    from pgregent.api.tls import client_context
    from pgregent.config.load import load

    config = load(path, os.environ).config
    own = config.restapi.address
    agents: dict[str, tuple[str, int]] = {
        name: (address.host, address.port) for name, address in config.pgregent.peers.items()
    }
    agents.update(asyncio.run(_read_agents_from_dcs(config)))
    agents[config.name] = (own.host, own.port)
    tls = client_context(config.restapi, config.ctl)
    # An unreachable or wiped DCS lists no members, but the agents that answer know the others.
    agents = {**asyncio.run(_discover_agents(agents, tls)), **agents}
    return Target(config.scope, path, agents, lambda: config.secret, tls=tls)


async def _read_agents_from_dcs(config: "AgentConfig") -> Agents:
    """Return the agents that have a key in the DCS, or none if the DCS does not answer."""
    from pgregent.agent.open_dcs import keys, open_dcs
    from pgregent.core.codec import api_address, decode
    from pgregent.core.types import Record

    dcs = await open_dcs(config, f"cli-{os.getpid()}")
    try:
        values = await dcs.read(keys(config).prefix)
    except Unavailable:
        return {}
    finally:
        await dcs.close()
    found: dict[str, tuple[str, int]] = {}
    for key, value in values.items():
        if key != keys(config).register:
            record = decode(Record, value.value, f"the DCS key {key}")
            address = api_address(record.api_url)
            if address is not None:
                found[record.incarnation.name] = address
    return found


async def _discover_agents(agents: Agents, tls: ssl.SSLContext | None) -> Agents:
    """Return the agents that these agents know of. Takes at most a second."""
    from pgregent.core.codec import api_address

    answers = (await fetch_statuses(agents, tls)).by_node.values()
    members = (m for answer in answers if answer for m in answer.get("members") or ())
    found = {m["name"]: api_address(str(m.get("api_url"))) for m in members}
    return {name: address for name, address in found.items() if address is not None}


def poll_agents(target: Target) -> Statuses:
    """Fetch the status of all agents in parallel. Takes at most a second."""
    return asyncio.run(fetch_statuses(target.agents, target.tls))


def poll_agents_or_fail(target: Target) -> Statuses:
    """Like `poll_agents`, but raises Unavailable if no agent answers."""
    statuses = poll_agents(target)
    if statuses.best is None:
        names = ", ".join(f"{n} at {host}:{port}" for n, (host, port) in target.agents.items())
        raise Unavailable("agents", f"no answer within 1 s from {names}; {target.hint}")
    return statuses
