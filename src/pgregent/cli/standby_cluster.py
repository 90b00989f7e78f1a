"""`pgregent promote-cluster` and `demote-cluster`: convert from and to a standby cluster."""

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import cluster_argument, target_options
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.operations import PromotionKind
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.problem_kinds import REPLACED
from pgregent.core.types.register import REHEARSAL, REPLACEMENT
from pgregent.operations.client.dynamic_config import read_stored
from pgregent.operations.client.health import fact_lines, health_of, newest_checks
from pgregent.operations.client.output import warn
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.standby_cluster import promotion, rehearsal
lazy from pgregent.member.config.sections.standby_cluster import has_port


@click.command(
    "promote-cluster",
    cls=Command,
    examples={
        "Take over, after the upstream cluster was lost or stopped.": "pgregent promote-cluster",
        "Practice that, while production keeps running.": "pgregent promote-cluster --rehearsal",
        "Open a cluster again that was replaced by mistake.": "pgregent promote-cluster --reopen",
    },
)
@target_options
@cluster_argument
@click.option(
    "--rehearsal",
    "is_rehearsal",
    is_flag=True,
    help="Leave production alone: move no gate, archive nothing, and run no subscription "
    "and no job of pg_cron.",
)
@click.option(
    "--replace",
    is_flag=True,
    help="Replace the upstream cluster even if it accepts writes. This also works after the "
    "promotion.",
)
@click.option(
    "--reopen",
    is_flag=True,
    help="Open this cluster to writers again, although its standby cluster has replaced it.",
)
@force_option
def promote_cluster(
    target: Target, is_rehearsal: bool, replace: bool, reopen: bool, force: bool
) -> None:
    """Promote a standby cluster, so that it accepts writes.

    The standby leader becomes the primary. Demote or stop the upstream cluster first: commits made
    there after the promotion do not reach this cluster. The cluster then replaces its upstream, and
    gates move to it. If the upstream still accepts writes, the promotion is a rehearsal, which
    archives nothing and runs no subscription or job. `pgregent demote-cluster` ends it.
    """
    if is_rehearsal + replace + reopen > 1:
        raise Refused("--rehearsal, --replace and --reopen exclude each other; give only one")
    asked = REHEARSAL if is_rehearsal else REPLACEMENT if replace else ""
    statuses = poll_agents_or_fail(target)
    if reopen:
        _reopen(target, statuses, force)
        return
    if statuses.standby_leader is None:
        _change_kind(target, statuses, asked, force)
        return
    for _, line in fact_lines(health_of(statuses), newest_checks(statuses)):
        click.echo(line, err=True)
    section: dict[str, object] = read_stored(target).config.get(promotion.KEY) or {}
    if is_rehearsal and not (section.get("primary_slot_name") or section.get("restore_command")):
        warn(
            "warning: standby_cluster has neither primary_slot_name nor restore_command, so the "
            "members are cloned at the end if the upstream has removed its WAL by then"
        )
    _confirm(target, statuses, f"Promote {target.scope}, so that it accepts writes?", force)
    try:
        recorded = promotion.record_kind(target, asked)
    except (Refused, Unavailable) as error:
        if asked or target.has_secret:
            raise
        # A caller without the cluster's key can still promote.
        recorded = None
        warn(f"warning: could not record that this cluster replaces its upstream: {error}")
    if recorded and recorded.kind == REHEARSAL:
        rehearsal.begin(target)
    else:
        promotion.promote(target, may_return=recorded is not None and recorded.is_unchecked)
    _explain(recorded)


def _reopen(target: Target, statuses: Statuses, force: bool) -> None:
    section = read_stored(target, statuses).config.get(promotion.KEY)
    is_replaced = any(one.kind == REPLACED for own in statuses.problems.values() for one in own)
    if not is_replaced and section != promotion.NO_UPSTREAM:
        raise Refused(f"{target.scope} does not report that it was replaced", "no_change")
    if statuses.judged.paused:
        raise Refused(f"{target.scope} is paused; run `pgregent resume` first", "paused")
    warn(
        "warning: this cluster lacks the commits of the one that has replaced it, and its unlogged "
        "tables will be empty. If that cluster still runs, use `pgregent promote-cluster "
        "--rehearsal` there instead: otherwise both accept writes"
    )
    _confirm(target, statuses, f"Open {target.scope} to writers again?", force)
    promotion.reopen(target)
    click.echo("If this cluster now reports `foreign_archive`, run `pgregent claim-archive`.")


def _confirm(target: Target, statuses: Statuses, question: str, force: bool) -> None:
    """Ask for confirmation. Raises Refused if the cluster's role has changed in the meantime: a
    rehearsal, for example, may have become production."""
    confirm(question, force)
    if not force and _role_of_cluster(poll_agents_or_fail(target)) != _role_of_cluster(statuses):
        raise Refused(
            f"the role or the term of {target.scope} has changed in the meantime; check whether "
            "you still want this, and run the command again",
            "state_changed",
        )


