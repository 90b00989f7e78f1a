"""`pgregent wal-archive push|fetch`: PostgreSQL's archive_command and restore_command."""

import signal
from typing import Any

import click

from pgregent.cli.help_text import Command, Group
from pgregent.core.errors import Refused
lazy from pgregent.member.server.archive import directory as wal_archive

_EXIT_FAILED = 1
_EXIT_ABSENT = 1
# PostgreSQL reads exit codes up to 125 as "not in the archive", and completes recovery there.
# Higher codes abort recovery. It would log 126 and 127 as shell errors, and 128 to 192 as signals.
_EXIT_STOP_RECOVERY = 200


class _Archive(Group):
    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        try:
            return super().resolve_command(ctx, args)
        except click.UsageError as error:
            error.show()
            raise SystemExit(_EXIT_STOP_RECOVERY) from None


class _Fetch(Command):
    def make_context(self, *args: Any, **kwargs: Any) -> click.Context:
        try:
            return super().make_context(*args, **kwargs)
        except click.UsageError as error:
            # click's exit code 2 would mean "not in the archive", and end the recovery too early.
            error.show()
            raise SystemExit(_EXIT_STOP_RECOVERY) from None


_archive = click.option(
    "--archive",
    required=True,
    metavar="DIR",
    help="The archive directory. Each cluster gets a subdirectory.",
)
_system_id = click.option(
    "--system-id",
    metavar="ID",
    type=click.IntRange(min=1),
    help="The cluster's system identifier; needed only outside a data directory.",
)


@click.group("wal-archive", cls=_Archive)
def command() -> None:
    """Archive WAL in a directory, and restore it from there."""


@command.command(
    "push",
    examples={
        "As archive_command, in which PostgreSQL replaces %p.": (
            "pgregent wal-archive push --archive /mnt/archive %p"
        )
    },
)
@_archive
@_system_id
@click.argument("path", metavar="%p", help="The path of the file to archive.")
def push(archive: str, system_id: int | None, path: str) -> None:
    """Archive a WAL file: archive_command = 'pgregent wal-archive push --archive DIR %p'.

    Succeeds if the archive already has an identical file. Exit code 1: the file was not archived,
    and PostgreSQL retries.
    """
    try:
        note = wal_archive.push(archive, path, system_id)
    except Refused as error:
        _print_error(f"error: {error}")
        raise SystemExit(_EXIT_FAILED) from None
    if note:
        _print_error(note)


@command.command(
    "fetch",
    cls=_Fetch,
    examples={
        "As restore_command, in which PostgreSQL replaces %f and %p.": (
            "pgregent wal-archive fetch --archive /mnt/archive %f %p"
        )
    },
)
@_archive
@_system_id
@click.argument("name", metavar="%f", help="The name of the file that PostgreSQL asks for.")
@click.argument("path", metavar="%p", help="The path that the file is copied to.")
def fetch(archive: str, system_id: int | None, name: str, path: str) -> None:
    """Restore a WAL file: restore_command = 'pgregent wal-archive fetch --archive DIR %f %p'.

    Exit code 1: the file is not in the archive, or an error occurred on a standby, which retries.
    Exit code 200: any other error; PostgreSQL aborts recovery instead of completing it too early.
    """
    # Ctrl-C reaches all processes of a terminal, and click would exit with 1: "not in the archive".
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    try:
        if wal_archive.fetch(archive, name, path, system_id):
            return
    except Exception as error:  # No error may look like the end of the archive.
        what = str(error) if isinstance(error, Refused) else f"could not fetch {name}: {error!r}"
        _print_error(f"error: {what}")
        retried = wal_archive.is_standby(path)
        raise SystemExit(_EXIT_FAILED if retried else _EXIT_STOP_RECOVERY) from None
    raise SystemExit(_EXIT_ABSENT)


def _print_error(text: str) -> None:
    click.echo(f"pgregent wal-archive: {text}", err=True)
