"""`pgregent switchover` and `failover`: change the primary, and print each step."""

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.schedule import (
    parse_scheduled,
    schedule_switchover,
    scheduled_option,
    terminate_option,
)
from pgregent.cli.target import cluster_argument, target_options
from pgregent.common.client.statuses import Statuses
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.reasons import UNLOGGED_REMEDY
from pgregent.operations.client.members import require_member
from pgregent.operations.client.output import Steps, warn
from pgregent.operations.client.running_work import warn_of_running_work
from pgregent.operations.client.switchover import (
    is_asynchronous_election,
    switch_over,
    wait_for_election,
)
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.client.unlogged import (
    endangered_tables,
    primary_checks_losses,
    require_no_loss,
)
from pgregent.operations.comparison.client import warn_of_differences
lazy from pgregent.cli.accept_loss import accept_loss as make_primary

_empty_option = click.option(
    "--empty-unlogged-tables",
    "empties",
    is_flag=True,
    help="Give up the rows of unlogged tables, which standbys do not have.",
)


def _check_losses(target: Target, statuses: Statuses, *, empties: bool) -> None:
    """Raise the primary's refusal for unlogged tables before the prompt, and name the work that the
    switchover would abort."""
    if not empties:
        require_no_loss(target, statuses)
    warn_of_running_work(target, statuses, filter(None, [statuses.primary]))


def _require_responsive_primary(target: Target, statuses: Statuses) -> None:
    """Raise Unavailable if the standbys are waiting for a silent primary, since only that member
    can hand its role over. The message says how to shorten their wait."""
    status = statuses.judged
    is_awaited = status.verdict.code == "waiting_for_primary"
    if is_awaited and statuses.by_node.get(statuses.primary or "") is None:
        raise Unavailable(f"cluster {target.scope}", f"{status.why}; {status.succession}")


@click.command(
    "switchover",
    cls=Command,
    examples={
        "Make db2 the primary now.": "pgregent switchover --candidate db2",
        "Switch over to the best standby at night.": (
            "pgregent switchover --scheduled '2030-01-05 03:00 Europe/Berlin'"
        ),
    },
)
@target_options
@cluster_argument
@click.option(
    "--candidate", metavar="NAME", default="", help="The new primary [default: the best standby]."
)
@click.option("--site", metavar="NAME", default="", help="Choose the new primary in this site.")
@click.option(
    "--leader",
    "--primary",
    metavar="NAME",
    help="Fail unless this member is the primary. In a script, this prevents a second "
    "switchover by mistake.",
)
@scheduled_option("switchover")
@click.option(
    "--skip-warmup",
    is_flag=True,
    help="Do not wait until the candidate has read what the primary has in memory. The "
    "switchover begins sooner, but queries can be slow after it.",
)
@terminate_option
@_empty_option
@force_option
def switchover(
    target: Target,
    *,
    candidate: str,
    site: str,
    leader: str | None,
    scheduled: str | None,
    skip_warmup: bool,
    terminate: bool,
    empties: bool,
    force: bool,
) -> None:
    """Switch over to a standby without data loss, now or later.

    The primary runs a checkpoint and shuts down, and the candidate is promoted once it has all WAL.
    This causes a short write downtime: sessions on the old primary end, and the entry point holds
    new connections. The old primary returns as a standby. In a standby cluster, another member
    becomes the standby leader, and PostgreSQL keeps running.

    First the candidate reads what the primary has in memory, for at most `warmup.wait` seconds.
    Writes continue meanwhile, and Ctrl-C leaves the primary as it is.

    The switchover is refused while an unlogged table has rows, unless you use
    --empty-unlogged-tables or have set `disposable_unlogged_tables`. Before it asks, the command
    names running DDL, old transactions, and the settings and access rules that would change.

    Poolers are paused first, so that their clients only wait. If a long transaction prevents that,
    the switchover is cancelled, unless you use --terminate.

    The default candidate is the standby with the highest failover_priority that is not lagging,
    in the primary's site if there is one.

    A scheduled switchover replaces any earlier one. It is cancelled if the primary has changed by
    then, or if no switchover is possible at that time.
    """
    if candidate and site:
        raise Refused("--candidate cannot be used with --site: omit one of them")
    at = parse_scheduled(scheduled, terminate)
    statuses = poll_agents_or_fail(target)
    status = statuses.judged
    primary = status.leader
    if primary is None:
        raise Unavailable(f"cluster {target.scope}", f"there is no primary: {status.why}")
    _require_responsive_primary(target, statuses)
    if leader not in (None, primary):
        raise Refused(f"--leader {leader}: the primary is {primary}", "leader_mismatch")
    if candidate and candidate == primary:
        raise Refused(
            f"--candidate {candidate}: this member is already the primary", "already_primary"
        )
    if at and candidate and not status.member(candidate):
        require_member("--candidate", candidate, statuses)  # The agent checks only at that time.
    to = candidate or (f"site {site}" if site else "the best standby")
    when = "" if at is None else f" at {at.isoformat()}"
    if at is None:
        _check_losses(target, statuses, empties=empties)
    elif not empties and not primary_checks_losses(statuses):
        require_no_loss(target, statuses)
    elif not empties and (tables := endangered_tables(target, statuses)):
        warn(f"Warning: {tables}\nIt will be refused when it is due, unless you {UNLOGGED_REMEDY}.")
    empties = empties and primary_checks_losses(statuses)
    warn_of_differences(target, statuses, candidate, site)
    confirm(f"{target.scope}: switch over from {primary} to {to}{when}?", force)
    if at is None:
        switch_over(
            target,
            status,
            candidate,
            "switched over",
            terminate=terminate,
            site=site,
            skip_warmup=skip_warmup,
            empties_unlogged=empties,
        )
    else:
        schedule_switchover(target, statuses, at, candidate, site, empties_unlogged=empties)


