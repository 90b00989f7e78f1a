"""`pgregent reload`: make agents reload their configuration files."""

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import role_option, target_options
from pgregent.common.messages.configuration import ReloadFile
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.dynamic_config import find_unapplied, format_unapplied
from pgregent.operations.client.members import select_members
from pgregent.operations.client.target import Target, poll_agents_or_fail

_TIMEOUT_S = 30.0
"""Seconds to wait for the agent, which validates the parameters with PostgreSQL."""


@click.command(
    "reload",
    cls=Command,
    examples={
        "Have all agents read their files again.": "pgregent reload",
        "Reload only the agent of db2, without a prompt.": "pgregent reload db2 --force",
    },
)
@target_options
@click.argument(
    "names",
    nargs=-1,
    metavar="[CLUSTER] [MEMBER]...",
    help="The cluster's name, which may be omitted, and the members whose agents reload "
    "[default: all members].",
)
@role_option("Only members with this role.", default="any")
@force_option
def command(target: Target, names: tuple[str, ...], role: str, force: bool) -> None:
    """Reload the agents' configuration files. PostgreSQL is not restarted.

    Without MEMBER, all agents reload. The command prints each agent's result, and what each changed
    setting still needs. It then warns of settings and passwords that are not in effect. Exit code 1
    if an agent does not answer, or rejects its file and keeps its previous settings.
    """
    statuses = poll_agents_or_fail(target)
    members = select_members(target, statuses, names, role)
    confirm(f"{target.scope}: reload {', '.join(members)}?", force)
    reloaded = {name: True for name in members if _reload(target, name)}
    found = find_unapplied(target, reloaded, dynamic=False)
    for one, where in found.items():
        # The answer to a signed request has named the pending restarts.
        if one.kind != "pending_restart" or not target.has_secret:
            click.echo(format_unapplied(one, where), err=True)
    if set(members) - reloaded.keys() or any(one.kind == "config_invalid" for one in found):
        raise SystemExit(1)


def _reload(target: Target, name: str) -> bool:
    try:
        warnings = target.ask(name, ReloadFile(), _TIMEOUT_S).remarks
    except Unavailable as unavailable:
        click.echo(f"{name}: failed: {unavailable}", err=True)
        return False
    except Refused as refused:
        click.echo(f"failed: {refused}", err=True)
        return False
    done = "configuration reloaded" if target.has_secret else "reload requested; see its log"
    click.echo("\n".join((f"{name}: {done}", *(f"  {r}" for r in warnings))))
    return True
