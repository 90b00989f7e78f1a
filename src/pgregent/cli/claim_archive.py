"""`pgregent claim-archive`: declare the WAL archive this cluster's own."""

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import target_options
from pgregent.core.errors import Unavailable
from pgregent.operations.backups.ownership.messages import ClaimArchive
from pgregent.operations.client.members import require_status
from pgregent.operations.client.target import Target, poll_agents_or_fail

_CLAIM_S = 120.0


@click.command(
    "claim-archive",
    cls=Command,
    examples={
        "Archive here again, after the original cluster is permanently gone.": (
            "pgregent claim-archive"
        )
    },
)
@target_options
@force_option
def command(target: Target, force: bool) -> None:
    """Declare the WAL archive this cluster's own.

    A cluster that is a copy, or cannot tell whether it is one, leaves the archive alone and
    reports `foreign_archive`. After this command it archives and backs up there, and its backups
    make the older ones expire. If the original still runs, give the copy its own archive instead.
    """
    statuses = poll_agents_or_fail(target)
    if (primary := statuses.primary) is None:
        raise Unavailable("backup", "the cluster has no primary: see `pgregent why`")
    status = require_status(primary, statuses.by_node.get(primary))
    question = f"Is {target.scope} the only cluster that still uses this archive and its backups?"
    confirm(question, force)
    target.ask(primary, ClaimArchive(started_at=status.started_at), _CLAIM_S)
    click.echo(f"The archive now belongs to {target.scope}. Take a backup now.")
