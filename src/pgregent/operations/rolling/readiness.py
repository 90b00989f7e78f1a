"""Decides whether a member does its job again after its turn, so that the next one can stop."""

from collections.abc import Iterable
from dataclasses import dataclass

from pgregent.common.messages.status import MemberStatus, Status
from pgregent.common.utilities.wal_names import parse_lsn
from pgregent.core.reasons import Reason

NOT_STREAMING = "not_streaming"
CATCHING_UP = "catching_up"


@dataclass(frozen=True, slots=True, kw_only=True)
class Duty:
    """What a member did before it was stopped, and so has to do again."""

    has_streamed: bool = False
    """It is also true for a leader, which has to stream if it comes back as a standby."""
    received: int = 0
    """The end of its WAL. PostgreSQL connects only after it has replayed that much."""
    sync_set_size: int = 0
    """The size of the synchronous standby set, if the member was in it."""
    catch_up_to: int = 0
    """The end of the primary's WAL after the member's turn. On a busy cluster, the lag itself may
    never be zero."""


def duty_of(status: Status | None, usual_size: int) -> Duty:
    """Return what the member must do again after its turn. `usual_size` is that of the synchronous
    standby set when the procedure began. The set is larger for a while if a standby has stood in
    for another."""
    if status is None:
        return Duty()
    own = status.own
    confirming = sync_set(status)
    is_confirming = own.incarnation in confirming
    return Duty(
        has_streamed=works(status),
        received=parse_lsn(own.receive_lsn) if own.receive_lsn else 0,
        sync_set_size=min(usual_size, len(confirming)) if is_confirming else 0,
    )


def works(status: Status | None) -> bool:
    """True for a leader that runs, and for a standby that streams."""
    if status is None or status.state != "running":
        return False
    return status.name == status.leader or status.own.state == "streaming"


def is_broken(status: Status | None) -> bool:
    """Like `not works`, but a standby with the tag nostream only has to run."""
    if status is not None and status.tags.get("nostream"):
        return status.state != "running"
    return not works(status)


def why_not_back(name: str, status: Status | None, duty: Duty, *, is_relied_on: bool) -> str:
    """Say what the member does not do yet; empty if it is back. If it `is_relied_on`, another
    member is about to stop. Then it must be able to take over, even if it could not before."""
    if status is None:
        return Reason("no_answer", f"the agent of {name} does not answer")
    own = status.own
    if status.state != "running":
        return Reason("not_running", f"{name} does not run: {own.why}")
    if status.name == status.leader:
        is_open = status.serving or status.primary != name
        return "" if is_open else Reason("not_serving", f"{name} does not serve: {own.why}")
    if status.tags.get("nostream"):
        return ""
    is_needed = is_relied_on and (status.may_take_over or duty.sync_set_size > 0)
    if own.state != "streaming":
        if is_needed or (duty.has_streamed and not _replays_own_wal(status, duty)):
            return Reason(NOT_STREAMING, f"{name} does not stream: {own.why}")
        return ""
    return _why_behind(status, own, duty) if is_needed else ""


def _why_behind(status: Status, own: MemberStatus, duty: Duty) -> str:
    """Say why a standby has not caught up yet. A synchronous one must return to its set, unless
    another one keeps its place, as sites, priorities and cascading can require."""
    name = own.name
    confirming = sync_set(status)
    is_changing = status.register is not None and len(status.register.sync_sets) > 1
    if is_changing or (own.incarnation not in confirming and len(confirming) < duty.sync_set_size):
        return Reason(CATCHING_UP, f"{name} is not a synchronous standby again: {own.why}")
    if own.receive_lag != 0 and parse_lsn(own.receive_lsn or "0/0") < duty.catch_up_to:
        return Reason(CATCHING_UP, f"{name} has not caught up with the primary")
    return ""


def wal_end(members: Iterable[MemberStatus]) -> int:
    """Return the end of the primary's WAL according to the standbys' lags; 0 if it is unknown."""
    ends = (
        parse_lsn(one.receive_lsn) + one.receive_lag
        for one in members
        if one.receive_lsn and one.receive_lag is not None
    )
    return max(ends, default=0)


def sync_set(status: Status) -> set[str]:
    """Return the incarnations in the newest synchronous standby set."""
    sync_sets = status.register.sync_sets if status.register else ()
    return {member.id for newest in sync_sets[-1:] for member in newest.members}


def _replays_own_wal(status: Status, duty: Duty) -> bool:
    """Whether the standby still replays the WAL that it had, which takes hours if it is delayed."""
    return 0 < status.work.replayed < duty.received
