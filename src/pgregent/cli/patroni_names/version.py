"""`patronictl version`, and the line of `patroni --version`."""

from typing import cast

import click

from pgregent import __version__
from pgregent.cli.help_text import Command
from pgregent.common.messages.patroni import MemberDocument
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.api.patroni_documents import COMPATIBLE_VERSION
from pgregent.operations.client.target import Source, target_from


def print_version(label: str) -> None:
    """Print the version that scripts compare, and tell people on standard error what this is."""
    click.echo(f"{label} {COMPATIBLE_VERSION}")
    click.echo(f"provided by pgregent {__version__}", err=True)


@click.command(
    "version",
    cls=Command,
    examples={"Show the versions of all members.": "patronictl version main"},
)
@click.argument("cluster", required=False, help="Also show the versions of this cluster's members.")
@click.argument(
    "members",
    nargs=-1,
    metavar="[MEMBER]...",
    help="Show only these members [default: all members].",
)
@click.pass_obj
def command(source: Source, cluster: str | None, members: tuple[str, ...]) -> None:
    """Show the Patroni version that pgregent emulates, and with CLUSTER the members' versions."""
    print_version("patronictl version")
    if not cluster:
        return
    click.echo()
    target = target_from(source, cluster)
    for name in sorted(n for n in target.agents if not members or n in members):
        try:
            reply = target.call(name, "GET", "/patroni", limit=5.0)
            member = cast(MemberDocument, reply.document)
        except (Refused, Unavailable) as error:
            click.echo(f"{name}: failed to get version: {error}")
            continue
        number = member.get("server_version")
        server = f" PostgreSQL {number // 10000}.{number % 100}" if number else ""
        click.echo(f"{name}: Patroni {member.get('patroni', {}).get('version')}{server}")
