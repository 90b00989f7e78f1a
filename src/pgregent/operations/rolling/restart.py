"""Restarts the members' PostgreSQL through their agents, in an order that each can start in."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.configuration import ShowConfig
from pgregent.common.messages.operations import RestartServer
from pgregent.common.messages.progress import Operation
from pgregent.common.messages.situation import Situation
from pgregent.common.messages.status import Status
from pgregent.common.utilities.parameter_names import STANDBY_MINIMUMS
from pgregent.common.utilities.wal_names import parse_lsn
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types import operation_kinds
from pgregent.operations.client.follow import Timeouts, Watch, follow
from pgregent.operations.client.members import require_status
from pgregent.operations.client.output import Steps, say, warn
from pgregent.operations.client.target import Target, poll_agents
from pgregent.operations.rolling.obstacles import RESTART
from pgregent.operations.rolling.procedure import RollingChange, roll

_APPLY_TIMEOUT_S = 30.0
"""Seconds to wait for an agent that is still applying a changed configuration."""
ACCEPT_TIMEOUT_S = 20.0
"""Seconds to wait for an agent to accept a restart, which it may do after a trial start."""
Pending = Mapping[str, Sequence[str]]
"""The parameters with a pending restart, each with its current and its new value."""


def restart_members(
    target: Target,
    statuses: Statuses,
    members: Sequence[str],
    pending: Mapping[str, Pending],
    limit: float,
    *,
    terminate: bool,
    trial: bool,
    accepted: tuple[str, ...] = (),
    is_filtered: bool = False,
) -> None:
    """Restart `members` in turn. A standby that lowers a limit has a turn after the primary.
    `statuses` is what the operator has confirmed. `is_filtered` is True if a condition, not the
    operator, has selected them. Raises Refused if no member was stopped, and Unavailable."""
    primary = statuses.primary or ""
    standbys = [name for name in members if name != primary] if primary in members else []
    after_primary = [name for name in standbys if _lowered(pending[name])]
    # One that reads the archive may have to wait long.
    after_primary.sort(key=lambda name: not _streams(statuses, name))
    only_after = [name for name in after_primary if _lowered(pending[name]) == set(pending[name])]
    first = [name for name in members if name not in only_after]
    restarted: list[str] = []
    includes_leader = (primary or statuses.standby_leader) in members

    def restart(target: Target, name: str, now: Statuses) -> bool:
        status = now.by_node.get(name)
        if len(restarted) >= len(first):
            status = next(_after_replay(target, name, primary, limit, _streams(statuses, name)))
        # Who has agreed to a leader's restart need not be asked again if another one takes over.
        seen = now if restarted and includes_leader else statuses
        confirmed = Situation.of(seen.judged, name)
        restart_member(
            target,
            name,
            status,
            limit,
            terminate=terminate,
            trial=trial,
            accepted=accepted,
            confirmed=confirmed,
        )
        restarted.append(name)
        return True

    change = RollingChange(
        name="restart",
        apply=restart,
        how_to_continue=lambda left: f"correct that, then run `pgregent restart {' '.join(left)}`",
        asks_for_probes=trial,
        policy=RESTART,
        accepted=accepted,
        is_for_chosen_member=len(members) == 1 and not is_filtered,
    )
    roll(lambda: target, change, first, after_primary)
    _warn_of_pending(target, [name for name in members if pending[name]])


def _warn_of_pending(target: Target, members: Sequence[str]) -> None:
    statuses = poll_agents(target)
    for name in members:
        if left := fetch_pending_restart(target, name, statuses.by_node.get(name), needed=False):
            first = "restart the primary, then " if _lowered(left) else ""
            warn(
                f"warning: {name}: not in effect yet: {', '.join(sorted(left))}; {first}run "
                "`pgregent restart --pending`"
            )


def fetch_pending_restart(
    target: Target, name: str, status: Status | None, needed: bool
) -> Pending:
    """Ask the agent which parameters need a restart. `status` may predate the last configuration
    change, so it is only the fallback if the agent cannot be asked, or only by Patroni's route.
    Raises Refused and Unavailable if the answer is `needed`."""

    known: Pending = status.pending_restart if status else {}
    if status is None or status.state != "running" or not status.dcs.ok:
        return known
    try:
        answer = target.ask(name, ShowConfig(pending_restart=True), _APPLY_TIMEOUT_S)
    except Refused, Unavailable:
        if needed:
            raise
        return known
    return known if answer.pending_restart is None else answer.pending_restart


def _lowered(pending: Pending) -> set[str]:
    """Return the pending parameters that can take effect only after the primary's restart."""
    limits = ((name, *pending[name]) for name in STANDBY_MINIMUMS & set(pending))
    return {name for name, old, new in limits if new.isdigit() and int(new) < int(old)}


def _streams(statuses: Statuses, name: str) -> bool:
    status = statuses.by_node.get(name)
    return status is not None and status.own.state == "streaming"


def _after_replay(
    target: Target, name: str, primary: str, limit: float, streams: bool
) -> Iterator[Status]:
    """Yield the standby's status once it has replayed the primary's startup, which carries the new
    limits."""
    end: int | None = None
    steps = Steps()
    for status in Watch(target, name, steps, Timeouts(total=limit)).answers():
        own = status.own
        if status.primary != primary:
            yield status
        elif status.serving and own.replay_lsn and own.replay_lag is not None:
            replayed = parse_lsn(own.replay_lsn)
            end = end or replayed + int(own.replay_lag)
            if replayed >= end:
                yield status
        step = f"{name}: waiting until it has replayed the restart of {primary}"
        if not streams:
            step += (
                f"; if it reads the archive, `SELECT pg_switch_wal()` on {primary} speeds that up"
            )
        steps.show(step)


def restart_member(
    target: Target,
    name: str,
    before: Status | None,
    limit: float,
    *,
    terminate: bool = False,
    trial: bool = False,
    accepted: tuple[str, ...] = (),
    confirmed: Situation | None = None,
) -> None:
    """Restart a member's PostgreSQL, and wait for it. `before` is the member's status."""
    before = require_status(name, before)
    request = RestartServer(
        started_at=before.started_at,
        terminate=terminate,
        trial=trial,
        accepted=accepted if trial else (),
        confirmed=confirmed,
    )
    started = target.ask(name, request, ACCEPT_TIMEOUT_S)
    say(f"{name}: restart requested")
    steps = Steps()
    restart = replace(Operation.of(operation_kinds.RESTART, before), id=started.id)
    follow(target, restart, steps, Timeouts(total=limit))
    say(f"{name}: restarted after {steps.seconds:.1f} s")
