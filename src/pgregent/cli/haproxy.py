"""`pgregent haproxy`: generate haproxy.cfg, and run the HAProxy watcher."""

from typing import Any
lazy import socket

import click

from pgregent.cli.help_text import Group
from pgregent.cli.member_files import files_argument, output_option, port_option, write_output
from pgregent.cli.values import HOLD_TIMEOUT
from pgregent.core.errors import Refused
lazy from pgregent.core.types.settings import site_key
lazy from pgregent.entry.haproxy import Entry, render
lazy from pgregent.entry.watchers.haproxy import run_watch
lazy from pgregent.member.api.tls import client_context
lazy from pgregent.member.config.downtime import common_hold_timeout
lazy from pgregent.setup.hosts.haproxy import agents_tls, nodes_of
lazy from pgregent.setup.hosts.member_files import load_members, watcher_keys

_socket_option = click.option(
    "--socket",
    metavar="PATH",
    default="/run/haproxy/admin.sock",
    show_default=True,
    help="HAProxy's runtime API: an absolute path, or host:port.",
)


@click.group("haproxy", cls=Group)
def command() -> None:
    """Use HAProxy as the entry point."""


@command.command(
    "config",
    examples={
        "Write the file for three members.": (
            "pgregent haproxy config db1.yml db2.yml db3.yml -o haproxy.cfg"
        )
    },
)
@files_argument
@port_option("--port", 5432, "Port for connections to the primary.")
@port_option("--ro-port", 5433, "Port for read-only connections to the standbys.")
@click.option(
    "--listen",
    metavar="ADDRESS",
    multiple=True,
    help="An IP address for these two ports; it may be a virtual one. Repeatable [default: all].",
)
@port_option("--stats-port", (7000,), "Port of the statistics page. Repeatable.")
@click.option(
    "--stats-listen",
    metavar="ADDRESS",
    default="127.0.0.1",
    show_default=True,
    help="The IP address of the statistics page, which has no login; * for all.",
)
@port_option("--check-port", 7001, "Port for HAProxy's internal health checks, on 127.0.0.1 only.")
@_socket_option
@click.option(
    "--hold",
    type=HOLD_TIMEOUT,
    help="How long a new connection waits while no server is available [default: "
    "pgregent.hold_timeout, or as long as a failover can take].",
)
@output_option
def config_command(
    files: tuple[str, ...],
    stats_port: tuple[int, ...],
    hold: float | None,
    output: str | None,
    **listening: Any,
) -> None:
    """Generate haproxy.cfg."""
    configs = load_members(files)
    if hold is None:
        hold = common_hold_timeout(files, configs, ", or --hold")
    entry = Entry(**listening, stats_ports=stats_port, hold=hold, ipv6=has_ipv6())
    write_output(render(nodes_of(configs), entry, agents_tls(files, configs)), output)


@command.command(
    "watch",
    examples={"Run the watcher beside HAProxy.": "pgregent haproxy watch db1.yml db2.yml db3.yml"},
)
@files_argument
@_socket_option
@click.option(
    "--master-socket",
    metavar="PATH",
    help="HAProxy's master CLI (haproxy -W -S PATH), which reaches the sessions from before a "
    "reload [default: master.sock in the directory of --socket, or else in /run/haproxy].",
)
@click.option(
    "--site",
    metavar="NAME",
    default="",
    help="Send read-only connections to the standbys in this site, while it has any.",
)
def watch_command(
    files: tuple[str, ...], socket: str, master_socket: str | None, site: str
) -> None:
    """Run the HAProxy watcher, which points HAProxy at a new primary immediately.

    In a failover, the watcher closes the sessions to the old primary, and routes waiting clients to
    the new one as soon as it accepts writes. Without it, HAProxy's health checks do the same, with
    more write downtime. It runs in the foreground.
    """
    configs = load_members(files)
    sites = sorted({config.site for config in configs if config.site})
    if site and site_key(site) not in map(site_key, sites):
        known = f"their sites are {', '.join(sites)}" if sites else "none of them has a site"
        raise Refused(f"--site {site}: no member's file has this site; {known}", "unknown_site")
    key = watcher_keys(files[0], configs[0])
    tls = client_context(configs[0].restapi, configs[0].ctl)
    run_watch(nodes_of(configs), key, socket, tls, site, master=master_socket)


def has_ipv6() -> bool:
    """True if this machine's kernel supports IPv6."""
    try:
        socket.socket(socket.AF_INET6).close()
    except OSError:
        return False
    return True
