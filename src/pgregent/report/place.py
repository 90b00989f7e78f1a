"""Finds a report's cluster as other commands do, but goes on where they would give up."""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from pgregent.client.target import Target, file_from_environment, find_target
from pgregent.config.client import load_client
from pgregent.config.schema import AgentConfig
from pgregent.core.errors import Refused, Unavailable
from pgregent.report.member import Member, configured_member
from pgregent.up.cluster_dir import ClusterDir

_UNKNOWN_SCOPE = "unknown"


@dataclass(frozen=True, slots=True, kw_only=True)
class Place:
    """Where a report's parts come from."""

    target: Target
    dcs: AgentConfig | None
    """A configuration that names the DCS."""
    members: Mapping[str, Member] = field(default_factory=dict[str, Member])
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
    # A file with only the DCS is no member's, and is not invalid for that.
    is_member = bool(member.name and member.data_dir)
    missing: tuple[str, ...] = ()
    dcs = None
    target = Target(scope=_UNKNOWN_SCOPE, origin=path, agents={}, secret=str, has_secret=False)
    try:
        dcs = load_client(path, os.environ, None).config
        target = Target(scope=dcs.scope, origin=path, agents={}, secret=str, has_secret=False)
        target = find_target(None, str(path))
    except (Refused, Unavailable) as error:
        why = str(error) if dcs else "the configuration does not tell; use another member's file"
        missing = (*(() if dcs or is_member else member.missing), f"the agents' addresses: {why}")
    return Place(
        target=target,
        dcs=dcs,
        members={member.name: member} if is_member else {},
        secrets=member.secrets,
        missing=missing,
    )


def _place_of_directory(target: Target, cluster: ClusterDir) -> Place:
    members = {node.name: _node(cluster, node.name) for node in cluster.nodes}
    secrets = {secret for member in members.values() for secret in member.secrets}
    for name in ("superuser", "replication", "restapi", "app"):
        try:
            secrets.add(cluster.secret(name))
        except Refused:
            continue
    configs = (member.config for member in members.values() if member.config)
    return Place(
        target=target, dcs=next(configs, None), members=members, secrets=frozenset(secrets)
    )


def _node(cluster: ClusterDir, name: str) -> Member:
    """The directory of `up` tells the member's name and place, even if its file does not."""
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
