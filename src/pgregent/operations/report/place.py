"""Finds a report's cluster as other commands do, but goes on where they would give up."""

import asyncio
import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.adapters.dcs.etcd import servers
from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.api_urls import api_address
from pgregent.common.utilities.threads import start_thread
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.api.tls import client_context
from pgregent.member.config.client import load_client
from pgregent.member.config.schema import AgentConfig
from pgregent.operations.client.cluster_dir import ClusterDir
from pgregent.operations.client.target import (
    Source,
    Target,
    file_from_environment,
    find_target,
    read_urls_from_dcs,
    target_from,
)
from pgregent.operations.report.member import Member, configured_member

DISK_S = 2.0
"""Seconds to wait for the file with the addresses of etcd that the member's agent has learned."""
_UNKNOWN_SCOPE = "unknown"


@dataclass(frozen=True, slots=True, kw_only=True)
class Place:
    """Where a report's parts come from."""

    target: Target
    dcs: AgentConfig | None = None
    """A configuration that names the DCS."""
    members: Mapping[str, Member] = frozendict()
    """The members whose configuration files are on this host. Their data may be elsewhere."""
    secrets: frozenset[str] = frozenset()
    missing: tuple[str, ...] = ()


def find_place(*, directory: str | None, config_file: str | None) -> Place:
    """Return the cluster that -d, -c or the environment selects. Raises Refused if there is no such
    directory or file."""
    file = None if directory else config_file or file_from_environment()
    if file:
        return _place_of_file(Path(file).absolute())
    target = find_target(directory, config_file)
    assert target.directory is not None
    return _place_of_directory(target, target.directory)


def _place_of_file(path: Path) -> Place:
    member = configured_member(path, os.environ)
    members = {member.name: member} if member.name and member.data_dir else {}
    # A member's errors are noted with its part. A file with only the DCS has none.
    errors = () if members else member.missing
    try:
        config = load_client(path, os.environ, None).config
    except Refused:
        nowhere = Target(scope=_UNKNOWN_SCOPE, origin=path, agents={}, key=bytes, has_secret=False)
        why = "the cluster's DCS and key: the configuration is invalid; use another member's file"
        return Place(
            target=nowhere, members=members, secrets=member.secrets, missing=(*errors, why)
        )
    missing = errors if member.name or member.data_dir else ()
    target = _target_without_dcs(path, config, is_member=member.config is not None)
    try:
        if config.etcd3 is not None and asyncio.run(_hangs(config.state_dir / servers.FILE)):
            why = f"the disk of {config.state_dir} does not answer"
            missing = (*missing, f"the learned addresses of etcd: {why}")
            config = _without_state_dir(config)
            urls = asyncio.run(read_urls_from_dcs(config))
            listed = {name: at for name, url in urls.items() if (at := api_address(url))}
            target = replace(target, agents=listed | {**target.agents})
        elif not is_dcs_file_missing(config):
            target = target_from(Source(path.absolute()), None, reads_dcs=True)
    except (Refused, Unavailable) as error:
        missing = (*missing, f"the DCS's list of members: {error}")
    return Place(
        target=target, dcs=config, members=members, secrets=member.secrets, missing=missing
    )


async def _hangs(file: Path) -> bool:
    def read() -> None:
        with suppress(OSError):
            file.read_bytes()

    _, pending = await asyncio.wait([start_thread(read, "report")], timeout=time_limit(DISK_S))
    return bool(pending)


def _without_state_dir(config: AgentConfig) -> AgentConfig:
    """Return a configuration with which a client of etcd reads nothing from the data's disk."""
    elsewhere = config.postgresql.model_copy(update={"data_dir": Path("/nonexistent/data")})
    return config.model_copy(update={"postgresql": elsewhere})


def is_dcs_file_missing(config: AgentConfig) -> bool:
    """True if the DCS is a file that does not exist. Opening that DCS would create it."""
    return config.local is not None and not config.local.path.exists()


def _target_without_dcs(path: Path, config: AgentConfig, *, is_member: bool) -> Target:
    addresses = dict(config.pgregent.peers)
    if is_member:
        addresses[config.name] = config.restapi.address
    tls = None
    with suppress(Refused):  # `target_from` fails for the same reason, which is then noted.
        tls = client_context(config.restapi, config.ctl)
    return Target(
        scope=config.scope,
        origin=path,
        agents={name: (address.host, address.port) for name, address in addresses.items()},
        key=lambda: derive_keys(config.secrets),
        tls=tls,
        has_secret=is_member or bool(config.secret),
    )


def _place_of_directory(target: Target, cluster: ClusterDir) -> Place:
    members = {node.name: _node(cluster, node.name) for node in cluster.nodes}
    secrets = {secret for member in members.values() for secret in member.secrets}
    for name in ("superuser", "replication", "restapi", "app"):
        with suppress(Refused):
            secrets.add(cluster.secret(name))
    configs = (member.config for member in members.values() if member.config)
    return Place(
        target=target, dcs=next(configs, None), members=members, secrets=frozenset(secrets)
    )


def _node(cluster: ClusterDir, name: str) -> Member:
    """Describe a node of `up`, whose directory tells its name and place even without its file."""
    config = None
    secrets = frozenset[str]()
    try:
        found = configured_member(cluster.agent_file(name), os.environ)
    except Refused as error:
        missing = (f"the configuration: {error}",)
    else:
        config = found.config
        secrets = found.secrets
        missing = found.missing
    return Member(
        name=name, data_dir=cluster.data_dir(name), config=config, secrets=secrets, missing=missing
    )
