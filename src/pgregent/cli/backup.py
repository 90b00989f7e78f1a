"""`pgregent backup`: list, take and test pgBackRest's backups."""

from datetime import UTC, datetime

import click

from pgregent.cli.help_text import Group
from pgregent.cli.options import format_option, print_json, print_table
from pgregent.cli.target import target_options
from pgregent.common.messages.json_format import write_answer
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.backups.messages import (
    TAKE_BACKUP,
    BackupJob,
    CancelBackupJob,
    FetchTicket,
    ListBackups,
    VerifyBackup,
)
from pgregent.operations.client.members import require_member
from pgregent.operations.client.output import Steps, say, warn
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.jobs.follower import Follower
from pgregent.operations.jobs.messages import JobState
from pgregent.postgres.pgbackrest.decisions import usable
from pgregent.postgres.pgbackrest.decisions.stanzas import StoredBackup

_COLUMNS = ("Backup", "Type", "Finished", "TL", "Database size", "Note")


@click.group("backup", cls=Group)
def command() -> None:
    """List, take and test backups. The cluster must archive its WAL with pgBackRest."""


@command.command(
    "list", examples={"Show the points in time that can be restored.": "pgregent backup list"}
)
@target_options
@format_option("pretty", "json")
def list_backups(target: Target, form: str) -> None:
    """Show the backups, the spans of time that can be restored, and the last test."""
    member = poll_agents_or_fail(target).best_name or ""
    found = _run_job(target, member, ListBackups, quiet=form == "json")
    if form == "json":
        print_json(write_answer(found))
        return
    rows = [_row(backup) for backup in found.backups]
    has_several = any(backup.repository != 1 for backup in found.backups)
    print_table(f"Stanza: {found.stanza}", (*_COLUMNS, "Repo") if has_several else _COLUMNS, rows)
    for error in found.unreadable:
        warn(f"Could not read {error}")
    for span in found.restorable:
        end = span.last_commit or f"LSN {span.end_lsn}"
        say(f"Timeline {span.timeline} can be restored from {span.start} to {end}.")
        if span.gap:
            say(f"After that, the archive has a gap: it lacks {span.gap}.")
    systems = {backup.system_id for backup in found.backups}
    if systems and found.system_id and found.system_id not in systems:
        say(
            "These backups are of another cluster or major version. After a major upgrade, take a "
            "new one with `pgregent backup run`. Only if their cluster is permanently lost, and "
            "this one is to replace it, run `pgregent restore --original-is-gone`."
        )
    elif not found.restorable:
        say("Nothing can be restored: take a backup with `pgregent backup run`.")
    elif all(backup.unusable for backup in found.backups):
        say("No backup is usable for a restore up to now: take one with `pgregent backup run`.")
    if last := found.tests.last:
        outcome = f"failed: {last.failure}" if last.failure else "succeeded."
        say(f"The last test, at {_time(last.finished_at)} on {last.member}, {outcome}")
    elif rows:
        say("No backup has been tested: run `pgregent backup test`.")


@command.command("run", examples={"Take a full backup now.": "pgregent backup run --type full"})
@target_options
@click.option(
    "--type",
    "kind",
    type=click.Choice(tuple(TAKE_BACKUP)),
    default="diff",
    show_default=True,
    help="The type of backup: `full` copies everything, `diff` the changes since the last "
    "full backup, and `incr` those since the last backup. The first backup is always "
    "full. A full backup can make the oldest one expire.",
)
def run(target: Target, kind: str) -> None:
    """Back up the primary into each repository now, and create the stanza if there is none."""
    take_backup(target, kind)


def take_backup(target: Target, kind: str) -> None:
    if (primary := poll_agents_or_fail(target).primary) is None:
        raise Unavailable("backup", "the cluster has no primary: see `pgregent why`")
    backup = _run_job(target, primary, TAKE_BACKUP[kind])
    if backup.has_checksum_errors:
        raise Unavailable(
            f"backup {backup.label}",
            f"it was stored, but {primary} has damaged pages: see `pgbackrest info --set`",
        )
    say(f"The {backup.type} backup {backup.label} is complete.")


@command.command(
    "test",
    examples={"Restore the newest backup on db3 as a test.": "pgregent backup test --member db3"},
)
@target_options
@click.option("--member", metavar="NAME", help="The member that restores [default: a standby].")
def test(target: Target, member: str | None) -> None:
    """Prove that the newest backup of each repository can be restored.

    A standby restores it beside its data directory at low priority, replays the archive up to the
    primary's present position, runs pg_amcheck, and removes the copy. It needs room for that copy.
    """
    test_backup(target, member)


def test_backup(target: Target, member: str | None) -> None:
    statuses = poll_agents_or_fail(target)
    standbys = [name for name, s in statuses.by_node.items() if s and name != statuses.primary]
    if member is not None:
        require_member("--member", member, statuses)
    elif not standbys:
        raise Refused(
            f"no standby answers: to test on the primary, add --member {statuses.primary}"
        )
    result = _run_job(target, member or max(standbys), VerifyBackup)
    if result.failure:
        raise Unavailable(f"the backup test on {result.member} failed", result.failure)
    say(f"The backup {result.backup} was restored in {result.restore_seconds} s.")
    say(f"Its last commit is from {result.last_commit}, and pg_amcheck found no corruption.")


def _run_job[T](
    target: Target, name: str, kind: type[BackupJob[JobState[T]]], *, quiet: bool = False
) -> T:
    """Show the steps of an agent's job, and return its result. Ctrl-C cancels the job."""
    jobs = Follower(target=target, show=(lambda _name, _step: None) if quiet else Steps().show_of)
    ticket = jobs.ask(name, FetchTicket()).ticket
    try:
        with jobs.on_interrupt([name], CancelBackupJob(ticket=ticket)):
            return jobs.run(name, kind(ticket=ticket))
    except KeyboardInterrupt:
        warn("\nCancelled.")
        raise SystemExit(1) from None


def _row(backup: StoredBackup) -> dict[str, object]:
    note = usable.NOTES.get(backup.unusable, backup.unusable)
    finished = _time(backup.finished_at)
    size = f"{backup.size >> 20:,} MB"
    values = (backup.label, backup.type, finished, backup.timeline, size, note, backup.repository)
    return dict(zip((*_COLUMNS, "Repo"), values, strict=True))


def _time(epoch: float) -> str:
    return f"{datetime.fromtimestamp(epoch, UTC):%Y-%m-%d %H:%M:%S}+00"
