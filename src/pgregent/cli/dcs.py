"""`pgregent dcs restore`: recover from data loss in the DCS."""

from typing import Any

import click

from pgregent.api.client import Statuses
from pgregent.api.signing import RESTORE_DCS
from pgregent.cli.agent_requests import call_agent
from pgregent.cli.target import Target, poll_agents_or_fail, target_options
from pgregent.core.errors import Refused


@click.group("dcs")
def command() -> None:
    """Repair the cluster's state in the DCS."""


@command.command("restore")
@target_options
@click.option(
    "--member", metavar="NAME", help="Restore from this member [default: the most recent]."
)
@click.option("--accept-loss", is_flag=True, help="Restore even if commits may be lost.")
def restore(target: Target, member: str | None, accept_loss: bool) -> None:
    """Restore the cluster's state after the DCS has lost its data.

    Every member keeps a copy of the register, the DCS key that names the primary. The agents
    restore it automatically if that cannot lose a commit. Otherwise they report what they are
    waiting for, and this command shows what could be lost. It changes nothing without
    --accept-loss.
    """
    statuses = poll_agents_or_fail(target)
    chosen = member or statuses.best_name or ""
    if chosen not in statuses.by_node:
        raise Refused(f"--member {chosen}: expected one of {', '.join(statuses.by_node)}")
    status = statuses.by_node[chosen]
    register: dict[str, Any] | None = status.get("register") if status else None
    if status is None or register is None:
        raise Refused(f"{chosen} has no saved cluster state; choose another member with --member")
    if not status["dcs"].get("lost"):
        raise Refused(f"nothing to restore: {chosen} has detected no data loss in the DCS")
    _print_possible_loss(chosen, status, _unreachable_members(register, statuses))
    if not accept_loss:
        raise Refused("nothing was changed; add --accept-loss to restore this copy")
    call_agent(target, chosen, RESTORE_DCS, {"seq": register["seq"]})
    click.echo(f"{chosen} is restoring the DCS keys; check with `pgregent list`")


def _unreachable_members(register: Any, statuses: Statuses) -> list[str]:
    """Return the members that do not answer, including those named only in this copy of the
    register, whose addresses were lost with the DCS."""
    named = {register["primary"]["name"]}
    for rule in register["rules"]:
        named |= {m["name"] for m in (rule["writer"], *rule["members"])}
    answering = {name for name, status in statuses.by_node.items() if status is not None}
    return sorted((named | statuses.by_node.keys()) - answering)


def _print_possible_loss(chosen: str, status: Any, unreachable: list[str]) -> None:
    register = status["register"]
    primary = register["primary"]["name"]
    click.echo(f"cluster state saved on {chosen}: term {register['term']}, primary {primary}")
    click.echo(f"the agents have not restored it automatically: {status['dcs']['lost']}")
    if unreachable:
        names = " or ".join(unreachable)
        click.echo(
            f"possible data loss: commits that exist only on {names}, made in a later term or "
            f"without a synchronous standby; first make sure that {names} is stopped"
        )
    else:
        click.echo("all known members answer: no commit that they acknowledged can be lost")
