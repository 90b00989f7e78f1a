"""`pgregent remove`: remove a member from the cluster permanently."""

import json

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import target_options
from pgregent.client.agent_requests import ask_agent
from pgregent.client.dynamic_config import read_stored
from pgregent.client.follow import Operation
from pgregent.client.members import find_member, state_message
from pgregent.client.output import warn
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.core.errors import Refused, Unavailable
from pgregent.messages.operations import RemoveMember
from pgregent.messages.status import Status

_TIMEOUT_S = 30.0


@click.command(
    "remove", cls=Command, examples={"Remove db4, whose agent is stopped.": "pgregent remove db4"}
)
@target_options
@click.argument("name", metavar="MEMBER", help="The member to remove. Its agent must be stopped.")
@force_option
def command(target: Target, name: str, *, force: bool) -> None:
    """Remove MEMBER from the cluster permanently. Stop its agent first.

    Commits and elections no longer wait for the member, the primary drops its replication slot, and
    it is no longer listed. Its data directory is not touched. If its agent is started again, it
    joins as a new member. The command warns if `slots` or `ignore_slots` keeps the slot.
    """
    statuses = poll_agents_or_fail(target)
    primary = statuses.primary
    if primary is None and statuses.standby_leader is not None:
        raise Refused(
            f"cannot remove members from a standby cluster; just stop {name}'s agent",
            "standby_cluster",
        )
    status = statuses.by_node.get(primary) if primary is not None else None
    if primary is None or status is None:
        raise Unavailable("primary", "no answer, and only the primary can remove members")
    member = find_member(status, name)
    if not member:
        known = ", ".join(m["name"] for m in status["members"])
        raise Refused(f"no member {name!r}; {target.scope} has {known}", "unknown_member")
    confirm(f"{target.scope}: remove {name} permanently?", force)
    ask_agent(target, primary, RemoveMember(name=name, beat=member["beat"]))
    click.echo(f"{name}: removal requested from the primary, {primary}")
    removal = Operation(target, primary, limit=_TIMEOUT_S)
    for status in removal:
        if not find_member(status, name):
            break
        if removal.has_ended(name in status["removing"]):
            raise Unavailable(f"member {name}", f"removal failed: {state_message(status)}")
    click.echo(f"{name}: removed after {removal.seconds:.1f} s")
    try:
        _warn_of_kept_slot(target, name, status)
    except (Refused, Unavailable) as error:
        warn(f"warning: could not check whether the slot of {name} is kept: {error}")


def _warn_of_kept_slot(target: Target, name: str, status: Status) -> None:
    """Raises Refused, Unavailable."""
    from pgregent.config.load import parse_stored
    from pgregent.config.sections.slots import ANY, ignored_names, physical_slots
    from pgregent.postgres.server_config import member_slot_name

    dynamic = parse_stored(json.dumps(read_stored(target).config), "the dynamic configuration").dcs
    register = status["register"]
    slot = member_slot_name(name, is_plain=register is None or register.get("plain_slots", False))
    kept = {
        "slots": physical_slots(dynamic.applicable_slots),
        "ignore_slots": ignored_names(dynamic.ignore_slots),
    }
    for key in (key for key, names in kept.items() if names & {slot, ANY}):
        warn(
            f"warning: `{key}` keeps the replication slot of {name}, which retains WAL; change "
            "that key with `pgregent edit-config`, then check pg_replication_slots"
        )
