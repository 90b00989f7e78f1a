"""Makes a member that lacks commits the primary, if the operator accepts their loss.

Where all members that have every acknowledged commit are gone permanently, no election can end. The
operator then names the member to become the primary, and vouches that the missing members are
stopped, or cut off, until it serves. Only the operator can know that. A missing primary that runs
all the same goes on acknowledging commits, which are lost: this is the one exception to "at most
one node can acknowledge commits at a time".

The member refuses if it sees that the operator is wrong. It also holds an election, which a primary
that is alive and reaches the DCS cancels:

1. It begins an election, unless one is under way.
2. It seals and votes: its WAL is complete from then on, and what it lacks is known.
3. It leaves the others time to read the DCS and object, waits for an asynchronous primary's lease
   to expire, and then names itself as the new primary.

The new register drops the older sync sets, which nobody here can satisfy. In their place it lists
sync sets that only this member satisfies, since another one may have even fewer commits. It also
skips a term, which marks the loss: a member that comes back with the lost commits may have their
only copy, so it is cloned, which keeps its old data directory, and not rewound.

In asynchronous mode, a standby with damaged WAL takes the same steps by itself if nobody else can
take over, the old primary has certainly stopped, and the loss is within maximum_lag_on_failover.

Changes: operations.
"""

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from pgregent.core.events import AcceptLoss
from pgregent.core.failover.asynchronous import (
    leases_expired_at,
    probe_old_primary,
    required_sync_sets,
)
from pgregent.core.failover.election import (
    choose_winner,
    vote_is_eligible,
    votes,
    with_election,
    with_winner,
)
from pgregent.core.quorum import unsatisfied, wal_ends
from pgregent.core.reasons import NO_CLUSTER, Reason
from pgregent.core.register_writes import write_register
from pgregent.core.requests import why_dcs_unavailable
from pgregent.core.state import State
from pgregent.core.state.operations import AcceptingLoss
from pgregent.core.synchronous.sync_sets import make_sync_set, single_server_set
from pgregent.core.timing import (
    ALIVE_WITHIN,
    DCS_FRESH,
    GONE_AFTER,
    NEWS_WITHIN,
    STEP_TIMEOUT,
    surely_expired,
)
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record, Vote
from pgregent.core.types.register import Incarnation, Position, Register, SyncSet
from pgregent.core.wal.damaged_wal import give_up_damaged_wal, replayable_end
from pgregent.core.wal.timelines import accepted_loss


@dataclass(frozen=True, slots=True)
class Missing:
    """A member that does not answer: its last known end of WAL, and the seconds since it was last
    heard from. Either is None if it is unknown."""

    name: str
    position: Position | None
    seconds: float | None


def missing_members(state: State, register: Register) -> tuple[Missing, ...]:
    """The other members whose agents do not answer, including those known only from the register.
    Such a member may have commits that the others lack, or may still be running as a primary."""
    names = {m.name for m in register.named}
    names |= {n for n, p in state.peers.items() if p.record is not None}
    silent = sorted(n for n in names - {state.me.name, ""} if _answering(state, n) is None)
    return tuple(_missing(state, name) for name in silent)


def _answering(state: State, name: str) -> Record | None:
    return state.recent_record(name, NEWS_WITHIN)


def _missing(state: State, name: str) -> Missing:
    peer = state.peers.get(name)
    if peer is None or peer.record is None:
        return Missing(name, None, None)
    last = peer.seen_at
    seconds = state.now - last if last > float("-inf") else None
    # A standby's own key in the DCS may be much older than its high-water mark.
    ends = (peer.record.position, state.wal.high_water.get(peer.record.incarnation.id))
    return Missing(name, max((end for end in ends if end is not None), default=None), seconds)


