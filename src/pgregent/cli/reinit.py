"""`pgregent reinit`: reclone standbys."""

from dataclasses import replace

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import target_options
from pgregent.common.messages.operations import ReinitializeMember
from pgregent.common.messages.progress import Operation
from pgregent.common.messages.situation import Situation
from pgregent.common.messages.status import RUNNING, Status
from pgregent.core.errors import Refused
from pgregent.core.types.operation_kinds import REINIT
from pgregent.operations.client.follow import Timeouts, follow
from pgregent.operations.client.members import require_status, select_members
from pgregent.operations.client.output import Steps
from pgregent.operations.client.target import Target, poll_agents_or_fail

_TIMEOUT_S = 7 * 86400.0
"""Seconds to wait for a clone: a large database on a slow disk takes days."""


@click.command(
    "reinit",
    cls=Command,
    examples={
        "Rebuild db3, and wait until it replicates.": "pgregent reinit db3 --wait",
        "Do so on a disk that has no room for a second copy.": (
            "pgregent reinit db3 --in-place --wait"
        ),
    },
)
@target_options
@click.argument(
    "names",
    nargs=-1,
    metavar="[CLUSTER] MEMBER...",
    help="The cluster's name, which may be omitted, and the standbys to rebuild.",
)
@click.option(
    "--from-leader",
    is_flag=True,
    help="Clone the primary with pg_basebackup, ignoring `clonefrom` and `create_replica_methods`.",
)
@click.option(
    "--in-place",
    is_flag=True,
    help="Overwrite the member's data, which needs no room for a second copy. With pgBackRest, "
    "fetch only the files that differ.",
)
@click.option("--wait", is_flag=True, help="Wait until the member is cloned and replicating.")
@force_option
def command(
    target: Target,
    names: tuple[str, ...],
    *,
    from_leader: bool,
    in_place: bool,
    wait: bool,
    force: bool,
) -> None:
    """Reclone standbys: rebuild them from a new base backup.

    Each MEMBER keeps serving reads and confirming commits until the base backup is complete. It
    then restarts, which ends its sessions. Its old data directory is renamed, not deleted.

    With --in-place, or a replica method that has `keep_data`, the member is stopped first and its
    data is overwritten. It cannot serve or take over until the repair is complete.
    """
    statuses = poll_agents_or_fail(target)
    if not names or names == (target.scope,):
        raise Refused("MEMBER: missing; name the standbys to rebuild")
    members = select_members(target, statuses, names)
    shown = {name: require_status(name, statuses.by_node.get(name)) for name in members}
    keeps_data = not from_leader and any(s.repairs_in_place for s in shown.values())
    action = "stop and overwrite" if in_place or keeps_data else "rebuild"
    confirm(f"{target.scope}: {action} {', '.join(members)}?", force)
    for name in members:
        old = shown[name].own.incarnation
        confirmed = Situation.of(statuses.judged, name)
        request = ReinitializeMember(
            incarnation=old, from_leader=from_leader, in_place=in_place, confirmed=confirmed
        )
        rebuild = replace(Operation.of(REINIT, shown[name]), id=target.ask(name, request).id)
        # Only one member at a time may be without its copy.
        waits = wait or ((in_place or keeps_data) and name != members[-1])
        click.echo(f"{name}: rebuild requested")
        _follow_rebuild(target, rebuild, waits=waits, in_place=in_place)


def _follow_rebuild(target: Target, rebuild: Operation, *, waits: bool, in_place: bool) -> None:
    """Wait until the rebuild has ended, or unless the command `waits`, has started."""

    def may_return(status: Status) -> bool:
        is_replaced = status.own.incarnation != rebuild.incarnation
        # A repair in place can be refused until the member has given up its data.
        return not waits and (is_replaced or (status.reinitializing and not in_place))

    steps = Steps()
    found = follow(target, rebuild, steps, Timeouts(idle=_TIMEOUT_S), until=may_return).operation
    outcome = "rebuild started" if found.outcome == RUNNING else found.step
    click.echo(f"{rebuild.member}: {outcome} after {steps.seconds:.1f} s")
