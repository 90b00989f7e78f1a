"""`pgregent dsn`: print a connection string."""

import click

from pgregent.api.client import Statuses
from pgregent.cli.target import cluster_argument, role_option, target_options
from pgregent.client.members import has_role
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.core.errors import Refused


@click.command("dsn")
@target_options
@cluster_argument
@role_option("Connect to the first member with this role.")
@click.option("-m", "--member", metavar="NAME", help="Connect to this member.")
@click.option("--read-only", "--ro", is_flag=True, help="Connect to a standby if there is one.")
@click.option("--show-password", is_flag=True, help="Include the password instead of a passfile.")
def command(
    target: Target, role: str | None, member: str | None, *, read_only: bool, show_password: bool
) -> None:
    """Print a connection string.

    With -d, the string connects as the application's user through the entry point, or through the
    pooler of `up --pooler`. It refers to a password file; use --show-password for programs that
    cannot read one. With -c, it lists all members, and libpq picks the primary or a standby; add
    the user and database yourself. With -r or -m, it has only the host and port of one member's
    PostgreSQL.
    """
    if role or member:
        if (role and member) or read_only or show_password:
            raise Refused(
                "use only one of --role and --member, without --read-only or --show-password"
            )
        click.echo(_member_dsn(poll_agents_or_fail(target), role or "any", member))
    elif target.directory is not None:
        click.echo(target.directory.dsn(read_only=read_only, show_password=show_password))
    elif show_password:
        raise Refused("--show-password requires -d: an agent's file has no application password")
    else:
        click.echo(_multi_host_dsn(poll_agents_or_fail(target), read_only))


def _member_dsn(statuses: Statuses, role: str, wanted: str | None) -> str:
    members = [m for m in (statuses.best or {}).get("members") or () if m.get("host")]
    for member in members:
        name = member["name"]
        in_role = has_role(name, statuses.primary, role, statuses.standby_leader)
        if wanted in (None, name) and in_role:
            return f"host={member['host']} port={member['port']}"
    known = ", ".join(m["name"] for m in members) or "none"
    asked = f"--member {wanted}" if wanted else f"--role {role}"
    raise Refused(
        f"{asked}: no such member; known: {known}, primary: {statuses.primary}", "unknown_member"
    )


def _multi_host_dsn(statuses: Statuses, read_only: bool) -> str:
    members = [m for m in (statuses.best or {}).get("members") or () if m.get("host")]
    hosts = ",".join(str(m["host"]) for m in members)
    ports = ",".join(str(m["port"]) for m in members)
    wanted = "prefer-standby" if read_only else "read-write"
    return f"host={hosts} port={ports} target_session_attrs={wanted}"
