"""`pgregent reinit`: reclone standbys."""

import click

from pgregent.api.client import Status
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import target_options
from pgregent.client.agent_requests import ask_agent
from pgregent.client.follow import Operation
from pgregent.client.members import find_member, require_status, select_members, state_message
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.core.errors import Refused, Unavailable
from pgregent.messages.operations import (
    ReinitializeMember,
)

_TIMEOUT_S = 7 * 86400.0
"""Seconds to wait for a clone: a large database on a slow disk takes days."""


@click.command("reinit")
@target_options
@click.argument("names", nargs=-1, metavar="[CLUSTER] MEMBER...")
@click.option(
    "--from-leader",
    is_flag=True,
    help="Clone the primary with pg_basebackup, ignoring `clonefrom` and `create_replica_methods`.",
)
@click.option("--wait", is_flag=True, help="Wait until the member is cloned and replicating.")
@force_option
def command(
    target: Target, names: tuple[str, ...], *, from_leader: bool, wait: bool, force: bool
) -> None:
    """Reclone standbys: rebuild them from a new base backup.

    Each MEMBER keeps serving reads and confirming commits until the base backup is complete. It
    then restarts, which ends its sessions. Its old data directory is renamed, not deleted.
    """
    statuses = poll_agents_or_fail(target)
    if not names or names == (target.scope,):
        raise Refused("MEMBER: missing; name the standbys to rebuild")
    members = select_members(target, statuses, names)
    confirm(f"{target.scope}: rebuild {', '.join(members)}?", force)
    for name in members:
        old = _incarnation(require_status(name, statuses.by_node.get(name)))
        ask_agent(target, name, ReinitializeMember(incarnation=old, from_leader=from_leader))
        click.echo(f"{name}: rebuild requested")
        rebuild = Operation(target, name, _TIMEOUT_S)
        outcome = next(filter(None, (_outcome(status, old, wait) for status in rebuild)))
        click.echo(f"{name}: {outcome} after {rebuild.seconds:.1f} s")


def _outcome(status: Status, old: str, wait: bool) -> str:
    """Return how the rebuild of incarnation `old` has ended; empty while there is more to wait for.
    Raises Unavailable if it has failed."""
    name = status["name"]
    failure = status.get("clone_failure")
    is_replaced = _incarnation(status) != old
    is_canceled = not is_replaced and not status["reinitializing"]
    if is_canceled or (is_replaced and failure):
        raise Unavailable(f"member {name}", f"rebuild failed: {failure or state_message(status)}")
    if not wait:
        return "rebuild started"
    if not is_replaced:
        return ""
    if status.get("reads_archive"):
        return "rebuilt and restoring WAL from the archive"
    return "rebuilt and streaming" if find_member(status, name)["state"] == "streaming" else ""


def _incarnation(status: Status) -> str:
    """Return the member's incarnation, an identifier that changes with each clone."""
    return str(find_member(status, status["name"])["incarnation"])
