"""Elections under asynchronous replication.

An asynchronous primary can keep acknowledging commits after its standbys have disconnected to vote.
So a member that lacks commits is promoted only after the old primary's lease has expired. That
lease is renewed by the DCS, or by all standbys together, and a standby that has voted no longer
renews it (tests/core/models/lease.py). The short lease (core/fencing/short_lease.py) can end the
wait earlier. If the old primary's agent responds, the members first wait a limited time for its
vote, so that they can fetch its last commits.

Changes: wal.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from pgregent.core.failover.damping import earliest_replacement
from pgregent.core.failover.subscriptions import is_sending_wal, offers_wal
from pgregent.core.fencing.short_lease import promised_suspension
from pgregent.core.quorum import unsatisfied
from pgregent.core.reasons import Reason
from pgregent.core.requests import probe
from pgregent.core.state import State
from pgregent.core.timing import (
    CATCH_UP_LIMIT,
    DRIFT,
    GUARD_TIME,
    HEARD_WITHIN,
    RECOVERY_LIMIT,
    STEP_TIMEOUT,
    suspect_primary_after,
)
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record, Vote
from pgregent.core.types.register import Incarnation, Register, SyncSet


def note_reported_wal_ends(state: State, record: Record) -> None:
    """Remember the end of WAL that asynchronous primaries report. If such a primary falls silent,
    its last report shows how much WAL a failover would lose."""
    register = state.register
    if register is None or not any(sync_set.asynchronous for sync_set in register.sync_sets):
        return
    ends = {**record.reported_wal_ends}
    if record.position is not None and record.state is PgState.PRIMARY:
        ends[record.incarnation.id] = record.position
    elif record.vote is not None:
        ends[record.incarnation.id] = record.vote.position
    for identity, end in ends.items():
        state.wal.reported_ends[identity] = max(end, state.wal.reported_ends.get(identity, end))


def votes_from_disk(state: State, register: Register) -> bool:
    """Whether this former primary, which was asynchronous or has subscriptions, should vote by
    reading its WAL files, while PostgreSQL stays stopped. A standby then fetches the missing WAL
    from this member's disk, and is promoted. If the election takes too long, this member starts its
    server to be a candidate itself."""
    is_needed = _is_asynchronous_primary(state, register.sync_sets) or offers_wal(state)
    if not is_needed or state.postgres.state is not PgState.STOPPED:
        return False
    early = state.now - state.dcs.register_seen_at < STEP_TIMEOUT
    vote = state.server.vote
    # A failed start resets the vote and `wal_end_unreadable`: then the member votes once more.
    voted = vote is not None and vote.round == register.round
    able = not voted and not state.server.wal_end_unreadable
    return (
        early or able or (voted and is_sending_wal(state))
    ) and state.durable.stage is Stage.NONE


def _is_asynchronous_primary(state: State, sync_sets: tuple[SyncSet, ...]) -> bool:
    return any(sync_set.asynchronous and sync_set.primary == state.me for sync_set in sync_sets)


def without_silent_primaries(
    state: State, register: Register, cast: Mapping[Incarnation, Vote]
) -> Mapping[Incarnation, Vote]:
    """Return an election's votes, `cast`, without that of any old asynchronous primary that has
    fallen silent since it voted, so that the election does not wait for WAL that nobody can
    fetch."""
    writers = {r.primary for r in register.sync_sets if r.asynchronous and r.primary != state.me}
    silent = {w for w in writers & cast.keys() if state.recent_record_or_dcs(w.name) is None}
    return {m: vote for m, vote in cast.items() if m not in silent} if silent else cast


def required_sync_sets(
    state: State, register: Register, cast: Mapping[Incarnation, Vote]
) -> tuple[Register, Reason | None]:
    """Decide whether an election may give up the last commits of an old asynchronous primary.

    If that primary has certainly stopped, and the loss is within maximum_lag_on_failover, return
    the register without that primary's sync sets. Otherwise return the register unchanged, together
    with the reason for waiting, if there is one.
    """
    if state.votes_early:
        return register, None  # No lease ends while the DCS shows no election.
    lacking = unsatisfied(register, {m: vote.position for m, vote in cast.items() if vote.eligible})
    lost = tuple(r for r in lacking if r.lease and r.primary not in cast)
    began = max((_voted_at(state, sync_set, cast) for sync_set in lost), default=float("inf"))
    if _is_asynchronous_primary(state, lost):
        return register, Reason(
            "waiting_for_old_primary",
            "this former primary has all commits, and will vote once it has found the end of its "
            "WAL",
        )
    if began == float("inf"):
        return register, None
    if why := _why_wait_for_primary(state, register, lost, max(began, state.dcs.register_seen_at)):
        return register, why
    behind = missing_wal_bytes(state, register, cast)
    if behind > state.settings.maximum_lag:
        return register, Reason(
            "lag_blocks_failover",
            f"failover is blocked: the standbys lack {behind} bytes of the WAL of {_names(lost)}, "
            f"and maximum_lag_on_failover is {state.settings.maximum_lag}; start {_names(lost)} "
            "again, and only if that is impossible, run `pgregent failover --accept-loss`",
        )
    return replace(register, sync_sets=tuple(r for r in register.sync_sets if r not in lost)), None


def missing_wal_bytes(state: State, register: Register, cast: Mapping[Incarnation, Vote]) -> int:
    """How many bytes of WAL an asynchronous failover would lose: the distance from the best voter's
    end of WAL to the last position reported by an old primary that has not voted."""
    ends = [v.position for m, v in cast.items() if v.eligible or can_fetch_from(state, m)]
    missing = {r.primary.id for r in register.sync_sets if r.asynchronous and r.primary not in cast}
    reported = max(
        (end for i, end in state.wal.reported_ends.items() if i in missing), default=None
    )
    if reported is None or not ends or max(ends) >= reported:
        return 0
    end = max(ends)
    if end.timeline == reported.timeline:
        return reported.lsn - end.lsn
    fork = next((t.start for t in register.terms if t.term == reported.timeline), end.lsn)
    return max(0, reported.lsn - min(end.lsn, fork))


def can_fetch_from(state: State, source: Incarnation) -> bool:
    """Whether it is still worth waiting for a candidate to fetch missing WAL from the voter
    `source`: that voter is still heard, and the election has not taken too long."""
    heard = source == state.me or state.recent_record_or_dcs(source.name) is not None
    lease = state.register.longest_lease if state.register else 0.0
    return heard and state.now - state.dcs.register_seen_at < lease + CATCH_UP_LIMIT


def _voted_at(state: State, sync_set: SyncSet, cast: Mapping[Incarnation, Vote]) -> float:
    """When the first standby of `sync_set` is known to have voted; inf if none has. From then on,
    the standbys no longer renew the old asynchronous primary's lease."""
    voters = [m for m in sync_set.members if m in cast]
    times = [
        state.server.voted_at if m == state.me else state.peer(m.name).voted_at for m in voters
    ]
    return min(times, default=float("inf"))


