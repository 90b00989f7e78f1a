"""`pgregent failover --accept-loss`: says what would be lost, asks, and makes the new primary."""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

import click

from pgregent.api.signing import ACCEPT_LOSS
from pgregent.cli.operate import Progress, ask_agent, follow, own_why
from pgregent.cli.options import confirm
from pgregent.cli.target import Target, ask_or_fail
from pgregent.core.errors import Refused, Unavailable

_TIMEOUT_S = 60.0


def accept_loss(target: Target, candidate: str | None, force: bool) -> None:
    """Make `candidate` the primary though it may lack commits. Raises Refused and Unavailable with
    the reason."""
    if candidate is None:
        raise Refused("--accept-loss: name the member that is to be the primary with --candidate")
    statuses = ask_or_fail(target)
    if candidate not in statuses.by_node:
        raise Refused(f"--candidate {candidate}: expected one of {', '.join(statuses.by_node)}")
    status = statuses.by_node[candidate]
    if status is None:
        raise Unavailable(f"agent {candidate}", "it does not answer, so it cannot take over")
    loss = status.get("loss")
    if loss is None:
        raise Refused(f"{candidate}: it knows no cluster, or its release cannot accept a loss")
    if loss["refusal"]:
        raise Refused(f"{candidate}: {loss['refusal']}")
    _explain(candidate, loss)
    missing = [str(member["name"]) for member in loss["missing"]]
    names = " and ".join(missing)
    question = f"Is {names} stopped, or cut off, until {candidate} serves, and may this be lost?"
    confirm(question, force)
    _make_primary(target, candidate, {"seq": status["register"]["seq"], "missing": missing})


def _explain(candidate: str, loss: Mapping[str, Any]) -> None:
    click.echo(f"{candidate} would become the primary with its WAL, which ends at {_end(loss)}")
    if loss["replayed_at"]:
        at = datetime.fromtimestamp(loss["replayed_at"], UTC)
        click.echo(f"  its last commit was made at {at:%Y-%m-%d %H:%M:%S} UTC")
    for member in loss["missing"]:
        click.echo(f"{member['name']} does not answer: {_what_it_has(member, candidate)}")
    for rule in loss["rules"]:
        click.echo(f"perhaps no member that answers has the commits made under the rule of {rule}")
    click.echo(
        "Commits that only missing members have are lost to the cluster. A member that comes back "
        "with such commits is cloned again, and its old data directory is set aside"
    )


def _end(position: Mapping[str, Any]) -> str:
    return f"{position['lsn']} on timeline {position['timeline']}"


def _what_it_has(member: Mapping[str, Any], candidate: str) -> str:
    if member["lsn"] is None:
        return "nothing is known of its log"
    ago = "" if member["seconds"] is None else f", {member['seconds']:.0f} s ago"
    more = f"{member['more']} bytes of WAL more than {candidate}, and what it wrote since"
    return f"when it was last heard{ago}, its log ended at {_end(member)}: {more}"


def _make_primary(target: Target, candidate: str, asked: Mapping[str, object]) -> None:

    ask_agent(target, candidate, ACCEPT_LOSS, asked)
    click.echo(f"{candidate}: requested")
    progress = Progress()

    def is_over(status: Mapping[str, Any]) -> bool:
        if status["primary"] == candidate:
            return bool(status["serving"])
        if progress.has_ended(status["loss"]["under_way"]):
            why = status["loss"].get("given_up") or own_why(status)
            raise Unavailable(f"member {candidate}", f"it gave up: {why}")
        return False

    seconds = follow(target, candidate, is_over, _TIMEOUT_S)
    click.echo(f"Successfully failed over to {candidate!r} after {seconds:.1f} s")