def loss_refusal(state: State, asked: AcceptLoss) -> str:
    """Why this member refuses `failover --accept-loss`, which would promote it although it lacks
    commits; empty if it agrees. The cluster must still be as the operator saw it."""
    register = state.register
    if register is None or register.term == 0:
        return NO_CLUSTER
    if register.seq != asked.seq:
        return Reason(
            "state_changed",
            f"the cluster's state has changed in the meantime ({register.why}): run the command "
            "again",
        )
    names = tuple(m.name for m in missing_members(state, register))
    if names != asked.missing:
        return Reason(
            "state_changed",
            f"the list of unreachable members has changed ({', '.join(names) or 'nobody'}): run "
            "the command again",
        )
    return why_loss_cannot_be_accepted(state)


def why_loss_cannot_be_accepted(state: State) -> str:
    """Why this member must not be promoted now, even if the operator accepts the loss of commits;
    empty if it may be."""
    register = state.register
    if register is None or register.term == 0:
        return NO_CLUSTER
    damaged = state.postgres.damaged_wal
    if state.is_primary and not damaged:
        return Reason("is_primary", f"{state.me.name} is already the primary: {state.why}")
    if state.is_withdrawing:
        return Reason("shutting_down", "the member is shutting down or being reinitialized")
    eligible, reason = vote_is_eligible(state)
    if not eligible and (state.settings.nofailover or not damaged):
        return Reason("not_eligible", f"{state.me.name} cannot be promoted: {reason}")
    return why_dcs_unavailable(state) or _objection(state, register)


def _objection(state: State, register: Register) -> str:
    """Why the other members rule out promoting this one with a loss of commits; empty if they do
    not. Another member may have more WAL, a missing one may be alive, or no loss may be needed."""
    mine = state.server.vote.position if state.server.vote is not None else state.postgres.position
    if state.postgres.damaged_wal:
        mine = replayable_end(state.postgres)
    if mine is None:
        return Reason(
            "wrong_state",
            f"{state.me.name} has not found the end of its WAL yet: run the command again",
        )
    answering = [r for n in sorted(state.peers) if (r := _answering(state, n)) is not None]
    for record in answering:
        is_kept = record.incarnation.name == register.kept_member
        if not is_kept and (why := _why_other_is_better(record, mine)):
            return why
    if not unsatisfied_sync_sets(state, register):
        when = "once the cluster is resumed" if state.settings.paused else "automatically"
        return Reason(
            "no_loss",
            "no commits need to be lost: the reachable members have all of them, and will elect "
            f"a primary {when}",
        )
    return _why_still_alive(state, (m.name for m in missing_members(state, register)))


def unsatisfied_sync_sets(state: State, register: Register) -> tuple[SyncSet, ...]:
    """The synchronous standby sets in the register of which too few members answer with intact WAL.
    Commits acknowledged under such a set may be missing on every reachable member."""
    records = (_answering(state, name) for name in state.peers)
    standbys = (r for r in records if r is not None and r.state is PgState.STANDBY)
    ends = wal_ends(r for r in standbys if not r.damaged_wal)
    if not state.postgres.damaged_wal:
        ends[state.me] = state.postgres.position
    return unsatisfied(register, ends)


def _why_other_is_better(record: Record, mine: Position) -> str:
    name = record.incarnation.name
    if record.state is PgState.ABSENT or record.lacks_storage:
        return ""
    if record.state is not PgState.STANDBY:
        return Reason(
            "better_candidate",
            f"the agent of {name} is running, and its PostgreSQL ({record.state.value}) may have "
            f"all commits: start PostgreSQL there, or stop the agent of {name} permanently",
        )
    if (end := replayable_end(record)) is None:
        return Reason(
            "wrong_state", f"{name} has not found the end of its WAL yet: run the command again"
        )
    if end > mine:
        return Reason(
            "better_candidate", f"{name} has more WAL: make {name} the primary, or stop its agent"
        )
    return ""


