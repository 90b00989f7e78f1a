"""`pgregent restore`: replace the cluster's data by a backup, or undo that."""

from typing import Any

import click

from pgregent.adapters.postgres.archive.flush import IS_OFF
from pgregent.adapters.postgres.restore.request import RestoreRequest
from pgregent.cli import restore_report
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import target_options
from pgregent.client.restore import Restore, choose_member
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.core.errors import Refused, Unavailable


@click.command("restore")
@target_options
@click.option(
    "--time",
    metavar="TIME",
    default="",
    help="Recover the commits up to this time, as in '2026-12-18 16:52:00+00'.",
)
@click.option("--lsn", metavar="LSN", default="", help="Recover up to this LSN.")
@click.option("--name", metavar="POINT", default="", help="Recover up to this restore point.")
@click.option("--stanza", metavar="NAME", default="", help="Restore this stanza of pgBackRest.")
@click.option(
    "--backup",
    "backups",
    metavar="DIR",
    multiple=True,
    help="A directory of pg_basebackup on the member, or one that contains several. Repeatable.",
)
@click.option(
    "--archive", metavar="DIR", default="", help="The directory of `wal-archive` on the member."
)
@click.option(
    "--method",
    metavar="NAME",
    default="",
    help="Restore with this bootstrap method of the member's file.",
)
@click.option(
    "--timeline",
    metavar="N",
    type=int,
    default=0,
    help="Recover along this timeline [default: the one that was in use at the target].",
)
@click.option(
    "--member",
    metavar="NAME",
    help="The member that restores, and becomes the primary [default: the primary].",
)
@click.option(
    "--stopped",
    metavar="NAME",
    multiple=True,
    help="Confirm that PostgreSQL is stopped on this unreachable member. Repeatable.",
)
@click.option("--check", is_flag=True, help="Only say which backup would be used.")
@click.option("--undo", is_flag=True, help="Go back to the data that the last restore set aside.")
@force_option
def command(
    target: Target,
    *,
    member: str | None,
    stopped: tuple[str, ...],
    check: bool,
    undo: bool,
    force: bool,
    **given: Any,
) -> None:
    """Bring the whole cluster back to an earlier state, from a backup.

    Without --time, --lsn or --name, it recovers to the end of the archive. Without a source, it
    uses the archive that the member is configured with.

    One member recovers the backup beside its data directory, while the cluster keeps serving. Then
    all members stop and rename their data, that member becomes the primary, and the others clone
    it. Nothing is deleted.
    """
    request = RestoreRequest(**given)
    if undo and request != RestoreRequest():
        raise Refused("--undo takes neither a target nor a source")
    statuses = poll_agents_or_fail(target)
    restore = Restore(target, statuses, request, stopped, undo)
    name = choose_member(statuses, member, stopped, undo)
    restore.require_no_other()
    if not undo:
        restore.archive_old_wal()
    restore_report.print_plan(name, request, restore.run(name, "plan"), statuses)
    if check:
        return
    confirm(f"{target.scope}: replace the data of all members?", force)
    prepared = restore.prepare(name)
    restore.archive_old_wal(checkpoint=True)
    restore.cut_over(name, prepared["timeline"])
    restore_report.print_result(
        name, prepared, restore.old_data(), undo, prepared["system_id"] != restore.old_system_id
    )
    failure = restore.archive(name)
    restore_report.print_archiving(failure)
    restore.wait_for_standbys()
    if failure and failure != IS_OFF:
        raise Unavailable(
            f"member {name}", f"the data is restored, but WAL is not archived: {failure}"
        )
