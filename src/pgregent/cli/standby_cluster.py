"""`pgregent promote-cluster` and `demote-cluster`: convert from and to a standby cluster."""

import re

import click

from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import cluster_argument, target_options
from pgregent.client.dynamic_config import read_stored
from pgregent.client.members import warnings
from pgregent.client.output import warn
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.register import REHEARSAL, REPLACEMENT
from pgregent.messages.operations import PromotionKind
from pgregent.standby_cluster import promotion


@click.command("promote-cluster")
@target_options
@cluster_argument
@click.option("--rehearsal", is_flag=True, help="Replace no cluster, so that no gate moves here.")
@click.option(
    "--replace",
    is_flag=True,
    help="Replace the upstream cluster even if it accepts writes. This also works after the "
    "promotion.",
)
@force_option
def promote_cluster(target: Target, rehearsal: bool, replace: bool, force: bool) -> None:
    """Promote a standby cluster, so that it accepts writes.

    The standby leader becomes the primary. Demote or stop the upstream cluster first: commits made
    there after the promotion do not reach this cluster. The cluster then replaces its upstream, and
    gates move to it. If the upstream still accepts writes, the promotion is a rehearsal.
    """
    if rehearsal and replace:
        raise Refused("--rehearsal and --replace exclude each other; omit one")
    asked = REHEARSAL if rehearsal else REPLACEMENT if replace else ""
    statuses = poll_agents_or_fail(target)
    if statuses.standby_leader is None:
        if not asked:
            raise Refused(f"{target.scope} is not a standby cluster", "no_change")
        confirm(f"Make the promotion of {target.scope} a {asked}?", force)
        _explain(promotion.record_kind(target, asked))
        return
    for line in warnings(statuses):
        click.echo(line, err=True)
    confirm(f"Promote {target.scope}, so that it accepts writes?", force)
    try:
        recorded = promotion.record_kind(target, asked)
    except (Refused, Unavailable) as error:
        if asked:
            raise
        # A caller without the cluster's key can still promote.
        recorded = None
        warn(f"warning: could not record that this cluster replaces its upstream: {error}")
    promotion.promote(target)
    _explain(recorded)


def _explain(recorded: PromotionKind | None) -> None:
    if recorded is None:
        click.echo(
            "Gates that were given both clusters move here while the upstream cluster is lost or "
            "demoted. If it accepts writes again, a gate that starts admits no writer."
        )
    elif recorded.kind == REPLACEMENT:
        if recorded.is_unchecked:
            click.echo(
                "No server of the upstream cluster could be asked. If that cluster is still in "
                "use, run `pgregent promote-cluster --rehearsal` now."
            )
        click.echo(
            "This cluster replaces its upstream, so gates that were given both move here. A gate "
            "that has used the upstream's primary all along stays there until that one stops."
        )
    else:
        if server := recorded.writing_upstream:
            warn(f"warning: the upstream cluster still accepts writes, at {server}")
        click.echo(
            "This is a rehearsal, so no gate moves here. To make this cluster the replacement, "
            "run `pgregent promote-cluster --replace`, or demote the upstream so that it follows "
            "this cluster."
        )


@click.command("demote-cluster")
@target_options
@cluster_argument
@click.option("--host", help="The upstream cluster's primary, or all its members: db1,db2.")
@click.option("--port", help="The upstream port, or one for each host [default: 5432].")
@click.option("--restore-command", help="Command that fetches WAL from the upstream archive.")
@click.option(
    "--primary-slot-name", help="Physical replication slot to use on the upstream cluster."
)
@force_option
def demote_cluster(target: Target, force: bool, **options: object) -> None:
    """Turn this cluster into a read-only standby cluster.

    The primary shuts down cleanly, which ends its sessions, and restarts as the standby leader.
    Commits that the upstream cluster lacks are removed from this cluster, and set aside on disk.
    """
    given = {name: value for name, value in options.items() if value is not None}
    if not given.keys() & {"host", "restore_command"}:
        raise Refused("no upstream cluster given; use --host or --restore-command")
    if re.search(r"(^|,)[^:,]+:[0-9]+(,|$)", str(given.get("host", "")).replace(" ", "")):
        raise Refused(
            f"--host: found {given['host']}, expected hosts without ports, as in --host db1,db2 "
            "--port 5432,5433"
        )
    if read_stored(target).config.get(promotion.KEY):
        raise Refused(
            f"{target.scope} is already a standby cluster; use `pgregent edit-config`", "no_change"
        )
    confirm(f"Demote {target.scope}, so that it stops accepting writes?", force)
    promotion.demote(target, given)
    if "host" in given:
        promotion.warn_unless_streaming(target)
