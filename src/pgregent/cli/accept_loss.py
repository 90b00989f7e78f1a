"""`pgregent failover --accept-loss`: show the possible data loss, confirm, and promote."""

from dataclasses import replace
from datetime import UTC, datetime

import click

from pgregent.cli.options import confirm
from pgregent.common.messages.operations import PromoteWithLoss
from pgregent.common.messages.progress import ACCEPTED_LOSS, Operation
from pgregent.common.messages.status import LossStatus, MissingMember, WalEnd
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.follow import Timeouts, follow, require_commits
from pgregent.operations.client.members import require_member, require_register
from pgregent.operations.client.output import Steps
from pgregent.operations.client.succession import longest_lease
from pgregent.operations.client.target import Target, poll_agents_or_fail

_TIMEOUT_S = 60.0
"""Seconds to wait for the promotion, in addition to the old primary's lease."""


def accept_loss(target: Target, candidate: str | None, force: bool) -> None:
    """Promote `candidate` although it may lack commits. Raises Refused, Unavailable."""
    if candidate is None:
        raise Refused("--accept-loss requires --candidate, the member to promote")
    statuses = poll_agents_or_fail(target)
    require_member("--candidate", candidate, statuses)
    status = statuses.by_node[candidate]
    if status is None:
        raise Unavailable(f"agent {candidate}", f"no answer, so {candidate} cannot be promoted")
    loss = status.loss
    if loss is None:
        raise Refused(f"{candidate} has not joined a cluster")
    if loss.refusal:
        raise Refused(f"{candidate}: {loss.refusal}", loss.refusal_code)
    _print_possible_loss(candidate, loss)
    missing = [str(member.name) for member in loss.missing]
    names = " and ".join(missing)
    question = (
        f"Will {names} stay stopped or isolated until {candidate} is primary? Accept the loss?"
    )
    confirm(question, force)
    request = PromoteWithLoss(seq=require_register(status).seq, missing=tuple(missing))
    promotion = replace(Operation.of(ACCEPTED_LOSS, status), id=target.ask(candidate, request).id)
    click.echo(f"{candidate}: promotion requested")
    steps = Steps()
    follow(target, promotion, steps, Timeouts(idle=_TIMEOUT_S + longest_lease(status)))
    require_commits(target, f"{candidate} is promoted")
    click.echo(f"Successfully failed over to {candidate!r} after {steps.seconds:.1f} s")


def _print_possible_loss(candidate: str, loss: LossStatus) -> None:
    click.echo(f"{candidate} would become the primary; its WAL ends at {_format_position(loss)}")
    if loss.replayed_at:
        at = datetime.fromtimestamp(loss.replayed_at, UTC)
        click.echo(f"  its last replayed commit is from {at:%Y-%m-%d %H:%M:%S} UTC")
    for member in loss.missing:
        click.echo(f"{member.name} does not answer: {_describe_wal(member, candidate)}")
    for rule in loss.rules:
        primary, _, confirmed_by = rule.partition(": ")
        click.echo(f"commits of {primary} may be lost; they were confirmed by: {confirmed_by}")
    click.echo(
        "Commits that exist only on unreachable members will be lost. If such a member returns, it "
        "is recloned, and its old data directory is kept under another name"
    )
    click.echo(
        "To lose nothing, bring the missing members back instead, and mount the disk of any member "
        "whose data directory is empty"
    )


def _format_position(position: WalEnd) -> str:
    return f"{position.lsn} on timeline {position.timeline}"


def _describe_wal(member: MissingMember, candidate: str) -> str:
    if member.lsn is None:
        return "its end of WAL is unknown"
    ago = "" if member.seconds is None else f", {member.seconds:.0f} s ago"
    more = f"{member.more} bytes ahead of {candidate}, plus any WAL written since"
    return f"at its last report{ago}, its WAL ended at {_format_position(member)}: {more}"
