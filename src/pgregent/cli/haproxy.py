"""`pgregent haproxy`: generate haproxy.cfg, and run the HAProxy watcher."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from pgregent.cli.member_files import (
    common_hold_timeout,
    files_argument,
    load_members,
    output_option,
    watcher_keys,
    write_output,
)
from pgregent.core.errors import Refused

if TYPE_CHECKING:
    from pgregent.adapters.entry.haproxy import Node, Tls
    from pgregent.config.schema import AgentConfig

SYSTEM_CA = "@system-ca"

_PORT = click.IntRange(1, 65535)
_SOCKET = "/run/haproxy/admin.sock"
_socket_option: Callable[[Any], Any] = click.option(
    "--socket",
    metavar="PATH",
    default=_SOCKET,
    show_default=True,
    help="HAProxy's runtime API: an absolute path, or host:port.",
)


@click.group("haproxy")
def command() -> None:
    """Use HAProxy as the entry point."""


@command.command("config")
@files_argument
@click.option(
    "--port",
    type=_PORT,
    metavar="P",
    default=5432,
    show_default=True,
    help="Port for connections to the primary.",
)
@click.option(
    "--ro-port",
    type=_PORT,
    metavar="P",
    default=5433,
    show_default=True,
    help="Port for read-only connections to the standbys.",
)
@click.option(
    "--stats-port",
    metavar="P",
    type=_PORT,
    multiple=True,
    default=(7000,),
    show_default=True,
    help="Port of the statistics page. Repeatable.",
)
@click.option(
    "--check-port",
    metavar="P",
    type=_PORT,
    default=7001,
    show_default=True,
    help="Port for HAProxy's internal health checks, on 127.0.0.1 only.",
)
@_socket_option
@click.option(
    "--hold",
    metavar="SECONDS",
    type=float,
    help="How long a new connection waits while no server is available [default: "
    "pgregent.hold_timeout].",
)
@output_option
def config_command(
    *,
    files: tuple[str, ...],
    port: int,
    ro_port: int,
    stats_port: tuple[int, ...],
    check_port: int,
    socket: str,
    hold: float | None,
    output: str | None,
) -> None:
    """Generate haproxy.cfg. FILE.yml... are the configuration files of all the cluster's agents."""
    from pgregent.adapters.entry.haproxy import Entry, render

    configs = load_members(files)
    if hold is None:
        hold = common_hold_timeout(files, configs, ", or --hold")
    entry = Entry(port, ro_port, stats_port, check_port, socket, hold, has_ipv6())
    write_output(render(_nodes(configs), entry, agents_tls(files, configs)), output)


@command.command("watch")
@files_argument
@_socket_option
def watch_command(files: tuple[str, ...], socket: str) -> None:
    """Run the HAProxy watcher, which points HAProxy at a new primary immediately.

    In a failover, the watcher closes the sessions to the old primary, and routes waiting clients to
    the new one as soon as it accepts writes. Without it, HAProxy's health checks do the same, with
    more write downtime. It runs in the foreground. FILE.yml... are as for `haproxy config`.
    """
    from pgregent.api.tls import client_context
    from pgregent.watchers.haproxy import run_watch

    configs = load_members(files)
    key = watcher_keys(files[0], configs[0])
    tls = client_context(configs[0].restapi, configs[0].ctl)
    raise SystemExit(run_watch(_nodes(configs), key, socket, tls))


def has_ipv6() -> bool:
    """True if this machine's kernel supports IPv6."""
    import socket

    try:
        socket.socket(socket.AF_INET6).close()
    except OSError:
        return False
    return True


def _nodes(configs: list[AgentConfig]) -> list[Node]:
    from pgregent.adapters.entry.haproxy import Node

    nodes: list[Node] = []
    for config in configs:
        server, api = config.postgresql.address, config.restapi.address
        nodes.append(Node(config.name, server.host, server.port, api.host, api.port))
    return nodes


def agents_tls(files: Sequence[str], configs: Sequence[AgentConfig]) -> Tls | None:
    """Return HAProxy's TLS settings for the agents' ports, taken from the first file, or None
    without restapi.certfile. Raises Refused."""
    from pgregent.adapters.entry.haproxy import Tls

    file, restapi, ctl = files[0], configs[0].restapi, configs[0].ctl
    if restapi.certfile is None:
        return None
    if ctl.insecure:
        ca_file = None
    elif ctl.cacert is not None:
        ca_file = _unquoted_path(ctl.cacert, f"{file}: ctl.cacert")
    elif restapi.cafile is not None:
        ca_file = _unquoted_path(restapi.cafile, f"{file}: restapi.cafile")
    else:
        ca_file = SYSTEM_CA
    certificate = _certificate(file, configs[0]) if _needs_client_certificate(configs) else None
    return Tls(ca_file, certificate)


def _needs_client_certificate(configs: Iterable[AgentConfig]) -> bool:
    return any(config.restapi.verify_client == "required" for config in configs)


def _certificate(file: str, config: AgentConfig) -> str:
    """Return the client certificate. HAProxy must be able to find and open its key unaided."""
    from pgregent.adapters.entry.haproxy import key_file_of

    section = "ctl" if config.ctl.certfile is not None else "restapi"
    own = config.ctl if config.ctl.certfile is not None else config.restapi
    assert own.certfile is not None
    expected = key_file_of(own.certfile)
    if own.keyfile not in (None, own.certfile, expected):
        raise Refused(
            f"{file}: {section}.keyfile: found {own.keyfile}, expected {expected}, where HAProxy "
            f"looks for the key of {own.certfile} (restapi.verify_client is `required`): move the "
            "key there or into the certificate file, or set ctl.certfile for HAProxy"
        )
    if own.keyfile_password is not None:
        raise Refused(
            f"{file}: {section}.keyfile_password: HAProxy would prompt for this password, because "
            "restapi.verify_client is `required`: set ctl.certfile to a certificate whose key has "
            "no password"
        )
    return _unquoted_path(own.certfile, f"{file}: {section}.certfile")


def _unquoted_path(path: Path, key: str) -> str:
    """Return the path for use in haproxy.cfg. Raises Refused if it would need quotes."""
    if re.search(r"[\s\"'\\#$]", str(path)):
        raise Refused(f"{key}: found {path}, expected a path without spaces and quotes for HAProxy")
    return str(path)
