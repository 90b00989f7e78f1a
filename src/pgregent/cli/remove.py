"""`pgregent remove`: remove a member from the cluster permanently."""

import json
from dataclasses import replace

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import target_options
from pgregent.common.messages.operations import RemoveMember
from pgregent.common.messages.progress import REMOVAL, Operation
from pgregent.common.messages.status import Status
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.config import strict_mode
from pgregent.member.health.verdict import RELEASE_COMMAND
from pgregent.operations.client.dynamic_config import read_stored, store_config
from pgregent.operations.client.follow import Timeouts, follow
from pgregent.operations.client.output import Steps, warn
from pgregent.operations.client.target import Target, poll_agents_or_fail
lazy from pgregent.member.config.load import parse_stored
lazy from pgregent.member.config.sections.slots import ANY, ignored_names, physical_slots
lazy from pgregent.member.server.server_config import member_slot_name

_TIMEOUT_S = 30.0


@click.command(
    "remove",
    cls=Command,
    examples={
        "Remove db4, whose agent is stopped.": "pgregent remove db4",
        "Go on with two members, of which the primary may commit alone.": (
            "pgregent remove db3 --no-strict"
        ),
    },
)
@target_options
@click.argument("name", metavar="MEMBER", help="The member to remove. Its agent must be stopped.")
@click.option(
    "--strict/--no-strict",
    default=None,
    help="If fewer than three members are left that can be synchronous: keep "
    "synchronous_mode_strict, or turn it off. --force does not answer this question.",
)
@force_option
def command(target: Target, name: str, *, strict: bool | None, force: bool) -> None:
    """Remove MEMBER from the cluster permanently. Stop its agent first.

    Commits and elections no longer wait for the member, the primary drops its replication slot, and
    it is no longer listed. Its data directory is not touched. If its agent is started again, it
    joins as a new member. The command warns if `slots` or `ignore_slots` keeps the slot.

    A cluster that `init` or the chart has created with three members or more never commits without
    a standby. With two, each stop of the standby would block commits, so the command asks whether
    to keep that mode.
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
    member = status.member(name)
    if member is None:
        known = ", ".join(m.name for m in status.members)
        raise Refused(f"no member {name!r}; {target.scope} has {known}", "unknown_member")
    ends_strict_mode = _ends_strict_mode(target, status, name, answer=strict, force=force)
    confirm(f"{target.scope}: remove {name} permanently?", force)
    started = target.ask(primary, RemoveMember(name=name, beat=member.beat))
    click.echo(f"{name}: removal requested from the primary, {primary}")
    if ends_strict_mode:
        _end_strict_mode(target)
    steps = Steps()
    removal = replace(Operation.of(REMOVAL, status), id=started.id, other=name)
    follow(target, removal, steps, Timeouts(total=_TIMEOUT_S))
    click.echo(f"{name}: removed after {steps.seconds:.1f} s")
    try:
        _warn_of_kept_slot(target, name, status)
    except (Refused, Unavailable) as error:
        warn(f"warning: could not check whether the slot of {name} is kept: {error}")


def _ends_strict_mode(
    target: Target, status: Status, name: str, *, answer: bool | None, force: bool
) -> bool:
    """Return whether to turn strict mode off with the removal, and ask if that is open. Raises
    Refused, Unavailable."""
    able = {m.name for m in status.members if m.may_be_synchronous}
    if name not in able or len(able - {name}) >= strict_mode.MEMBERS_MIN:
        return False
    if answer is not None:
        return not answer
    if not strict_mode.depends_on_members(read_stored(target).config):
        return False
    effect = (
        f"without {name}, fewer than three members can be synchronous, so "
        "synchronous_mode_strict blocks commits whenever a standby is down"
    )
    if force:
        raise Refused(
            f"{effect}; add --strict to accept that, as when you replace {name}, or --no-strict "
            "to let the primary commit alone then, which can lose commits",
            "strict_mode_undecided",
        )
    click.echo(f"{effect}; without that mode, the primary commits alone then")
    return not click.confirm("Keep synchronous_mode_strict?", default=None)


def _end_strict_mode(target: Target) -> None:
    """Raises Unavailable."""
    try:
        stored = read_stored(target)
        store_config(target, stored, {**stored.config, strict_mode.STRICT: False})
    except (Refused, Unavailable) as error:
        raise Unavailable(
            "dynamic configuration",
            f"the removal goes on, but strict mode may still be on: {error}; run "
            f"`{RELEASE_COMMAND}`",
        ) from None
    click.echo(f"{target.scope}: synchronous_mode_strict is off")


def _warn_of_kept_slot(target: Target, name: str, status: Status) -> None:
    """Raises Refused, Unavailable."""
    dynamic = parse_stored(json.dumps(read_stored(target).config), "the dynamic configuration").dcs
    register = status.register
    slot = member_slot_name(name, is_plain=register is None or register.plain_slots)
    kept = {
        "slots": physical_slots(dynamic.applicable_slots),
        "ignore_slots": ignored_names(dynamic.ignore_slots),
    }
    for key in (key for key, names in kept.items() if names & {slot, ANY}):
        warn(
            f"warning: `{key}` keeps the replication slot of {name}, which retains WAL; change "
            "that key with `pgregent edit-config`, then check pg_replication_slots"
        )
