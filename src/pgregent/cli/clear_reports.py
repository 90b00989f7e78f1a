"""`pgregent clear-reports`: end the reports of lost data."""

from dataclasses import replace
from datetime import UTC, datetime

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import target_options
from pgregent.core.errors import Refused
from pgregent.member.loss_reports.messages import ShareIncidents
from pgregent.member.server.saved.incidents import Incident
from pgregent.operations.client.output import warn
from pgregent.operations.client.target import Target, poll_agents_or_fail


@click.command(
    "clear-reports",
    cls=Command,
    examples={
        "List all reports, and ask before clearing them.": "pgregent clear-reports",
        "Clear those of gaps in the archive, after a new backup.": (
            "pgregent clear-reports archive_gap"
        ),
    },
)
@target_options
@click.argument(
    "kinds", nargs=-1, metavar="[KIND]...", help="Only reports of these kinds [default: all]."
)
@force_option
def command(target: Target, kinds: tuple[str, ...], force: bool) -> None:
    """Clear the reports of lost data, once you have repaired the damage.

    Findings about past damage, such as `slot_lost`, `subscription_gap` and `archive_gap`, stay
    until this command clears them. It lists them first. Members that are down learn of it when they
    return. A finding whose cause the agents still see remains.
    """
    statuses = poll_agents_or_fail(target)
    names = [name for name, status in statuses.by_node.items() if status is not None]
    known = _share(target, names, ())
    reports = {
        one.key: one for one in known if not one.is_cleared and (not kinds or one.kind in kinds)
    }
    if not reports:
        which = f" of kind {' or '.join(kinds)}" if kinds else ""
        raise Refused(f"{target.scope} has no report{which} that could be cleared", "no_change")
    for _, one in sorted(reports.items()):
        at = datetime.fromtimestamp(one.at, UTC)
        click.echo(f"{at:%Y-%m-%d %H:%M:%S} UTC {one.member}: {one.text} [{one.kind}]")
    confirm("Have you repaired this damage, or do you accept it?", force)
    _share(target, names, tuple(replace(one, is_cleared=True) for one in reports.values()))
    click.echo("These reports are cleared.")


def _share(target: Target, names: list[str], incidents: tuple[Incident, ...]) -> list[Incident]:
    """Send the incidents to these members, and return all that they know. One member suffices,
    because it tells the others. Raises Refused, Unavailable."""
    results = target.ask_all(names, ShareIncidents(incidents=incidents))
    errors = list(results.failures.values())
    if not results.answers:
        raise errors[0]
    for error in errors:
        warn(f"warning: {error}")
    return [one for answer in results.answers.values() for one in answer.incidents]
