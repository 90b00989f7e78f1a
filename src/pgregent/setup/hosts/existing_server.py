"""Prepares the host of the server that becomes the cluster's first member.

Its data stays where it is: `data_dir` becomes a link to it, so that all hosts have the same paths.
What `init` cannot know, such as the server's addresses, is recorded here and added to each
agent.yml that is installed. `migration/conversion` converts the server.
"""

import asyncio
import json
import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from pgregent.common.utilities.atomic_files import file_errors, write_file
from pgregent.common.utilities.parameter_names import SOCKETS
from pgregent.common.utilities.root_safety import acting_as
from pgregent.common.utilities.tcp_ports import accepts
from pgregent.core.errors import Refused
from pgregent.member.agent.state_file import StateFile
from pgregent.member.config.load import check_config
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.types import HostPort
from pgregent.member.config.yaml_edit import overlay
from pgregent.postgres.conf import plain_files
from pgregent.postgres.formats.conf_format import BASE_CONF, ROLE_CONF
from pgregent.postgres.system.plain_server import RunningServer, running_servers
from pgregent.setup.hosts import other_hosts, ownership, systemd
from pgregent.setup.hosts.merge import read_text
from pgregent.setup.hosts.services import ETC, POSTGRESQL_PORT, SERVICES
from pgregent.setup.hosts.step import Step

RECORD = Path("/var/lib/pgregent/installed/existing-server.json")
UNITS = Path("/etc/systemd/system")
CLUSTER_DEFAULTS = Path("/etc/postgresql-common/createcluster.d/pgregent.conf")


@dataclass(frozen=True, slots=True, kw_only=True)
class Pending:
    """An installation whose cluster is still to be made of the server on `host`."""

    host: str
    agent: str
    """The text of this host's agent.yml."""
    folder: Path
    server: RunningServer | None = None
    """That server, if this is its host."""

    @property
    def as_installed(self) -> AgentConfig:
        """The member's configuration, with the server's own data directory."""
        return _parse(self._with_data_dir)

    @property
    def config(self) -> AgentConfig:
        """The same with the folder's certificates, which work before the installation."""
        return before_installation(self._with_data_dir, self.folder)

    @property
    def member(self) -> AgentConfig:
        """The configuration as the agent reads it."""
        return _parse(self.agent)

    @property
    def _with_data_dir(self) -> str:
        keys = {"postgresql": {"data_dir": str(self.server.data_dir)}} if self.server else {}
        return overlay(self.agent, keys)


def before_installation(agent: str, folder: Path) -> AgentConfig:
    """Parse the text of agent.yml, with the folder's files in place of the installed ones."""
    return _parse(agent.replace(f"{ETC}/", f"{folder.absolute()}/"))


def _parse(agent: str) -> AgentConfig:
    config, findings = check_config(agent)
    if config is None:
        raise Refused(findings[0].format("agent.yml"))
    return config


def awaited_host(config: AgentConfig) -> str:
    """Return the host whose server is still to be converted; empty if there is none. An agent
    listens only once its cluster exists."""
    existing = config.bootstrap.existing_server
    if existing is None or StateFile(config.state_dir).load(config.name).register is not None:
        return ""
    agents = [(at.host, at.port) for at in config.pgregent.peers.values()]
    listening = other_hosts.ask(agents, lambda at: accepts(at, other_hosts.TIMEOUT_S))
    return "" if any(listening.values()) else existing.host


def has_begun(config: AgentConfig) -> bool:
    """Return whether the conversion has set the server's files aside. Its agent finishes that."""
    base = config.postgresql.data_dir / BASE_CONF
    return StateFile(config.state_dir).exists() and base.exists()


def choose_server(servers: Sequence[RunningServer], host: str) -> RunningServer:
    """Return the only server, or else the one on PostgreSQL's port. Raises Refused."""
    usual = [server for server in servers if server.port == POSTGRESQL_PORT]
    if len(servers) == 1 or len(usual) == 1:
        return (usual or servers)[0]
    if not servers:
        raise Refused(
            f"the cluster is to be made of the server on {host}, but the user postgres runs none "
            "here: start it. For a new, empty cluster, remove existing_server from cluster.yml, "
            "and run `pgregent init` again",
            "no_server",
        )
    found = " and ".join(f"{server.data_dir} on port {server.port}" for server in servers)
    raise Refused(
        f"found the servers in {found}: stop all but the one that is to become the cluster",
        "several_servers",
    )


def find_server(host: str) -> RunningServer:
    return choose_server(running_servers(ownership.owner_of("postgres").uid), host)


