"""`pgregent upgrade`: change to another major or minor version of PostgreSQL."""

import os
from functools import partial
from pathlib import Path

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import accept_option, confirm, force_option
from pgregent.cli.target import cluster_argument, target_options
from pgregent.core.errors import Refused
from pgregent.operations.client.target import Target
from pgregent.operations.upgrade.client import major, minor, rebuild, rollback
from pgregent.operations.upgrade.client.checks import check_members, print_notes
from pgregent.operations.upgrade.policy import COLLATION_CHANGE, UPGRADE
lazy from pgregent.postgres.programs import installation


@click.command(
    "upgrade",
    cls=Command,
    examples={
        "Check an upgrade to PostgreSQL 18, and estimate its downtime.": (
            "pgregent upgrade --to /usr/lib/postgresql/18/bin --check"
        ),
        "Upgrade, and keep db3 on the old version as a way back.": (
            "pgregent upgrade --to /usr/lib/postgresql/18/bin --keep db3"
        ),
        "Give up the way back, once you trust the new version.": "pgregent upgrade --finish",
    },
)
@target_options
@cluster_argument
@click.option(
    "--to",
    metavar="BIN_DIR",
    help="The directory with the new version's programs. It must exist on every host.",
)
@click.option("--check", is_flag=True, help="Only check, and estimate the downtime.")
@click.option(
    "--abort",
    is_flag=True,
    help="Cancel the upgrade in progress, and go back to the old version, if that is still "
    "possible.",
)
@click.option(
    "--keep",
    metavar="MEMBER",
    help="Leave this standby on the old version until --finish, so that --rollback is possible.",
)
@click.option(
    "--rollback",
    "rolls_back",
    is_flag=True,
    help="Make the kept member the primary, and give up all commits since the upgrade.",
)
@click.option(
    "--finish",
    is_flag=True,
    help="Remove the old version's data directories. After that, there is no way back.",
)
@click.option(
    "--terminate",
    is_flag=True,
    help="End the sessions that keep a pooler from pausing, instead of giving up.",
)
@accept_option(UPGRADE, "Upgrade")
@click.option(
    "--accept-collation-change",
    "accepts_collations",
    is_flag=True,
    help=f"The same as --accept {COLLATION_CHANGE}: upgrade although indexes will have to be "
    "rebuilt. --force does not imply this.",
)
@force_option
def command(
    target: Target,
    *,
    to: str | None,
    check: bool,
    abort: bool,
    keep: str | None,
    rolls_back: bool,
    finish: bool,
    terminate: bool,
    accepted: tuple[str, ...],
    accepts_collations: bool,
    force: bool,
) -> None:
    """Upgrade PostgreSQL on all members, to a new major or minor version.

    Every upgrade begins with the checks of --check, which change nothing. If the new programs'
    C or ICU library may sort text differently, or the new version reads stored text differently,
    they name the affected indexes and columns, and fail without --accept collation_change.

    For a major version, the primary stops and runs `pg_upgrade --link`, and the standbys link their
    own files. Writes wait meanwhile. The agents do the work, so Ctrl-C does not stop it; without
    options, this command shows the progress again. If anything fails before the new version is
    started, the cluster continues with the old one. After that, --rollback can go back if the
    upgrade had --keep.

    For a minor version, the standbys restart one at a time, and the primary switches over once, or
    restarts too if its unlogged tables have rows. To continue after an interruption, run the
    command again.

    Exit code 1 if the upgrade was cancelled or is incomplete, and 2 if a check fails.
    """
    if (to is not None) + abort + rolls_back + finish > 1:
        raise Refused("use only one of --to, --abort, --rollback and --finish")
    given = {
        "--check": check,
        "--keep": keep is not None,
        "--terminate": terminate,
        "--accept": bool(accepted),
        "--accept-collation-change": accepts_collations,
    }
    if to is None and any(given.values()):
        raise Refused(f"{next(name for name in given if given[name])} needs --to BIN_DIR")
    if abort:
        major.abort(target)
    elif rolls_back:
        rollback.run(target, partial(confirm, force=force))
    elif finish:
        major.finish(target, partial(confirm, force=force))
    elif to is None:
        major.show(target)
    else:
        bin_dir = _bin_dir(target, to)
        notes = rollback.check_kept(target, keep) if keep is not None else []
        accepted += (COLLATION_CHANGE,) if accepts_collations else ()
        plan = check_members(target, bin_dir, accepted)
        if keep and not plan.is_major:
            raise Refused("--keep is for a major upgrade; --to with the old directory undoes this")
        for note in notes:
            click.echo(note)
        if not plan.is_major:
            minor.announce(target, plan)
        if check or not plan.members:
            return
        confirm(f"{target.scope}: upgrade to PostgreSQL {plan.version}?", force)
        if plan.is_major:
            rebuilds = partial(rebuild.print_commands, plan, is_recorded=True)
            major.run(target, bin_dir, plan.version, terminate, keep or "", on_upgraded=rebuilds)
            print_notes(plan.notes)
        else:
            minor.run(target, bin_dir, plan, terminate)
            rebuild.print_commands(plan, is_recorded=rebuild.record_stale_indexes(target, plan))


def _bin_dir(target: Target, given: str) -> str:
    """Return the absolute path. As `up` does, copy programs that its servers' user cannot reach."""
    if not given.strip():
        raise Refused(
            "--to: found nothing, expected a directory such as /usr/lib/postgresql/18/bin"
        )
    path = Path(os.path.abspath(os.path.expanduser(given)))
    if target.directory is None:
        return str(path)
    try:
        path = installation.find_bin_dir(path)
    except Refused as refused:
        raise Refused(f"--to: {refused}") from None
    owner = installation.service_owner()
    copies = target.directory.nodes_dir.parent
    return str(installation.reachable_bin_dir(path, owner, copies))