def _why_wait_for_primary(
    state: State, register: Register, lost: tuple[SyncSet, ...], began: float
) -> Reason | None:
    """Why the election must still wait for the old primary of the asynchronous sync sets `lost`:
    that primary may yet vote, or may still acknowledge commits. None if the wait is over."""
    heard_within = suspect_primary_after(state.settings, asynchronous=True)
    for primary in (sync_set.primary for sync_set in lost):
        record = state.recent_record(primary.name, heard_within)
        if record is None or record.incarnation != primary:
            continue
        if record.state is PgState.ABSENT and not record.awaits_disk:
            continue
        if record.stalled:
            continue  # It may never be able to read its disk.
        recovers = record.state is PgState.STARTING
        limit = state.settings.primary_start_timeout if recovers else RECOVERY_LIMIT
        if state.now - max(began, state.peer(primary.name).returned_at) < limit:
            return Reason(
                "waiting_for_old_primary",
                f"waiting for the vote of {primary.name}, which has all commits",
            )
    over = leases_expired_at(state, register, lost, began)
    over = max(over, earliest_replacement(state, register))
    probes = (why for r in lost if (why := probe_old_primary(state, r.primary, over)))
    why = next(probes, None) if state.now >= over - HEARD_WITHIN else None
    if state.now < over:
        return Reason(
            "waiting_for_old_primary",
            f"waiting for the lease of {_names(lost)} to expire, to prevent split brain "
            "(asynchronous replication)",
        )
    return why


def leases_expired_at(
    state: State, register: Register, sync_sets: Iterable[SyncSet], began: float
) -> float:
    """The time by which the asynchronous primaries of `sync_sets` must have stopped serving, if
    nothing has renewed their leases (their time-limited right to serve) since `began`."""
    over = began + max(sync_set.lease for sync_set in sync_sets) * DRIFT
    return min(over, promised_suspension(state, register)) + GUARD_TIME


def probe_old_primary(state: State, primary: Incarnation, over: float) -> Reason | None:
    """Check that PostgreSQL on the old `primary` has stopped. Its guard had to stop it by
    the time `over`, but the guard may have died. Returns a reason to keep waiting, or None if the
    server does not answer, or if that member has a new identity, as after a clone."""
    record = state.recent_record_or_dcs(primary.name)
    peer = state.peer(primary.name)
    if record is not None and record.incarnation != primary:
        return None
    probe(state, primary.name)
    if peer.probed_bad_at >= max(over - HEARD_WITHIN, peer.probed_ok_at):
        return None
    if peer.probed_ok_at < over:
        return Reason(
            "waiting_for_old_primary", f"checking whether PostgreSQL still runs on {primary.name}"
        )
    return Reason(
        "old_primary_runs",
        f"failover is blocked: PostgreSQL still runs on the old primary {primary.name}; stop it, "
        "or start its agent",
    )


def _names(lost: tuple[SyncSet, ...]) -> str:
    return " and ".join(sorted({sync_set.primary.name for sync_set in lost}))
