"""A running primary sets synchronous_standby_names, confirms the setting with a test commit (the
barrier), and then accepts writes. It also tracks how steadily each standby streams, to decide when
that standby may become synchronous.

Changes: durable, process, role, server.
"""

from dataclasses import replace

from pgregent.core.effects import AdmitClients, ApplySyncSet
from pgregent.core.failover.early_votes import release_stranded_voters
from pgregent.core.fencing.lease import has_lease, is_deadline_confirmed
from pgregent.core.minor_releases import with_primary_version
from pgregent.core.primary.giving_way import others_could_take_over
from pgregent.core.reasons import Reason
from pgregent.core.register_writes import write_register
from pgregent.core.replication.slots import maintain_slots
from pgregent.core.replication.stale_walsenders import end_stale_walsenders
from pgregent.core.requests import commit_barrier, probe, request
from pgregent.core.state import State
from pgregent.core.state.roles import Primary, Stream
from pgregent.core.synchronous.sites import awaits_sites, cross_site_mode
from pgregent.core.synchronous.sync_sets import (
    application_names,
    awaits_first_standby,
    desired_sync_set,
    streaming_members,
    synchronous_standby_names,
    waits_only_for_predecessor,
    with_old_sets_dropped,
    with_set_appended,
)
from pgregent.core.timing import CATCH_UP_LIMIT, REJOINING
from pgregent.core.types.durable import Stage
from pgregent.core.types.register import ANALYZING, Incarnation, Register, SyncSet
from pgregent.core.types.settings import CrossSite
from pgregent.core.wal.timelines import is_takeover_complete

_AWAITS_GUARD = Reason(
    "changing_sync_set", "waiting until the guard process knows when to suspend PostgreSQL"
)
CAUGHT_UP = 16 << 20
"""Bytes of WAL by which a standby may lag and still count as caught up enough to become
synchronous."""


def serve(state: State, role: Primary, register: Register) -> None:
    role.requests_failover = _cannot_open(state, register)
    sync_set = register.sync_set
    if state.durable.promoted != register.term or state.durable.stage is not Stage.NONE:
        # The promotion's answer was lost, or somebody promoted it manually just when the register
        # named it: this WAL is the term's.
        state.durable = replace(
            state.durable, promoted=register.term, promoting=0, stage=Stage.NONE
        )
        state.process.promotions_failed = 0
    changing = len(register.sync_sets) > 1
    if sync_set.asynchronous and changing and not is_deadline_confirmed(state, sync_set):
        # From here on, others rely on the guard.
        state.why = _AWAITS_GUARD
    elif awaits_first_standby(state, role, sync_set):
        state.explain("waiting_for_standby", "waiting for a first synchronous standby to connect")
    elif state.server.applied != sync_set:
        state.explain(
            "changing_sync_set", f"setting synchronous_standby_names, so that {sync_set.effect}"
        )
        apply_sync_set(state, register)
    elif state.server.confirmed != sync_set and _needs_no_barrier(state, register):
        state.server.confirmed = sync_set
    elif state.server.confirmed != sync_set:
        state.explain(
            "waiting_for_standby",
            f"waiting for a test commit (barrier) to confirm that {sync_set.effect}",
        )
        commit_barrier(state, sync_set, register.term)
    elif len(register.sync_sets) > 1 and not is_deadline_confirmed(state, sync_set):
        state.why = _AWAITS_GUARD
    elif len(register.sync_sets) > 1 and not _resumes_without_dcs(state, register):
        state.explain(
            "changing_sync_set",
            f"the change of synchronous standbys is complete: {sync_set.effect}",
        )
        write_register(state, _with_fork_point(role, with_old_sets_dropped(register, state.why)))
    elif state.server.closed_to_clients:
        state.explain(
            "restarting", "all local commits are replicated: opening PostgreSQL to clients"
        )
        request(state, AdmitClients())
    elif not state.server.opened:
        _open(state, role, register)
    else:
        state.explain("primary", f"primary of term {register.term}; {sync_set.effect}")
        if not has_lease(state):
            state.explain("suspended", "waiting for the DCS or the standbys to renew the lease")
    for member in sync_set.members:
        if state.peer(member.name).closed:
            probe(state, member.name)
    _update_sync_set(state, role, register)
    _record_version(state, register)
    release_stranded_voters(state, register)
    maintain_slots(state, role)
    end_stale_walsenders(state)


def _record_version(state: State, register: Register) -> None:
    """Record this primary's release if no other write has, as after an adoption."""
    if state.server.opened and state.dcs.ok and with_primary_version(state, register) != register:
        write_register(state, replace(register, seq=register.seq + 1))


def _needs_no_barrier(state: State, register: Register) -> bool:
    """Whether every member of the newest set is known to have all earlier commits, while a barrier
    might wait for a standby forever. A strict set has no member but this primary."""
    return register.sync_set.strict or waits_only_for_predecessor(state, register)


def _resumes_without_dcs(state: State, register: Register) -> bool:
    """Whether a restarted agent lets its running primary keep serving while the DCS is unreachable,
    although the register shows an unfinished change of this primary's synchronous standbys."""
    takes_over = not state.process.is_own and not state.server.opened
    return takes_over and not state.dcs.ok and is_takeover_complete(register)


def _cannot_open(state: State, register: Register) -> bool:
    """Whether this new primary should give way to another member because it cannot reach the DCS.
    It cannot complete its takeover without a DCS write, and another eligible member could."""
    since = max(state.dcs.register_seen_at, state.process.started_at, state.started_at)
    late = state.now - since >= state.settings.startup_grace
    if state.server.opened or not late or state.settings.paused or state.dcs.ok:
        return False
    others = any(r.dcs_ok and r.eligible for r in state.recent_records())
    return others and others_could_take_over(state, register, state.me)