def _why_still_alive(state: State, missing: Iterable[str]) -> str:
    for name in missing:
        peer = state.peers.get(name)
        if peer is None:
            continue
        ago = state.now - max(peer.beat_changed_at, peer.probed_ok_at)
        if ago < ALIVE_WITHIN:
            return Reason(
                "still_running",
                f"{name} was still alive {ago:.0f} s ago: stop it, then run the command again",
            )
    return ""


def begin_accepted_loss(state: State, asked: AcceptLoss) -> None:
    """Begin to promote this member for `failover --accept-loss`, or log why that is refused."""
    state.operations.last.accepted_loss_failure = refusal = loss_refusal(state, asked)
    if refusal:
        state.announce("refused", f"failover: {refusal}")
        return
    _begin(state, AcceptingLoss(since=state.now, request=asked))


def _begin(state: State, operation: AcceptingLoss) -> None:
    state.operations.accepted_loss = operation
    state.announce("failover", f"{_describe_loss(operation)}; this member will be promoted")


def _may_give_up_damaged_wal(state: State, register: Register) -> bool:
    """Whether this standby may discard its WAL from a damaged record onward, and take over without
    an operator. That needs an asynchronous failover that no other voter can win, and a loss within
    maximum_lag_on_failover."""
    repair = state.server.repair
    end = state.postgres.position
    if not (register.electing and state.postgres.damaged_wal) or repair is None or end is None:
        return False
    if state.now - repair.since < STEP_TIMEOUT or state.settings.paused:
        return False
    cast = votes(state, register)
    if state.me not in cast or any(vote.eligible for vote in cast.values()):
        return False
    counted = required_sync_sets(state, register, cast)[0]
    never_served = state.durable.promoted != register.term
    if counted == register or not all(
        r.primary == state.me and never_served for r in counted.sync_sets
    ):
        return False
    reported = (state.wal.reported_ends.get(r.primary.id, end) for r in register.sync_sets)
    newest = max(end, *reported, *(vote.position for vote in cast.values()))
    lost = newest.lsn - state.postgres.replay_lsn
    allowed = newest.timeline == end.timeline and lost <= state.settings.maximum_lag
    return allowed and not why_loss_cannot_be_accepted(state)


def plan_accepted_loss(state: State) -> None:
    """Take the next step to promote this member although commits are lost: start an election, then
    record this member as its winner. The ordinary election code casts the vote in between."""
    operation = state.operations.accepted_loss
    register = state.register
    if register is None:
        return
    if operation is None:
        if _may_give_up_damaged_wal(state, register):
            missing = tuple(m.name for m in missing_members(state, register))
            _begin(
                state,
                AcceptingLoss(
                    since=state.now, request=AcceptLoss(register.seq, missing), automatic=True
                ),
            )
        return
    asked = operation.request
    if state.is_primary and not state.postgres.damaged_wal:
        state.operations.accepted_loss = None
        return
    limit = GONE_AFTER + surely_expired(register.longest_lease)
    if register.seq > asked.seq + 1 or (register.seq > asked.seq and not register.electing):
        _cancel(state, Reason("election_ended", f"the cluster's state has changed: {register.why}"))
    elif state.now - operation.since > limit:
        _cancel(state, Reason("timed_out", f"not finished within {limit:.0f} s: {state.why}"))
    elif state.postgres.damaged_wal:
        operation.restarts = True
        give_up_damaged_wal(state)
    elif operation.restarts and state.postgres.position is None:
        pass
    elif not register.electing:
        if why := why_loss_cannot_be_accepted(state):
            _cancel(state, why)
            return
        state.explain(
            "accepting_loss",
            "failover with accepted loss: starting an election, which a live primary can cancel",
        )
        write_register(state, with_election(register, _describe_loss(operation)))
    elif state.server.vote is not None and state.server.vote.round == register.round:
        _elect_self(state, register, operation)


