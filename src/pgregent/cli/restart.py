"""`pgregent restart`: restart PostgreSQL through its agent."""

import random
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import click

from pgregent.api.signing import RESTART, SHOW_CONFIG
from pgregent.cli.agent_requests import (
    call_agent,
    find_member,
    follow_operation,
    require_status,
    role_option,
    select_members,
    state_message,
)
from pgregent.cli.options import confirm, force_option
from pgregent.cli.schedule import (
    check_terminate,
    parse_scheduled,
    schedule_restarts,
    scheduled_option,
    terminate_option,
)
from pgregent.cli.target import Target, poll_agents_or_fail, target_options
from pgregent.config.types import duration, version_number
from pgregent.core.errors import Refused, Unavailable

_TIMEOUT = "86400"
_APPLY_TIMEOUT_S = 30.0
"""Seconds to wait for an agent that is still applying a changed configuration."""
_ACCEPT_TIMEOUT_S = 20.0
"""Seconds to wait for an agent to accept a restart, which it may do after a trial start."""
_LOWER_ON_PRIMARY_FIRST = frozenset(
    {"max_connections", "max_locks_per_transaction", "max_prepared_transactions"}
    | {"max_wal_senders", "max_worker_processes"}
)
"""Parameters that can be lowered on a standby only after they are lowered on the primary."""

Pending = Mapping[str, Sequence[str]]
"""The parameters with a pending restart, each with its current and its new value."""


@click.command("restart")
@target_options
@click.argument("names", nargs=-1, metavar="[CLUSTER] [MEMBER]...")
@role_option("Only members with this role.", default="any")
@click.option("--any", "one", is_flag=True, help="Restart only one member, chosen at random.")
@click.option("--pending", is_flag=True, help="Only members with a pending restart.")
@click.option(
    "--pg-version", metavar="15.4", help="Only members whose PostgreSQL is older than this."
)
@scheduled_option("restart")
@click.option(
    "--timeout",
    metavar="SECONDS",
    default=_TIMEOUT,
    help=f"Seconds to wait for each member [default: {_TIMEOUT}].",
)
@click.option("--no-trial", is_flag=True, help="Do not make a trial start first.")
@terminate_option
@force_option
def command(
    target: Target,
    names: tuple[str, ...],
    *,
    role: str,
    one: bool,
    pending: bool,
    pg_version: str | None,
    scheduled: str | None,
    timeout: str,
    no_trial: bool,
    terminate: bool,
    force: bool,
) -> None:
    """Restart PostgreSQL on all or some members, now or later.

    Members restart one at a time, standbys first. If max_connections or a similar limit was
    lowered, the standbys restart after the primary. Restarting the primary causes write downtime:
    it runs a checkpoint, its sessions end, and the entry point holds new connections until it is
    back. There is no failover unless the start fails or takes longer than primary_start_timeout.
    Poolers are paused first, as in `switchover`.

    A server that fails a trial start, as in `doctor`, is not stopped. The trial needs a file with
    the agents' key. After a failed trial or restart, the remaining members are not restarted. The
    exit code is then 2 if no member was stopped, otherwise 1.

    With --scheduled, all selected members restart at the same time, without a trial start, and
    --pending and --pg-version are evaluated then. A member can have one scheduled restart; --force
    replaces it.
    """
    check_terminate(terminate, scheduled)
    at, limit = parse_scheduled(scheduled), _parse("--timeout", timeout, duration)
    below = None if pg_version is None else _parse("--pg-version", pg_version, version_number)
    statuses = poll_agents_or_fail(target)
    members = select_members(target, statuses, names, role)
    status_of = {name: statuses.by_node.get(name) for name in members}
    waiting: dict[str, Pending] = {}
    if at is None:
        waiting = {n: _fetch_pending_restart(target, n, status_of[n], pending) for n in members}
        members = [
            n for n in members if _is_older(status_of[n], below) and (waiting[n] or not pending)
        ]
    if one:
        members = random.sample(members, min(1, len(members)))
    if not members:
        click.echo("There is no member to restart")
        return
    members.sort(key=lambda name: name == statuses.primary)
    if at is not None:
        filters = {"restart_pending": pending, "postgres_version": pg_version}
        conditions = {key: value for key, value in filters.items() if value}
        schedule_restarts(target, {n: status_of[n] for n in members}, at, conditions, force)
        return
    confirm(f"{target.scope}: restart {', '.join(members)}?", force)
    standbys = members[:-1] if members[-1] == statuses.primary else []
    after_primary = [name for name in standbys if _lowered(waiting[name])]
    restarted: list[str] = []
    try:
        for name in members:
            if name not in after_primary or _lowered(waiting[name]) != set(waiting[name]):
                restart_member(
                    target, name, status_of[name], limit, terminate=terminate, trial=not no_trial
                )
                restarted.append(name)
        for name in after_primary:
            status = _wait_for_replay(target, name, members[-1], limit)
            restart_member(target, name, status, limit, trial=not no_trial)
    except Refused as refused:
        if not restarted:
            raise
        raise Unavailable(
            "restart", f"incomplete after {', '.join(restarted)}: {refused}"
        ) from None


