"""`pgregent dcs`: the store that agents agree through."""

from typing import Any

import click

from pgregent.api.client import Statuses
from pgregent.api.signing import RESTORE_DCS
from pgregent.cli.operate import ask_agent
from pgregent.cli.target import Target, ask_or_fail, target_options
from pgregent.core.errors import Refused


@click.group("dcs")
def command() -> None:
    """Repair the DCS, the store through which agents agree."""


@command.command("restore")
@target_options
@click.option(
    "--member", metavar="NAME", help="The member whose copy is written [default: the newest]."
)
@click.option("--accept-loss", is_flag=True, help="Write the copy.")
def restore(target: Target, member: str | None, accept_loss: bool) -> None:
    """Write the register back to a DCS that was wiped, from a member's copy.

    The agents do this themselves if no commit can be lost by it. Otherwise they say what they wait
    for, and this command shows what could be lost. It writes only with --accept-loss.
    """
    statuses = ask_or_fail(target)
    chosen = member or statuses.best_name or ""
    if chosen not in statuses.by_node:
        raise Refused(f"--member {chosen}: expected one of {', '.join(statuses.by_node)}")
    status = statuses.by_node[chosen]
    register: dict[str, Any] | None = status.get("register") if status else None
    if status is None or register is None:
        raise Refused(f"{chosen} has no copy of the register: name another with --member")
    if not status["dcs"].get("lost"):
        raise Refused(f"{chosen}: the DCS has lost nothing that it has seen: nothing to restore")
    _explain(chosen, status, _silent(register, statuses))
    if not accept_loss:
        raise Refused("nothing was changed; with --accept-loss this copy is written again")
    ask_agent(target, chosen, RESTORE_DCS, {"seq": register["seq"]})
    click.echo(f"{chosen} writes its copy again; see `pgregent list`")


def _silent(register: Any, statuses: Statuses) -> list[str]:
    """The members that do not answer. Some may be named only in this copy of the register: their
    addresses were lost with the DCS."""
    named = {register["primary"]["name"]}
    for rule in register["rules"]:
        named |= {m["name"] for m in (rule["writer"], *rule["members"])}
    answering = {name for name, status in statuses.by_node.items() if status is not None}
    return sorted((named | statuses.by_node.keys()) - answering)


def _explain(chosen: str, status: Any, silent: list[str]) -> None:
    register = status["register"]
    primary = register["primary"]["name"]
    click.echo(f"the copy of {chosen}: term {register['term']}, primary {primary}")
    click.echo(f"the agents do not write this copy to the DCS yet: {status['dcs']['lost']}")
    if silent:
        names = " or ".join(silent)
        click.echo(
            f"what can be lost: commits that only {names} has, from a later term than this copy "
            f"knows, or acknowledged without a standby; make sure first that {names} is stopped"
        )
    else:
        click.echo("all members that are known answer: nothing that they acknowledged can be lost")