def _describe_loss(operation: AcceptingLoss) -> str:
    if operation.automatic:
        return "damaged WAL is given up, since the loss is within maximum_lag_on_failover"
    names = ", ".join(operation.request.missing)
    lost = f"commits that only {names} has" if names else "commits that no member has any more"
    return f"the operator accepts the loss of {lost}"


def _elect_self(state: State, register: Register, operation: AcceptingLoss) -> None:
    if why := _why_not_best(state, register) or _objection(state, register):
        _cancel(state, why)
        return
    if waiting := _why_wait(state, register, operation):
        state.explain("accepting_loss", f"failover with accepted loss: {waiting}")
    elif choose_winner(register, cast := votes(state, register)) is None:
        write_register(state, with_loss_accepted(state, register, cast, _describe_loss(operation)))


def _why_wait(state: State, register: Register, operation: AcceptingLoss) -> str:
    """What this member still waits for; empty if nothing. An asynchronous primary that is cut off
    cannot object, and may commit until its lease ends."""
    began = max(state.dcs.register_seen_at, state.server.voted_at)
    over = leases_expired_at(state, register, register.sync_sets, began)
    primaries = {sync_set.primary for sync_set in register.sync_sets if sync_set.lease} - {state.me}
    # An election that is older than an automatic operation has outlasted the lease already.
    has_expired = operation.automatic and register.seq == operation.request.seq
    if not has_expired:
        doubts = [probe_old_primary(state, primary, over) for primary in sorted(primaries)]
        if primaries and state.now < over:
            left = _rounded_up(over - state.now)
            return f"waiting for the old primary's lease to expire, in {left} s at most"
        if doubt := next(filter(None, doubts), None):
            return doubt
    if state.now < state.dcs.register_seen_at + DCS_FRESH:
        return "waiting in case a live primary cancels the election"
    return ""


def _rounded_up(seconds: float) -> int:
    """The seconds in coarse steps, because the command prints each new status."""
    step = 30 if seconds > 60 else 5
    return step * math.ceil(seconds / step)


def _why_not_best(state: State, register: Register) -> str:
    """Why this member is not the best of the reachable voters to promote with a loss of commits,
    for example because another has more WAL; empty if it is the best."""
    assert state.server.vote is not None
    only_mine = replace(register, sync_sets=(make_sync_set(state, state.me, ()),))
    missing = {member.name for member in missing_members(state, register)}
    cast = {m: vote for m, vote in votes(state, register).items() if m.name not in missing}
    best = choose_winner(only_mine, cast)
    if best is None:
        unknown = "this member's WAL is on a timeline that no known primary wrote"
        return Reason("not_eligible", state.server.vote.reason or unknown)
    if state.server.vote.eligible and cast[best].position == state.server.vote.position:
        return ""
    return Reason("better_candidate", f"{best.name} has more WAL: make {best.name} the primary")


def _cancel(state: State, why: str) -> None:
    state.operations.accepted_loss = None
    state.operations.last.accepted_loss_failure = why
    state.announce("refused", f"failover: cancelled: {why}")


def with_loss_accepted(
    state: State, register: Register, cast: Mapping[Incarnation, Vote], why: str
) -> Register:
    """The register that makes this member the primary, and skips a term number to mark that commits
    were lost. It lists two synchronous standby sets without standbys: the new primary then has to
    drop the first set, and that write records the LSN at which its timeline begins."""
    skipped = 1 + max([register.newest_term, *(v.newest_history for v in cast.values())])
    unused = f"this timeline was left unused to mark a loss: {why}"
    mark = accepted_loss(skipped, cast[state.me].position.lsn, unused, state.epoch)
    marked = replace(register, terms=(*register.terms, mark))
    alone = single_server_set(state, state.me)
    if (operation := state.operations.accepted_loss) is not None and operation.automatic:
        alone = make_sync_set(state, state.me, ())
    sync_sets = (replace(alone, strict=not alone.strict), alone)
    return replace(with_winner(state, marked, state.me, cast, why), sync_sets=sync_sets)
