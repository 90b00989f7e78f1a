"""`pgregent restart`: restart PostgreSQL through its agent."""

import random

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import accept_option, confirm, force_option
from pgregent.cli.schedule import (
    parse_scheduled,
    schedule_restarts,
    scheduled_option,
    terminate_option,
)
from pgregent.cli.target import role_option, target_options
from pgregent.cli.values import duration
from pgregent.common.messages.status import Status
from pgregent.core.errors import Refused
from pgregent.member.config.types import version_number
from pgregent.operations.client.members import select_members, with_roles
from pgregent.operations.client.output import warn
from pgregent.operations.client.running_work import warn_of_running_work
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.rolling.obstacles import RESTART
from pgregent.operations.rolling.restart import Pending, fetch_pending_restart, restart_members


@click.command(
    "restart",
    cls=Command,
    examples={
        "Apply the parameters that need a restart.": "pgregent restart --pending",
        "Restart one member, and wait for at most ten minutes.": (
            "pgregent restart db3 --timeout 10min"
        ),
        "Restart one member at night.": (
            "pgregent restart db3 --scheduled '2030-01-05 03:00 Europe/Berlin'"
        ),
    },
)
@target_options
@click.argument(
    "names",
    nargs=-1,
    metavar="[CLUSTER] [MEMBER]...",
    help="The cluster's name, which may be omitted, and the members to restart [default: all "
    "members].",
)
@role_option("Only members with this role.", default="any")
@click.option("--any", "one", is_flag=True, help="Restart only one member, chosen at random.")
@click.option(
    "--pending", is_flag=True, help="Only members with a changed parameter that needs a restart."
)
@click.option(
    "--pg-version",
    metavar="VERSION",
    help="Only members whose running PostgreSQL is older than this version, such as 15.4. "
    "Use it after you have installed a minor release.",
)
@scheduled_option("restart")
@click.option(
    "--timeout",
    default="1d",
    type=duration(),
    show_default=True,
    help="The longest time to wait for each member. After that, the command fails, and "
    "restarts no further member.",
)
@click.option(
    "--no-trial",
    is_flag=True,
    help="Skip the trial of whether each member would start and log in again. Use it only if "
    "that trial fails for a reason that you know to be harmless.",
)
@accept_option(RESTART, "With the agents' key, restart")
@terminate_option
@force_option
def command(
    target: Target,
    names: tuple[str, ...],
    *,
    role: str,
    one: bool,
    pending: bool,
    pg_version: str | None,
    scheduled: str | None,
    timeout: float,
    no_trial: bool,
    accepted: tuple[str, ...],
    terminate: bool,
    force: bool,
) -> None:
    """Restart PostgreSQL on all or some members, now or later.

    Members restart one at a time, standbys first. If max_connections or a similar limit was
    lowered, the standbys restart after the primary. Restarting the primary causes write downtime:
    it runs a checkpoint, its sessions end, and the entry point holds new connections until it is
    back. There is no failover unless the start fails or takes longer than primary_start_timeout.
    Poolers are paused first, as in `switchover`. Before it asks, the command names running DDL and
    old transactions.

    Each agent first tries, as `doctor` does, whether its member would start and log in again. With
    the agents' key, the command tries that on all members before it restarts any, and --no-trial
    skips it. The command takes the next member only when the other standbys stream and could take
    over. Otherwise it stops, and says how to continue; a single named member is restarted whatever
    the others do. The exit code is then 2 if no member was stopped, otherwise 1. It is also 1 if in
    the end the primary does not commit, or a standby does not stream again. If the last standby
    still replays its own WAL, the command only warns.

    With --scheduled, all selected members restart at the same time. The trial, --pending and
    --pg-version are evaluated then. A member can have one scheduled restart; --force replaces it.
    """
    at = parse_scheduled(scheduled, terminate)
    below = None if pg_version is None else _parse_version(pg_version)
    statuses = poll_agents_or_fail(target)
    members = select_members(target, statuses, names, role)
    status_of = {name: statuses.by_node.get(name) for name in members}
    waiting: dict[str, Pending] = {}
    if at is None:
        waiting = {n: fetch_pending_restart(target, n, status_of[n], pending) for n in members}
        members = [
            n for n in members if _is_older(status_of[n], below) and (waiting[n] or not pending)
        ]
        for name in (n for n, own in status_of.items() if own is None and n not in members):
            warn(f"warning: {name} may need a restart too, but its agent does not answer; start it")
    if one:
        members = random.sample(members, min(1, len(members)))
    if not members:
        click.echo("There is no member to restart")
        return
    members.sort(key=lambda name: name == statuses.primary)
    if at is not None:
        filters = {"restart_pending": pending, "postgres_version": pg_version}
        conditions = {key: value for key, value in filters.items() if value}
        if no_trial:
            warn("warning: --no-trial has no effect: a scheduled restart is always tried first")
        if accepted:
            warn("warning: --accept has no effect: any obstacle cancels a scheduled restart")
        schedule_restarts(target, statuses, members, at, conditions, force=force)
        return
    warn_of_running_work(target, statuses, members)
    confirm(f"{target.scope}: restart {with_roles(members, statuses)}?", force)
    has_condition = pending or one or pg_version is not None
    restart_members(
        target,
        statuses,
        members,
        waiting,
        timeout,
        terminate=terminate,
        trial=not no_trial,
        accepted=accepted,
        is_filtered=has_condition and members[0] not in names,
    )


def _parse_version(text: str) -> int:
    try:
        return version_number(text)
    except ValueError as error:
        raise Refused(f"--pg-version {text}: expected {error}") from None


def _is_older(status: Status | None, below: float | None) -> bool:
    """True if the member matches --pg-version. An unknown version does not match."""
    version = status.server_version if status else None
    return below is None or (version is not None and version < below)
