"""`pgregent disks`: list the members whose storage is incomplete; trust or give up disks."""

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import target_options
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.operations import AcceptStorage, ReinitializeMember, TrustDisks
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.storage.trust import DISPUTABLE
from pgregent.core.types.problem_kinds import (
    STALE_TABLESPACE,
    STORAGE_INCOMPLETE,
    STORAGE_MISSING,
    TABLESPACE_STALLED,
)
from pgregent.operations.client.follow import remaining_problem
from pgregent.operations.client.members import (
    require_member,
    require_status,
    verdict_lines,
)
from pgregent.operations.client.target import Target, poll_agents_or_fail

_SHOWN = (*DISPUTABLE, TABLESPACE_STALLED, STALE_TABLESPACE)
_ACCEPT_S = 60.0
_PRIMARY_S = 90.0
"""Seconds to wait for a primary, besides its recovery. An election may wait for a lease."""


@click.command(
    "disks",
    cls=Command,
    examples={
        "List the missing disks.": "pgregent disks",
        "Confirm that db2 has the right disk, whose marker file was lost.": (
            "pgregent disks --trust db2"
        ),
    },
)
@target_options
@click.option(
    "--accept-loss",
    is_flag=True,
    help="Give up the missing disks and the tables on them, and continue. Use it only if no "
    "member has them any more.",
)
@click.option(
    "--trust",
    metavar="MEMBER",
    help="Declare this member's disks to be the right ones, if only the agent's marker file "
    "on them is lost.",
)
@force_option
def command(target: Target, trust: str | None, *, accept_loss: bool, force: bool) -> None:
    """List the members that lack a disk, or have run without one. The exit code is then 1.

    Such a member continues by itself once its disk is mounted. If the disk of one standby is lost,
    mount a new one, and run `pgregent reinit` for that member.

    If a member has the right disk, and only the agent's marker file on it is lost, --trust marks
    the disk again, without a clone. It refuses a directory that is evidently empty, old or another
    member's, but cannot prove that a copy is complete. It also ends the warning `storage_suspect`.

    If the disk is lost on the primary too, and no standby can take over, either run `pgregent
    restore`, or give up the tablespace's tables with --accept-loss. The primary then runs with an
    empty tablespace, and the listed standbys are recloned.
    """
    if trust is not None and accept_loss:
        raise click.UsageError("--trust and --accept-loss exclude each other")
    statuses = poll_agents_or_fail(target)
    if trust is not None:
        _trust(target, statuses, trust, force=force)
        return
    faults = _faults(statuses)
    for name, status in sorted(statuses.by_node.items()):
        for text in _texts(statuses, name, _SHOWN) or ["no fault" if status else "no answer"]:
            click.echo(f"{name}: {text}")
    if not faults:
        return
    if not accept_loss:
        click.echo(
            "Mount the missing disks first. Only if a disk is lost, see `pgregent disks --help`."
        )
        raise SystemExit(1)
    leader = _serving_member(statuses)
    if not leader or leader in faults:
        question = "Continue without these disks? Tables on them lose their rows on all members"
    else:
        question = f"{leader} has all data. Reclone {', '.join(faults)}?"
    confirm(question, force)
    if not leader:
        leader = _start_without_disks(target, statuses)
    _adopt_data_of(target, leader)


def _texts(statuses: Statuses, name: str, kinds: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(p.text for p in statuses.problems.get(name, ()) if p.kind in kinds)


def _faults(statuses: Statuses) -> list[str]:
    """The members that lack a disk, or have run without one."""
    kinds = (STORAGE_MISSING, STORAGE_INCOMPLETE)
    return [name for name in sorted(statuses.problems) if _texts(statuses, name, kinds)]


def _trust(target: Target, statuses: Statuses, name: str, *, force: bool) -> None:
    """Ask the operator, and have the member trust its disks. Raises Refused, Unavailable."""
    require_member("--trust", name, statuses)
    status = require_status(name, statuses.by_node[name])
    if not (texts := _texts(statuses, name, DISPUTABLE)):
        click.echo(f"{name}: its disks are not in doubt")
        return
    for text in texts:
        click.echo(f"{name}: {text}")
    confirm(f"Does {name} have the right disks, with all files? If not, rows can be lost", force)
    target.ask(name, TrustDisks(started_at=status.started_at, texts=texts), _ACCEPT_S)
    click.echo(f"{name}: its disks are trusted; `pgregent list` shows when it runs")


def _serving_member(statuses: Statuses) -> str:
    """The primary that serves, or the running leader of a standby cluster; else empty."""
    for name, status in statuses.by_node.items():
        leads = status and status.standby_leader == name and status.state == "running"
        # `serving` describes the cluster, so the standbys report it too.
        if leads or (status and status.serving and status.primary == name):
            return name
    return ""


def _start_without_disks(target: Target, statuses: Statuses) -> str:
    """Let the members start and vote, and return the primary. Raises Refused, Unavailable."""
    refusals: list[Refused] = []
    faulty = _faults(statuses)
    for name in faulty:
        try:
            _accept(target, statuses, name)
        except Refused as refused:
            refusals.append(refused)
            click.echo(f"{name}: not started: {refused}")
    if len(refusals) == len(faulty):
        raise refusals[0]

    def why_no_primary(current: Statuses) -> str:
        if _serving_member(current):
            return ""
        return "; ".join(verdict_lines(current)) or "there is no primary"

    if why := remaining_problem(target, _PRIMARY_S, why_no_primary):
        raise Unavailable(f"cluster {target.scope}", f"the loss is accepted, but {why}")
    return _serving_member(poll_agents_or_fail(target))


def _adopt_data_of(target: Target, leader: str) -> None:
    """Make the data of the primary `leader` that of all members whose storage has a fault."""
    statuses = poll_agents_or_fail(target)
    faulty = _faults(statuses)
    is_primary = require_status(leader, statuses.by_node.get(leader)).serving
    if leader in faulty and is_primary:
        _accept(target, statuses, leader)
        click.echo(f"{leader}: runs as the primary; drop or rebuild what was in the tablespace")
    for name in (name for name in faulty if name != leader):
        status = require_status(name, statuses.by_node.get(name))
        kinds = {problem.kind for problem in statuses.problems[name]}
        if STORAGE_MISSING in kinds and not status.reinitializing:
            incarnation = status.own.incarnation
            target.ask(name, ReinitializeMember(incarnation=incarnation))
        click.echo(f"{name}: is recloned from {leader}; `pgregent list` shows when it streams")


def _accept(target: Target, statuses: Statuses, name: str) -> None:
    status = require_status(name, statuses.by_node.get(name))
    target.ask(name, AcceptStorage(started_at=status.started_at), _ACCEPT_S)