@click.command(
    "failover",
    cls=Command,
    examples={
        "Promote db2, after the members with all commits were lost and isolated.": (
            "pgregent failover --candidate db2 --accept-loss"
        )
    },
)
@target_options
@cluster_argument
@click.option(
    "--candidate", metavar="NAME", help="The new primary. If omitted, the command prompts for it."
)
@click.option(
    "--accept-loss",
    is_flag=True,
    help="Promote the candidate even if it lacks acknowledged commits, which are then lost.",
)
@_empty_option
@force_option
def failover(
    target: Target, candidate: str | None, *, accept_loss: bool, empties: bool, force: bool
) -> None:
    """Fail over manually to a standby of your choice.

    While the primary is running, this works like `switchover`, with the same short write downtime,
    and the same check of unlogged tables. If the primary has failed, you do not need this
    command: the cluster fails over automatically, and the command only reports what prevents that.
    If an asynchronous election is waiting for the old primary's lease, the command waits for it.

    With --accept-loss, the candidate is promoted even if it lacks acknowledged commits. Use this
    when the members that have all commits are permanently lost. Stop or isolate them first: a
    primary that is still running unnoticed keeps acknowledging commits (split brain), and those are
    lost too. The command shows what would be lost, as far as is known, before it asks.
    """
    if accept_loss:
        make_primary(target, candidate, force)
        return
    statuses = poll_agents_or_fail(target)
    if is_asynchronous_election(statuses):
        steps = Steps()
        statuses = wait_for_election(target, statuses, steps)
        if statuses.primary == candidate:
            click.echo(f"Successfully failed over to {candidate!r} after {steps.seconds:.1f} s")
            return
    status = statuses.judged
    primary = status.leader
    is_electing = status.register is not None and status.register.electing
    is_stuck = not status.serving and status.verdict.remedy
    if primary is None or is_electing or is_stuck:
        why = f"{status.why}; {status.succession}"
        raise Unavailable(f"cluster {target.scope}", f"waiting for a primary to be elected: {why}")
    _require_responsive_primary(target, statuses)
    if candidate is None:
        if force:
            raise Refused("--candidate: missing; `pgregent switchover` chooses a standby itself")
        standbys = sorted({m.name for m in status.members} - {primary})
        candidate = str(click.prompt(f"Candidate ({', '.join(standbys)})"))
    if candidate == primary:
        raise Refused(
            f"--candidate {candidate}: this member is already the primary", "already_primary"
        )
    _check_losses(target, statuses, empties=empties)
    warn_of_differences(target, statuses, candidate)
    confirm(f"{target.scope}: fail over from {primary} to {candidate}?", force)
    empties = empties and primary_checks_losses(statuses)
    switch_over(
        target, status, candidate, "failed over", skip_warmup=True, empties_unlogged=empties
    )
