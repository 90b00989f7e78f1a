"""`pgregent flush`: cancel scheduled restarts, or the scheduled switchover."""

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import role_option, target_options
from pgregent.common.client.statuses import Statuses
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.members import select_members
from pgregent.operations.client.target import Target, poll_agents_or_fail


@click.command(
    "flush",
    cls=Command,
    examples={
        "Cancel the scheduled switchover.": "pgregent flush switchover",
        "Cancel the scheduled restart of db3.": "pgregent flush db3 restart",
    },
)
@target_options
@click.argument(
    "names",
    nargs=-1,
    metavar="[CLUSTER] [MEMBER]...",
    help="The cluster's name, which may be omitted, and the members whose restarts are "
    "cancelled [default: all members].",
)
@click.argument(
    "action",
    type=click.Choice(("restart", "switchover")),
    help="Which kind of scheduled operation to cancel.",
)
@role_option("Only members with this role.", default="any")
@force_option
def command(target: Target, names: tuple[str, ...], action: str, role: str, force: bool) -> None:
    """Cancel scheduled restarts, or the scheduled switchover.

    Without MEMBER, the restarts of all members are cancelled. Exit code 1 if an agent does not
    answer or rejects the request. The request is not signed: it uses the file's
    `ctl.authentication` or `restapi.authentication`.
    """
    statuses = poll_agents_or_fail(target)
    members = select_members(target, statuses, names, role)
    if action == "switchover":
        _flush_switchover(target, statuses)
        return
    confirm(f"Are you sure you want to flush members {', '.join(members)}?", force)
    failed = [name for name in members if not _flush_restart(target, name)]
    if failed:
        raise SystemExit(1)


def _flush_switchover(target: Target, statuses: Statuses) -> None:
    said = _cancel(target, str(statuses.best_name), "/switchover")
    click.echo("No pending scheduled switchover" if said is None else f"Success: {said}")


def _cancel(target: Target, name: str, path: str) -> str | None:
    """Cancel what is scheduled, and return the agent's words; None if nothing was scheduled."""
    try:
        return target.call(name, "DELETE", path).text
    except Refused as refused:
        if refused.code != "not_scheduled":
            raise
    return None


def _flush_restart(target: Target, name: str) -> bool:
    try:
        if _cancel(target, name, "/restart") is None:
            click.echo(f"No scheduled restart for member {name}")
            return True
    except (Refused, Unavailable) as error:
        click.echo(f"Failed: flush scheduled restart for member {name}: {error}", err=True)
        return False
    click.echo(f"Success: flush scheduled restart for member {name}")
    return True