def apply_sync_set(state: State, register: Register) -> None:
    sync_set = register.sync_set
    empty = not synchronous_standby_names(sync_set)
    checkpoint = state.process.names_were_empty and not empty
    # An older sync set of k = 0 may have been dropped while a walsender slept through it all.
    effect = ApplySyncSet(sync_set=sync_set, checkpoint=checkpoint, all_walsenders=sync_set.k > 1)
    request(state, effect, preempt=isinstance(state.running_effect, ApplySyncSet))


def _with_fork_point(role: Primary, register: Register) -> Register:
    """The register with the parent timeline and the LSN at which this primary's timeline really
    began, as its promotion reported them."""
    promotion = role.promotion
    if promotion is None:
        return register
    terms = tuple(
        replace(t, start=promotion.start, parent=promotion.parent)
        if t.term == promotion.timeline
        else t
        for t in register.terms
    )
    return replace(register, terms=terms)


def _open(state: State, role: Primary, register: Register) -> None:
    state.server.opened = True
    state.process.start_failures = 0
    role.wal_verified = False
    state.process.has_served = True
    role.fenced_on = -1
    why = f"accepting writes as the primary of term {register.term}"
    upgrade = register.committed_upgrade
    # A restore is followed by two writes: the old cluster's end, and the one before a start.
    is_new = register.restore is not None and register.seq == register.restore.id + 2
    if role.restarted and not (is_new or (upgrade is not None and upgrade.phase == ANALYZING)):
        why = "restarted as the primary, because no standby had taken over"
    state.explain("primary", f"primary of term {register.term}; {register.sync_set.effect}")
    if state.process.is_own:
        state.announce("primary", why)
    else:
        why = f"a new agent took over the running primary of term {register.term}"
        state.announce("resume", why)


def _update_sync_set(state: State, role: Primary, register: Register) -> None:
    # When all members stop, the set stays, so that any of them can take over after the next start.
    if _all_stop(state, register.sync_set) or awaits_sites(state, register):
        return
    streaming = streaming_members(state)
    _note_streams(state, role, register.sync_set, streaming)
    early = _too_early_to_join(state, role, register.sync_set, streaming)
    wanted, why = desired_sync_set(state, streaming - early)
    if wanted == register.sync_set:
        role.announced_sync_set = None
        return
    met = sum(m in streaming for m in register.sync_set.members) >= register.sync_set.k
    met = met and not awaits_first_standby(state, role, register.sync_set)
    if len(register.sync_sets) > 1 and met:
        return
    if state.dcs.cas is None:
        write_register(state, with_set_appended(register, wanted, f"{why}; now {wanted.effect}"))
        if state.dcs.cas is not None and role.announced_sync_set != wanted:
            role.announced_sync_set = wanted
            state.announce("rule", f"{why}; now {wanted.effect}")


def _all_stop(state: State, sync_set: SyncSet) -> bool:
    """Whether the whole cluster stops, or this primary and all standbys of `sync_set` were each
    told to shut down."""
    if state.operations.leaving is None:
        return False
    records = (state.last_record(member.name) for member in sync_set.members)
    return state.operations.cluster_stops or all(r is not None and r.leaving for r in records)


def _note_streams(
    state: State, role: Primary, sync_set: SyncSet, streaming: frozenset[Incarnation]
) -> None:
    """Record since when each standby has been streaming, and count how often each was removed from
    the synchronous standby set while it was not streaming."""
    for member in streaming:
        stream = role.streams.setdefault(member.name, Stream(member=member))
        since = stream.since if stream.member == member else float("inf")
        stream.since = min(since, state.now)
        stream.member = member
    for stream in role.streams.values():
        if stream.member not in streaming:
            stream.since = float("inf")
        if state.now - stream.removed_at >= state.settings.damping_period:
            stream.removals = 0
        was_member = stream.is_member
        stream.is_member = stream.member in sync_set.members
        if was_member and not stream.is_member and stream.member not in streaming:
            stream.removals = stream.removals + 1
            stream.removed_at = state.now


def _too_early_to_join(
    state: State, role: Primary, sync_set: SyncSet, streaming: frozenset[Incarnation]
) -> frozenset[Incarnation]:
    """The streaming standbys that must not become synchronous yet, because they lag or keep
    disconnecting. This applies only if standbys are chosen by site, and the current set works. A
    newcomer could then displace all others, and commits would wait for it alone."""
    works = 0 < sync_set.k <= sum(member in streaming for member in sync_set.members)
    if not works or cross_site_mode(state, state.me.name) is CrossSite.ANY:
        return frozenset()
    new = streaming - set(sync_set.members)
    return frozenset(member for member in new if not _is_ready(state, role.streams[member.name]))


def _is_ready(state: State, stream: Stream) -> bool:
    """Whether this standby has streamed long enough to become synchronous. The wait grows with
    repeated removals. A lagging standby waits at most CATCH_UP_LIMIT longer, since its lag would
    only grow while commits do not wait for it."""
    pause = REJOINING.pause(stream.removals - 1) if stream.removals > 1 else 0.0
    waited = state.now - stream.since - pause
    end = state.postgres.position
    names = application_names(state, stream.member)
    senders = (w for w in state.postgres.walsenders if w.application_name.lower() in names)
    lag = end.lsn - max((w.flush_lsn for w in senders), default=0) if end is not None else 0
    return waited >= (0.0 if lag <= CAUGHT_UP else CATCH_UP_LIMIT)