def kept_keys(
    config: AgentConfig,
    settings: Mapping[str, str],
    server: RunningServer,
    accepted: Collection[str],
) -> dict[str, Any]:
    """Return the keys of agent.yml with which the member listens wherever the server does."""
    address = config.postgresql.address
    hosts = _split(settings.get("listen_addresses", "localhost"))
    is_covered = not {"*", "::" if ":" in address.host else "0.0.0.0"}.isdisjoint(hosts)
    listen = ",".join(hosts if is_covered else dict.fromkeys((address.host, *hosts)))
    given = config.postgresql.parameters.get(SOCKETS, "")
    directories = _split(f"{given},{settings.get(SOCKETS, server.socket_dir)}")
    # /var/run is a link to /run, and PostgreSQL does not start with one directory named twice.
    sockets = {os.path.realpath(one): one for one in reversed(directories)}
    existing = config.bootstrap.existing_server
    names = sorted({*accepted, *(existing.accept_changes if existing else ())})
    return {
        "bootstrap": {"existing_server": {"accept_changes": names}},
        "postgresql": {
            "listen": str(HostPort(listen, address.port)),
            "connect_address": str(address),
            "parameters": {SOCKETS: ", ".join(d for d in directories if d in sockets.values())},
        },
    }


def _split(text: str) -> list[str]:
    return [*dict.fromkeys(filter(None, (part.strip() for part in text.split(","))))]


def read_settings(server: RunningServer) -> Mapping[str, str]:
    """Raises Refused."""
    start = plain_files.parse_start(server.opts, str(server.data_dir))
    with asyncio.Runner() as runner, acting_as(ownership.owner_of("postgres")):
        return runner.run(plain_files.read_setup(plain_files.LocalFiles(), start)).settings


def recorded_keys() -> dict[str, Any]:
    """Return the `kept_keys` of an earlier installation on this host."""
    try:
        return json.loads(read_text(RECORD) or "{}")
    except ValueError:
        raise Refused(f"{RECORD} is damaged: restore it, or remove it", "damaged_file") from None


def with_keys(agent: str, keys: Mapping[str, Any]) -> str:
    """Add the keys to the text of agent.yml. The accepted changes go with `existing_server`."""
    waits = "\n  existing_server:" in agent
    return overlay(agent, {key: one for key, one in keys.items() if waits or key != "bootstrap"})


def steps(server: RunningServer, data_dir: Path, keys: Mapping[str, Any]) -> Iterator[Step]:
    """Yield the steps that lead the member to the server's data. None touches the server."""
    if keys != recorded_keys():
        yield Step("", partial(write_file, RECORD, json.dumps(keys)))
    if data_dir.resolve() != server.data_dir:
        if os.path.lexists(data_dir):
            raise Refused(
                f"{data_dir} exists, and is not the server's data directory {server.data_dir}: "
                "move it away",
                "foreign_directory",
            )
        yield Step(
            f"link {data_dir} to {server.data_dir}", partial(_link, data_dir, server.data_dir)
        )
    changed = {file: text for file, text in drop_ins(server).items() if read_text(file) is None}
    for file, text in changed.items():
        yield Step(f"create {file}", partial(_write_drop_in, file, text))
    if changed:
        yield Step("", systemd.reload_units)


def drop_ins(server: RunningServer) -> dict[Path, str]:
    """Return the files that let the agent wait for the server's disks, and that stop Debian and
    the server's own unit from starting it for as long as the agent's files are there."""
    data = server.data_dir
    parts = (data, data / "pg_wal", *sorted(data.glob("pg_tblspc/*")))
    places = dict.fromkeys(str(one.resolve()) for one in parts if one == data or one.is_symlink())
    if odd := [place for place in places if not place.isprintable()]:
        raise Refused(f"{odd[0]!r} cannot be named in a unit file: rename that directory")
    mounts = " ".join(json.dumps(place.replace("%", "%%"), ensure_ascii=False) for place in places)
    agent = UNITS / f"{SERVICES['agent'].unit}.service.d/existing-server.conf"
    files = {agent: f"[Unit]\nRequiresMountsFor={mounts}\n"}
    if server.unit:
        text = f"[Unit]\nConditionPathExists=!{str(data / ROLE_CONF).replace('%', '%%')}\n"
        if "@" in server.unit:
            # Debian's command fails once the cluster is no longer Debian's.
            stop = "-/usr/bin/pg_ctlcluster --skip-systemctl-redirect -m fast %i stop"
            text += f"\n[Service]\nExecStop=\nExecStop={stop}\n"
            # Otherwise a new installation of the package makes the data a cluster of Debian again.
            files[CLUSTER_DEFAULTS] = "create_main_cluster = false\n"
        files[UNITS / f"{server.unit}.service.d/pgregent.conf"] = text
    return files


def _write_drop_in(file: Path, text: str) -> None:
    with file_errors(f"could not create {file.parent}"):
        file.parent.mkdir(0o755, exist_ok=True)
    write_file(file, f"# Written by `pgregent install`.\n{text}", mode=0o644)


def _link(link: Path, target: Path) -> None:
    with acting_as(ownership.owner_of("postgres")), file_errors(f"could not create {link}"):
        link.symlink_to(target)