def _parse(option: str, text: str, parser: Callable[[str], float]) -> float:
    try:
        return parser(text)
    except ValueError as error:
        raise Refused(f"{option} {text}: expected {error}") from None


def _is_older(status: Mapping[str, Any] | None, below: float | None) -> bool:
    """True if the member matches --pg-version. An unknown version does not match."""
    version = (status or {}).get("server_version")
    return below is None or (version is not None and version < below)


def _fetch_pending_restart(
    target: Target, name: str, status: Mapping[str, Any] | None, needed: bool
) -> Pending:
    """Ask the agent which parameters need a restart. `status` may predate the last configuration
    change, so it is only the fallback if the agent cannot be asked or is of an older release.
    Raises Refused and Unavailable if the answer is `needed`."""

    known: Pending = (status or {}).get("pending_restart") or {}
    if status is None or status["state"] != "running" or not status["dcs"]["ok"]:
        return known
    try:
        answer = call_agent(target, name, SHOW_CONFIG, {"pending_restart": True}, _APPLY_TIMEOUT_S)
    except (Refused, Unavailable):
        if needed:
            raise
        return known
    return answer.get("pending_restart", known)


def _lowered(pending: Pending) -> set[str]:
    """Return the pending parameters that can take effect only after the primary's restart."""
    limits = ((name, *pending[name]) for name in _LOWER_ON_PRIMARY_FIRST & set(pending))
    return {name for name, old, new in limits if new.isdigit() and int(new) < int(old)}


def _wait_for_replay(target: Target, name: str, primary: str, limit: float) -> Mapping[str, Any]:
    """Wait until the standby has replayed the primary's startup, which carries the new limits, and
    return its status."""
    seen: list[Mapping[str, Any]] = []
    end: list[int] = []

    def has_replayed(status: Mapping[str, Any]) -> bool:
        seen[:] = [status]
        own = find_member(status, name)
        leader = status["primary"] == primary and status["serving"]
        if not leader or own["replay_lag"] is None:
            return status["primary"] != primary
        high, low = (int(half, 16) for half in own["replay_lsn"].split("/"))
        replayed = high << 32 | low
        end[:] = end or [replayed + own["replay_lag"]]
        return replayed >= end[0]

    follow_operation(target, name, has_replayed, limit)
    return seen[0]


def restart_member(
    target: Target,
    name: str,
    before: Mapping[str, Any] | None,
    limit: float,
    *,
    terminate: bool = False,
    trial: bool = False,
) -> None:
    """Restart a member's PostgreSQL, and wait for it. `before` is the member's status."""
    before = require_status(name, before)
    request = {"started_at": before["started_at"], "terminate": terminate, "trial": trial}
    call_agent(target, name, RESTART, request, _ACCEPT_TIMEOUT_S)
    old = before["processes"]["postmaster"]
    click.echo(f"{name}: restart requested")

    def is_over(status: Mapping[str, Any]) -> bool:
        if status["restarting"]:
            return False
        # An agent that has restarted meanwhile has forgotten the request.
        if status["processes"]["postmaster"] in (None, old):
            why = status.get("restart_failure") or state_message(status)
            raise Unavailable(f"member {name}", f"restart failed: {why}")
        return status["state"] == "running" and (status["primary"] != name or status["serving"])

    seconds = follow_operation(target, name, is_over, limit)
    click.echo(f"{name}: restarted after {seconds:.1f} s")