def _role_of_cluster(statuses: Statuses) -> tuple[object, ...]:
    register = statuses.register
    kind = register.promotion.kind if register and register.promotion else ""
    return statuses.judged.term, statuses.standby_leader is None, kind


def _change_kind(target: Target, statuses: Statuses, kind: str, force: bool) -> None:
    """Make a past promotion a rehearsal or a replacement."""
    if not kind:
        raise Refused(f"{target.scope} is not a standby cluster", "no_change")
    if kind == REPLACEMENT and rehearsal.is_announced(statuses):
        warn(
            "warning: this cluster keeps the rehearsal's writes, and lacks the upstream's since "
            "then; to avoid both, run `pgregent demote-cluster` first"
        )
    _confirm(target, statuses, f"Make the promotion of {target.scope} a {kind}?", force)
    recorded = promotion.record_kind(target, kind)
    if kind == REHEARSAL:
        rehearsal.await_isolation(target)
    else:
        rehearsal.await_release(target)
    _explain(recorded)


def _explain(recorded: PromotionKind | None) -> None:
    if recorded is None:
        click.echo(
            "Gates that were given both clusters move here while the upstream cluster is lost or "
            "demoted. If it accepts writes again, a gate that starts admits no writer."
        )
    elif recorded.kind == REPLACEMENT:
        click.echo("This cluster replaces its upstream, so gates that were given both move here.")
        if not recorded.is_confirmed:
            click.echo(
                "The upstream cluster may still accept writes. If its primary has run all along, "
                "it stays open and keeps its gates, until you run `pgregent promote-cluster "
                "--replace`. If that cluster is to stay in use, run `pgregent promote-cluster "
                "--rehearsal` now."
            )
    else:
        if server := recorded.writing_upstream:
            warn(f"warning: the upstream cluster still accepts writes, at {server}")
        click.echo(
            "This is a rehearsal: no gate moves here, nothing is archived or backed up, and no "
            "subscription or job of pg_cron runs. The upstream has no second site until you end it "
            "with `pgregent demote-cluster`. To keep this cluster instead, run `pgregent "
            "promote-cluster --replace`."
        )


@click.command(
    "demote-cluster",
    cls=Command,
    examples={
        "Follow the cluster with these members.": (
            "pgregent demote-cluster --host 192.0.2.14,192.0.2.15,192.0.2.16"
        ),
        "End a rehearsal.": "pgregent demote-cluster",
    },
)
@target_options
@cluster_argument
@click.option(
    "--host", metavar="HOST", help="The upstream cluster's primary, or all its members: db1,db2."
)
@click.option(
    "--port", metavar="PORT", help="The upstream port, or one for each host [default: 5432]."
)
@click.option(
    "--restore-command",
    metavar="COMMAND",
    help="Command that fetches WAL from the upstream archive.",
)
@click.option(
    "--primary-slot-name",
    metavar="NAME",
    help="Physical replication slot to use on the upstream cluster.",
)
@force_option
def demote_cluster(target: Target, force: bool, **options: object) -> None:
    """Turn this cluster into a read-only standby cluster, or end a rehearsal.

    The primary shuts down cleanly, which ends its sessions, and restarts as the standby leader.
    Commits that the upstream cluster lacks are removed from this cluster, and set aside on disk.

    A rehearsal needs no options: its commits are discarded, and it follows its former upstream.
    """
    given = {name: value for name, value in options.items() if value is not None}
    if not given and rehearsal.is_announced(statuses := poll_agents_or_fail(target)):
        _end_rehearsal(target, statuses, force)
        return
    if not given.keys() & {"host", "restore_command"}:
        raise Refused("no upstream cluster given; use --host or --restore-command")
    if has_port(given.get("host", "")):
        raise Refused(
            f"--host: found {given['host']}, expected hosts without ports, as in --host db1,db2 "
            "--port 5432,5433"
        )
    statuses = poll_agents_or_fail(target)
    if read_stored(target, statuses).config.get(promotion.KEY):
        raise Refused(
            f"{target.scope} is already a standby cluster; use `pgregent edit-config`", "no_change"
        )
    _confirm(target, statuses, f"Demote {target.scope}, so that it stops accepting writes?", force)
    promotion.demote(target, given)
    if "host" in given:
        promotion.warn_unless_streaming(target)


def _end_rehearsal(target: Target, statuses: Statuses, force: bool) -> None:
    stored = read_stored(target)
    section = stored.config.get(promotion.KEY)
    if statuses.standby_leader is not None and section:
        rehearsal.withdraw(target)
    else:
        section = section or rehearsal.former_section(target, stored)
        _confirm(
            target,
            statuses,
            f"End the rehearsal of {target.scope}, and discard its commits?",
            force,
        )
        promotion.demote(target, section)
    rehearsal.await_return(target)
