"""`pgregent dsn`: print a connection string."""

import sys
from dataclasses import replace
from pathlib import Path

import click

from pgregent.cli.help_text import Command
from pgregent.cli.target import cluster_argument, role_option, target_options
from pgregent.common.client.statuses import Statuses
from pgregent.core.errors import Refused
from pgregent.member.config.connection_strings import (
    DRIVERS,
    TAKE_PASSFILE,
    Destination,
    connection_string,
)
from pgregent.operations.client.members import has_role
from pgregent.operations.client.target import Target, poll_agents_or_fail
lazy from pgregent.setup.hosts.services import CA, MANIFEST, READ_ONLY_PORT, READ_WRITE_PORT


@click.command(
    "dsn",
    cls=Command,
    examples={
        "Print the string for an application that has a gate on its host.": "pgregent dsn --gate",
        "Print a string for reading from the standbys.": "pgregent dsn --read-only",
    },
)
@target_options
@cluster_argument
@role_option("Connect to the first member with this role.")
@click.option("-m", "--member", metavar="NAME", help="Connect to this member.")
@click.option("--read-only", "--ro", is_flag=True, help="Connect to a standby if there is one.")
@click.option("--gate", is_flag=True, help="Connect through a gate on the application's host.")
@click.option("--show-password", is_flag=True, help="Include the password instead of a passfile.")
@click.option(
    "--format",
    "driver",
    type=click.Choice(DRIVERS),
    help="Write the string in this driver's syntax [default: libpq's].",
)
def command(
    target: Target,
    role: str | None,
    member: str | None,
    driver: str | None,
    *,
    read_only: bool,
    show_password: bool,
    gate: bool,
) -> None:
    """Print a connection string.

    An application should use a gate on its own host, and the string of --gate.

    With -d, the string connects as the application's user through the entry point, or through the
    pooler of `up --pooler`. It refers to a password file; use --show-password for programs that
    cannot read one. With -c, it lists all members, and libpq picks the primary or a standby; add
    the user and database yourself. With -r or -m, it has only the host and port of one member's
    PostgreSQL.

    With --format, a list of members also gets timeouts for a lost host. On a host of `install`, it
    then leads to every member's HAProxy, with TLS; put in your own database and role.
    asyncpg and node-postgres get one URL for each host.

    \b
    For the pool settings that these strings need, see docs/applications.md
    """
    form = driver or "libpq"
    if gate and target.directory is None:
        if role or member or show_password:
            raise Refused("--gate takes none of --role, --member and --show-password")
        click.echo(connection_string(form, _gate(target, read_only)))
    elif role or member:
        if (role and member) or read_only or show_password:
            raise Refused(
                "use only one of --role and --member, without --read-only or --show-password"
            )
        to = _one_member(poll_agents_or_fail(target), role or "any", member)
        click.echo(connection_string(form, to))
    elif target.directory is not None:
        click.echo(target.directory.dsn(read_only, show_password, form))
        if not show_password and form not in TAKE_PASSFILE:
            passfile = target.directory.secret_file("app.pgpass")
            click.echo(f"set PGPASSFILE to {passfile}, or use --show-password", err=True)
    elif show_password:
        raise Refused("--show-password requires -d: an agent's file has no application password")
    else:
        proxies = _installed_proxies(target, read_only) if driver else None
        to = proxies or _all_members(poll_agents_or_fail(target), read_only)
        click.echo(connection_string(form, to, timeouts=driver is not None))
        if sys.stdout.isatty():
            click.echo("An application resumes sooner through a gate: see --gate.", err=True)


def _gate(target: Target, read_only: bool) -> Destination:
    """Return the default address of `pgregent gate`."""
    to = Destination(addresses=(("localhost", 5433 if read_only else 5432),))
    return replace(to, sslmode="verify-full", sslrootcert="ca.crt") if target.tls else to


def _one_member(statuses: Statuses, role: str, wanted: str | None) -> Destination:
    members = [m for m in statuses.members if m.host]
    for member in members:
        name = member.name
        in_role = has_role(name, statuses.primary, role, statuses.standby_leader)
        if wanted in (None, name) and in_role:
            return Destination(addresses=((member.host, member.port),))
    known = ", ".join(m.name for m in members) or "none"
    asked = f"--member {wanted}" if wanted else f"--role {role}"
    raise Refused(
        f"{asked}: no such member; known: {known}, primary: {statuses.primary}", "unknown_member"
    )


def _all_members(statuses: Statuses, read_only: bool) -> Destination:
    members = [m for m in statuses.members if m.host]
    return Destination(
        addresses=tuple((member.host, member.port) for member in members),
        target_session_attrs="prefer-standby" if read_only else "read-write",
    )


def _installed_proxies(target: Target, read_only: bool) -> Destination | None:
    """Return every member's HAProxy, also of members that are down, if `init` made the file."""
    if not (isinstance(target.origin, Path) and (target.origin.parent / MANIFEST).exists()):
        return None
    port = READ_ONLY_PORT if read_only else READ_WRITE_PORT
    addresses = tuple((host, port) for _, (host, _) in sorted(target.agents.items()))
    return Destination(
        addresses=addresses,
        dbname="postgres",
        user="app",
        sslmode="verify-full",
        sslrootcert=CA,
    )
