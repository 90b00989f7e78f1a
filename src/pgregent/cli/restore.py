"""`pgregent restore`: replace the cluster's data by a backup, or undo that."""

from typing import Any

import click

from pgregent.cli import restore_report
from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import target_options
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.reasons import code_of
from pgregent.operations.backups.restore.client import Restore, choose_member, standbys_to_prefer
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.client.target import Target, poll_agents_or_fail
lazy from pgregent.cli import restore_copy


def _not_empty(context: click.Context, option: click.Parameter, value: str | None) -> str:
    """Refuse an empty value: a script's unset variable must not change a restore's meaning."""
    if value is not None and not value.strip():
        raise Refused(f"{option.opts[0]} is empty: give it a value, or leave the option out")
    return value or ""


@click.command(
    "restore",
    cls=Command,
    examples={
        "Say which backup a recovery to this time would use.": (
            "pgregent restore --time '2026-12-18 17:52 Europe/Berlin' --check"
        ),
        "Bring the whole cluster back to that time.": (
            "pgregent restore --time '2026-12-18 17:52 Europe/Berlin'"
        ),
        "Start a separate server with that state, to get one table back.": (
            "pgregent restore --time '2026-12-18 17:52 Europe/Berlin' \\\n"
            "    --copy /var/lib/postgresql/copy"
        ),
    },
)
@target_options
@click.option(
    "--time",
    metavar="TIME",
    callback=_not_empty,
    help="Recover the commits up to this time, which needs its zone, as in '2026-12-18 "
    "16:52:00+00' or '2026-12-18 17:52 Europe/Berlin'.",
)
@click.option(
    "--lsn",
    metavar="LSN",
    callback=_not_empty,
    help="Recover up to this position in the WAL, such as 0/5000148.",
)
@click.option(
    "--name",
    metavar="POINT",
    callback=_not_empty,
    help="Recover up to this restore point, which pg_create_restore_point() has made.",
)
@click.option(
    "--stanza",
    metavar="NAME",
    callback=_not_empty,
    help="Restore this stanza of pgBackRest, as for a copy of another cluster [default: the "
    "one that the member archives to].",
)
@click.option(
    "--backup",
    "backups",
    metavar="DIR",
    multiple=True,
    help="Restore from this directory of pg_basebackup on the member, or from one that "
    "contains several. Repeatable.",
)
@click.option(
    "--archive",
    metavar="DIR",
    callback=_not_empty,
    help="Read the WAL from this directory of `wal-archive` on the member.",
)
@click.option(
    "--method",
    metavar="NAME",
    callback=_not_empty,
    help="Restore with this bootstrap method of the member's file, for backup tools other "
    "than pgBackRest and pg_basebackup.",
)
@click.option(
    "--set",
    "label",
    metavar="LABEL",
    callback=_not_empty,
    help="Restore the backup with this label, as `backup list` shows it [default: the newest "
    "one before the target].",
)
@click.option(
    "--repo",
    "repository",
    metavar="N",
    type=int,
    default=0,
    help="Read only this repository of pgBackRest [default: all].",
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
    help="The member that restores, and becomes the primary [default: a standby, if one can].",
)
@click.option(
    "--stopped",
    metavar="NAME",
    multiple=True,
    help="Confirm that PostgreSQL is stopped on this unreachable member, and restore without "
    "it. If it still runs as a primary, its commits are lost. Repeatable.",
)
@click.option(
    "--copy",
    metavar="DIR",
    callback=_not_empty,
    help="Leave the cluster as it is, and start a separate server for reading in this directory.",
)
@click.option(
    "--original-is-gone",
    is_flag=True,
    help="Confirm that the backup's cluster will never run again, and take over its archive.",
)
@click.option(
    "--ignore-database",
    "ignored_databases",
    metavar="NAME",
    multiple=True,
    help="Go on although this database accepts no connection after the recovery, as when it "
    "was being dropped at the target. Use it only if you can do without that database. "
    "Repeatable.",
)
@click.option(
    "--check", is_flag=True, help="Only say which backup would be used, and change nothing."
)
@click.option("--undo", is_flag=True, help="Go back to the data that the last restore set aside.")
@force_option
def command(
    target: Target,
    *,
    member: str | None,
    stopped: tuple[str, ...],
    copy: str,
    original_is_gone: bool,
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

    The backups of another cluster are only read, unless you give --original-is-gone. To get a
    single table back, use --copy.
    """
    request = RestoreRequest(**given)
    if undo and request != RestoreRequest():
        raise Refused("--undo takes neither a target nor a source")
    if copy:
        if undo or stopped or original_is_gone:
            raise Refused(
                "--copy changes no cluster: omit --undo, --stopped and --original-is-gone"
            )
        restore_copy.run(target, request, copy, member=member, check=check)
        return
    statuses = poll_agents_or_fail(target)
    restore = Restore(target, statuses, request, stopped, undo, original_is_gone=original_is_gone)
    name = choose_member(statuses, member, stopped, undo)
    restore.require_no_other()
    if not undo:
        restore.archive_old_wal()
    # Whether a method's command works on a standby is not known before it has run.
    is_chosen = member or undo or request.method
    name, plan = restore.plan(name, [] if is_chosen else standbys_to_prefer(statuses))
    is_own = plan.system_id == restore.old_system_id and statuses.primary is not None
    if original_is_gone and is_own and request == RestoreRequest() and not (undo or stopped):
        raise Refused(
            "--original-is-gone: the newest backup is of this cluster itself, which still runs; "
            "name the lost cluster's backups, as with --stanza, or omit this option"
        )
    restore.check_members(name, plan)
    restore_report.print_plan(name, request, plan, statuses, original_is_gone)
    if check:
        return
    confirm(f"{target.scope}: replace the data of all members?", force)
    prepared = restore.prepare(name)
    restore.archive_old_wal(checkpoint=True)
    restore.cut_over(name, prepared.timeline)
    restore_report.print_result(
        name, prepared, restore.old_data(), undo, prepared.system_id != restore.old_system_id
    )
    failure = restore.archive(name)
    restore_report.print_archiving(failure)
    restore.wait_for_standbys()
    if failure and code_of(failure) != "archiving_off":
        raise Unavailable(
            f"member {name}", f"the data is restored, but WAL is not archived: {failure}"
        )
