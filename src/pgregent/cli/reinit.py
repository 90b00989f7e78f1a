"""`pgregent reinit`: reclone standbys."""

from collections.abc import Mapping
from typing import Any

import click

from pgregent.api.signing import REINITIALIZE
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import target_options
from pgregent.client.agent_requests import call_agent
from pgregent.client.follow import follow_operation
from pgregent.client.members import find_member, require_status, select_members, state_message
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.core.errors import Refused, Unavailable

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
    """Rebuild standbys from a new base backup.

    Each MEMBER keeps serving reads and confirming commits until the base backup is complete. It
    then restarts, which ends its sessions. Its old data directory is renamed, not deleted.
    """
    statuses = poll_agents_or_fail(target)
    if not names or names == (target.scope,):
        raise Refused("MEMBER: missing; name the standbys to rebuild")
    members = select_members(target, statuses, names)
    confirm(f"{target.scope}: rebuild {', '.join(members)}?", force)
    for name in members:
        _reinitialize(target, name, statuses.by_node.get(name), from_leader, wait)


def _reinitialize(
    target: Target, name: str, before: Mapping[str, Any] | None, from_leader: bool, wait: bool
) -> None:

    old = incarnation(require_status(name, before))
    call_agent(target, name, REINITIALIZE, {"incarnation": old, "from_leader": from_leader})
    click.echo(f"{name}: rebuild requested")

    replication = "streaming"

    def is_over(status: Mapping[str, Any]) -> bool:
        if incarnation(status) == old:
            if not status["reinitializing"]:
                why = status.get("clone_failure") or state_message(status)
                raise Unavailable(f"member {name}", f"rebuild failed: {why}")
            return not wait
        if failure := status.get("clone_failure"):
            raise Unavailable(f"member {name}", f"rebuild failed: {failure}")
        nonlocal replication
        if status.get("reads_archive"):
            replication = "restoring WAL from the archive"
        must_stream = wait and replication == "streaming"
        return not must_stream or find_member(status, name)["state"] == "streaming"

    seconds = follow_operation(target, name, is_over, _TIMEOUT_S)
    done = f"rebuilt and {replication}" if wait else "rebuild started"
    click.echo(f"{name}: {done} after {seconds:.1f} s")


def incarnation(status: Mapping[str, Any]) -> str:
    """Return the member's incarnation, an identifier that changes with each clone."""
    return str(find_member(status, status["name"])["incarnation"])
