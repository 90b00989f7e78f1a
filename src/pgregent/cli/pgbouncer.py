"""`pgregent pgbouncer`: generate pgbouncer.ini, and run the PgBouncer watcher."""

import re
from pathlib import Path
from typing import Any
lazy import socket

import click

from pgregent.cli.help_text import Group
from pgregent.cli.member_files import files_argument, output_option, port_option, write_output
from pgregent.core.errors import Refused
lazy from pgregent.entry.pgbouncer import Pooler, render
lazy from pgregent.entry.watchers.pgbouncer import run_watch
lazy from pgregent.member.api.tls import client_context
lazy from pgregent.member.config.downtime import common_hold_timeout
lazy from pgregent.setup.hosts.member_files import load_members, watcher_keys

_HOST = r"[\w.:-]+"
_ABSOLUTE = r"/.*(?<!\s)", "an absolute path"
_SETTINGS = {
    "listen": (rf"\*|{_HOST}(, ?{_HOST})*", "* or addresses separated by commas"),
    "entry_host": (_HOST, "a host name or an IP address"),
    "socket_dir": _ABSOLUTE,
    "auth_file": _ABSOLUTE,
    "auth_user": (r"[\w.@-]+", "letters, digits and . @ _ -"),
}
"""The pattern and the description of what each option allows."""
_port_option = port_option("--port", 6432, "PgBouncer's port.")
_socket_dir_option = click.option(
    "--socket-dir",
    metavar="DIR",
    default="/var/run/postgresql",
    show_default=True,
    help="Directory of PgBouncer's Unix-domain socket.",
)


@click.group("pgbouncer", cls=Group)
def command() -> None:
    """Use PgBouncer, so that planned changes fail no transaction."""


@command.command(
    "config",
    examples={
        "Write the file for three members.": (
            "pgregent pgbouncer config db1.yml db2.yml db3.yml -o pgbouncer.ini"
        )
    },
)
@files_argument
@_port_option
@click.option(
    "--listen",
    metavar="ADDRESSES",
    default="*",
    show_default=True,
    help="Addresses that PgBouncer listens on, separated by commas.",
)
@click.option(
    "--entry-host",
    metavar="HOST",
    default="127.0.0.1",
    show_default=True,
    help="Host of the entry point (HAProxy).",
)
@port_option("--entry-port", 5432, "The entry point's port for connections to the primary.")
@_socket_dir_option
@click.option(
    "--auth-file",
    metavar="PATH",
    default="/etc/pgbouncer/userlist.txt",
    show_default=True,
    help="PgBouncer's file of users and passwords.",
)
@click.option(
    "--auth-user",
    metavar="ROLE",
    help="Look up users that are not in that file in PostgreSQL, as this role.",
)
@output_option
def config_command(files: tuple[str, ...], output: str | None, **settings: Any) -> None:
    """Generate pgbouncer.ini.

    PgBouncer pools transactions, and connects to the entry point, which finds the primary.
    """
    for key, (pattern, expected) in _SETTINGS.items():
        if settings[key] is not None:
            _check(f"--{key.replace('_', '-')}", settings[key], pattern, expected)
    hold = common_hold_timeout(files, load_members(files))
    write_output(render(Pooler(**settings, hold_timeout=hold)), output)


@command.command(
    "watch",
    examples={
        "Run the watcher beside PgBouncer.": "pgregent pgbouncer watch db1.yml db2.yml db3.yml"
    },
)
@files_argument
@_port_option
@_socket_dir_option
@click.option(
    "--name", metavar="NAME", help="This pooler's name, unique in the cluster [default: HOST:PORT]."
)
def watch_command(files: tuple[str, ...], port: int, socket_dir: str, name: str | None) -> None:
    """Run the PgBouncer watcher, which pauses PgBouncer during planned changes.

    Before a switchover, a restart or a shutdown, the primary waits until every watcher has paused
    its PgBouncer. Clients then wait instead of failing. Run one watcher next to each PgBouncer, as
    PgBouncer's user. It runs in the foreground.
    """
    name = f"{socket.gethostname()}:{port}" if name is None else name
    _check("--name", name, r"[\w.:-]{1,100}", "at most 100 letters, digits and . : _ -")
    configs = load_members(files)
    first = configs[0]

    run_watch(
        name,
        {c.name: (c.restapi.address.host, c.restapi.address.port) for c in configs},
        watcher_keys(files[0], first),
        Path(socket_dir).absolute() / f".s.PGSQL.{port}",
        client_context(first.restapi, first.ctl),
    )


def _check(option: str, value: str, pattern: str, expected: str) -> None:
    if not (value.isprintable() and re.fullmatch(pattern, value)):
        raise Refused(f"{option}: found {value!r}, expected {expected}")
