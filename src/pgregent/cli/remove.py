"""`pgregent remove`: a member leaves the cluster for good."""

from collections.abc import Mapping
from typing import Any

import click

from pgregent.cli.operate import Progress, follow, own_why
from pgregent.cli.target import Target, ask_or_fail, target_options
from pgregent.core.errors import Refused, Unavailable

_TIMEOUT_S = 30.0


@click.command("remove")
@target_options
@click.argument("name", metavar="MEMBER")
@click.option("--force", is_flag=True, help="Do not ask.")
def command(target: Target, name: str, *, force: bool) -> None:
    """Remove MEMBER from the cluster for good. Stop its agent first.

    Commits and elections no longer need the member, the primary drops its replication slot, and the
    other members forget it. Its data stays on its disk. If its agent is started again, the member
    joins like a new one.
    """
    statuses = ask_or_fail(target)
    primary = statuses.primary
    if primary is None and statuses.standby_leader is not None:
        raise Refused(f"this is a standby cluster: stop {name}'s agent")
    status = statuses.by_node.get(primary) if primary is not None else None
    if primary is None or status is None:
        raise Unavailable("primary", "it does not answer, and only the primary removes members")
    member = _member(status, name)
    if member is None:
        known = ", ".join(m["name"] for m in status["members"])
        raise Refused(f"no member {name!r}; {target.scope} has {known}")
    if "beat" not in member:
        raise Refused(f"{primary}: its release cannot remove members; upgrade it first")
    if not force and not click.confirm(f"{target.scope}: remove {name} for good?"):
        raise SystemExit(1)
    _remove(target, primary, {"name": name, "beat": member["beat"]})


def _member(status: Mapping[str, Any], name: str) -> Mapping[str, Any] | None:
    return next((m for m in status["members"] if m["name"] == name), None)


def _remove(target: Target, primary: str, asked: Mapping[str, object]) -> None:
    from pgregent.api.signing import REMOVE
    from pgregent.cli.operate import ask_agent

    name = str(asked["name"])
    ask_agent(target, primary, REMOVE, asked)
    click.echo(f"{name}: requested of {primary}")
    progress = Progress()

    def is_over(status: Mapping[str, Any]) -> bool:
        if _member(status, name) is None:
            return True
        if progress.has_ended(name in status["removing"]):
            raise Unavailable(f"member {name}", f"it was not removed: {own_why(status)}")
        return False

    seconds = follow(target, primary, is_over, _TIMEOUT_S)
    click.echo(f"{name}: no member any more after {seconds:.1f} s")
