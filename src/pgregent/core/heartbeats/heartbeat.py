"""Sends this member's heartbeats: directly to the other agents (over the channel), and through this
member's key in the DCS.

Changes: heartbeats, served_at.
"""

from dataclasses import replace

from pgregent import __version__
from pgregent.core.effects import Clone, Publish, PutMember, Rewind, Start, Stop
from pgregent.core.failover.futility import is_failover_futile
from pgregent.core.failover.subscriptions import offers_wal
from pgregent.core.fencing.agent_restart import awaited_term
from pgregent.core.fencing.lease import grant_for, has_lease
from pgregent.core.fencing.watchdog import own_watchdog_tolerance
from pgregent.core.fitness.collations import collation_problems
from pgregent.core.fitness.health import (
    do_sessions_fail,
    is_eligible,
    is_position_old,
    is_stalled,
    unresponsive_for,
)
from pgregent.core.fitness.scripts import script_steps
from pgregent.core.fitness.sound_preference import unfit_by_comparison
from pgregent.core.heartbeats.announced_work import (
    ended_operation,
    note_operation,
    running_operation,
)
from pgregent.core.heartbeats.audience import accepts_slow_beats, slow_heartbeat_peers
from pgregent.core.heartbeats.problems import problems, release_problems
from pgregent.core.intervals import delay_after, interval, until_next_beat
from pgregent.core.minor_releases import minor_release_problems
from pgregent.core.pace import is_settled
from pgregent.core.primary.admission import admits_clients
from pgregent.core.primary.in_place_restore import has_restored_data, is_restored
from pgregent.core.replacement import in_force
from pgregent.core.replication.stale_walsenders import lacks_stream
from pgregent.core.retries import awaits_clone, failing_work
from pgregent.core.routing.poolers import pause_request
from pgregent.core.routing.readers import takes_reads
from pgregent.core.state import State
from pgregent.core.state.roles import Standby
from pgregent.core.synchronous.site_problems import site_problems
from pgregent.core.timing import (
    EARLY,
    HEARD_WITHIN,
    HEARTBEAT,
    LATE_AFTER,
    PUT_EVERY,
    RESPONSE_GAP,
    RETRY_AFTER,
    SLOW_HEARTBEAT,
    STALL,
)
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import NOBODY, Position, Register

IDLE_WAL = 64
"""WAL growth of up to this many bytes does not justify rewriting a member's key in the DCS. Even an
idle PostgreSQL logs a small record of running transactions some seconds after its last commit."""
KEEP_BEATS = 128


def serving(state: State) -> bool:
    """Whether this member reports that it serves writes: it is the running primary, is open to
    clients, has a valid lease, and knows of no election."""
    register = state.register
    return (
        register is not None
        and state.is_primary
        and not register.electing
        and state.server.opened
        and not (state.operations.holding or state.server.closed_to_clients)
        and state.postgres.state is PgState.PRIMARY
        and has_lease(state)
    )


def record_of(state: State) -> Record:
    """Describe this member's current state as a heartbeat, without advancing the heartbeat's
    number."""
    settings = state.settings
    postgres = state.postgres
    short_lease = state.server.short_lease
    heard = {
        name: peer.record.beat
        for name, peer in state.peers.items()
        if peer.record is not None and not peer.closed and peer.heard_at > float("-inf")
    }
    answered_ago = 0.0
    if postgres.answered_at and postgres.state is not PgState.STOPPED:
        answered_ago = round(unresponsive_for(state), 1)
    # A walreceiver that came back to a new primary by itself may have left a gap in the WAL. Only
    # once `Follow` has closed the gap may commits rest on this member.
    follows_term = state.register is not None and state.server.upstream_term == state.register.term
    return Record(
        incarnation=state.me,
        beat=state.heartbeats.beat,
        state=postgres.state,
        position=postgres.position,
        replay_lsn=postgres.replay_lsn,
        streaming=postgres.streaming,
        upstream_timeline=postgres.upstream_timeline if follows_term else 0,
        register=state.register,
        vote=state.server.vote,
        suspicion=state.suspicion,
        grant=grant_for(state),
        heard=heard,
        requests_failover=state.requests_failover,
        serving=serving(state),
        leaving=state.is_withdrawing,
        dcs_ok=state.dcs.ok,
        dcs_lost=state.dcs.lost,
        eligible=is_eligible(state),
        sync=not settings.nosync,
        sync_priority=settings.sync_priority,
        priority=state.priority,
        lagging=tuple(sorted(state.replay_lag.exceeded_at)),
        takes_reads=takes_reads(state),
        answered_ago=answered_ago,
        host=settings.host,
        port=settings.port,
        api_url=settings.api_url,
        why=str(state.why),
        agent_pid=settings.agent_pid,
        agent_restarts=_restarts_in(state),
        awaited_term=awaited_term(state),
        high_water_marks=_high_water_marks(state),
        reported_wal_ends=_reported_wal_ends(state),
        upstream=state.server.upstream.name if state.server.upstream and follows_term else "",
        has_cascaded_wal=state.durable.cascaded_from != NOBODY,
        replicate_from=settings.replicate_from,
        clone_source=settings.clone_source,
        nostream=settings.nostream,
        plain_names=not settings.synchronous,
        logical_slots=postgres.logical_slots,
        problems=(
            *problems(state),
            *failing_work(state),
            *collation_problems(state),
            *minor_release_problems(state),
            *unfit_by_comparison(state),
            *site_problems(state),
            *release_problems(state),
        ),
        stalled=is_stalled(state),
        flushed_lsn=postgres.flushed_lsn,
        damaged_wal=postgres.damaged_wal,
        sessions_fail=do_sessions_fail(state),
        slow=postgres.postmaster_runs and answered_ago > RESPONSE_GAP,
        promotion_steps=postgres.promotion_steps + script_steps(state),
        restarts=_starts_after_planned_stop(state),
        keeps_role=state.operations.keeps_role,
        allows_short_lease=settings.short_lease,
        short_lease=short_lease.seconds if short_lease.holders else 0.0,
        short_lease_for=short_lease.holders,
        suspended=short_lease.has_expired(state.now),
        poolers=tuple(sorted(state.poolers.reports)),
        pause=pause_request(state),
        pooler_check=state.poolers.check,
        upgrade=state.operations.upgrade_work.report,
        slow_beats=accepts_slow_beats(state),
        interval=interval(state) if is_settled(state) else HEARTBEAT,
        failover_timeout=settings.failover_timeout,
        watchdog=own_watchdog_tolerance(state),
        restored=state.durable.restored,
        # A primary with restored data has to see the election that replaces it.
        allows_early_votes=state.register is None or not is_restored(state, state.register),
        admits_clients=admits_clients(state),
        site=settings.site,
        is_stopping=isinstance(state.running_effect, Stop),
        is_exiting=postgres.is_exiting,
        blocked_for=int(max(0.0, state.now - state.server.blocked_since)),
        is_copying=is_copying(state),
        lacks_stream=lacks_stream(state),
        awaits_clone=awaits_clone(state),
        collation_versions=postgres.collations.versions,
        has_restored_data=has_restored_data(state),
        server_version=postgres.version,
        release=__version__,
        needs_weak_key=state.agent.needs_weak_key,
        replay_paused=postgres.replay_paused,
        operation=running_operation(state),
        ended_operation=ended_operation(state),
        restart_at=state.heartbeats.restart_at,
        is_failover_futile=is_failover_futile(state),
        is_position_old=is_position_old(state),
        offers_wal=offers_wal(state),
        is_replaced=_reports_replacement(state),
    )


def _reports_replacement(state: State) -> bool:
    """Whether this member tells the others that the cluster is replaced. A new agent first asks
    whether its saved notice has been withdrawn."""
    site = state.second_site
    is_current = state.is_primary or not site.is_being_asked
    return is_current and in_force(site.notice, state.register) is not None


def is_copying(state: State) -> bool:
    """Whether this member is copying bulk data: it takes or sends a base backup, is being rewound,
    or has a replication client that is catching up."""
    takes = state.rejoining.clone_in_progress is not None or isinstance(
        state.running_effect, Clone | Rewind
    )
    return takes or not all(walsender.streaming for walsender in state.postgres.walsenders)


def _high_water_marks(state: State) -> dict[str, Position]:
    """The highest WAL position that each member in the register is known to have reached, by
    incarnation id. From this, the receiver of a heartbeat can learn that it has lost WAL itself."""
    if (register := state.register) is None:
        return {}
    # These are the ids of `register.named`, which has to hash each incarnation.
    ids = {m.id for rule in register.sync_sets for m in (rule.primary, *rule.members)}
    ids.add(register.primary.id)
    return {i: p for i, p in state.wal.high_water.items() if i in ids}


def _reported_wal_ends(state: State) -> dict[str, Position]:
    """The end of WAL reported by each current or earlier primary that has an asynchronous sync set
    in the register, by incarnation id."""
    sync_sets = state.register.sync_sets if state.register is not None else ()
    ids = {sync_set.primary.id for sync_set in sync_sets if sync_set.asynchronous}
    return {i: p for i, p in state.wal.reported_ends.items() if i in ids}


def _starts_after_planned_stop(state: State) -> bool:
    """Whether the standbys should wait for this primary instead of replacing it, because it was
    stopped for a planned restart or upgrade. They should not if an unreachable DCS holds it up."""
    begins = state.dcs.ok or isinstance(state.running_effect, Start)
    if state.operations.upgrade is not None and state.operations.upgrade.holding:
        return state.now - state.operations.upgrade.cut_off_since < state.settings.startup_grace
    return state.operations.restart_is_starting and state.is_primary and begins


def _restarts_in(state: State) -> int:
    restarts = state.is_primary and state.now >= state.agent.restart_since
    return state.register.term if restarts and state.register is not None else 0


def is_beat_due(state: State) -> bool:
    """Whether it is time for the next heartbeat."""
    early = (1 - EARLY) * HEARTBEAT
    return state.now - state.heartbeats.published_at >= until_next_beat(state) - early


def publish(state: State) -> None:
    """Send a heartbeat if one is due, or at once if something has changed that other members act
    on."""
    note_operation(state)
    serves = serving(state)
    if serves:
        state.served_at = state.now
    last = state.heartbeats.published
    is_news = last is None or _has_changed(state, last, serves)
    if not (is_news or is_beat_due(state) or _has_another_register(state, last)):
        return
    state.heartbeats.beat += 1
    record = record_of(state)
    state.heartbeats.published = record
    state.heartbeats.published_at = state.now
    state.heartbeats.sent_at[state.heartbeats.beat] = state.now
    if len(state.heartbeats.sent_at) > KEEP_BEATS:
        del state.heartbeats.sent_at[next(iter(state.heartbeats.sent_at))]
    distant = slow_heartbeat_peers(state)
    is_broadcast_due = state.now - state.heartbeats.broadcast_at >= SLOW_HEARTBEAT - HEARTBEAT / 2
    if is_news or is_broadcast_due or record.interval > HEARTBEAT:
        state.heartbeats.broadcast_at = state.now
        state.out.append(Publish(record))
    else:
        state.out.append(Publish(record, distant))
    _put(state, record, last, unheard=_may_be_unheard(state, distant))


def _put(state: State, record: Record, last: Record | None, *, unheard: bool) -> None:
    """Write the heartbeat `record` to this member's key in the DCS, if a write is due. `last` is
    the previous heartbeat. `unheard` says that some member may be missing the direct heartbeats.

    Routine writes are PUT_EVERY apart. The key is written sooner when other members may depend on
    it. A new vote or suspicion first waits briefly, since the direct heartbeat usually suffices.

    Example: the primary n1 has one standby, n2, and writes every 4.5 s. While nothing important
    changes, these writes leave the existing key as it is. At 10.0 s the link between n1 and n2
    fails. By 10.5 s, n1 misses n2's confirmations, and writes every 0.3 s (STALL). n2 suspects n1
    at 11.0 s, but sees n1's key changing, and so begins no election.
    """
    direct_delivery_time = HEARTBEAT * state.crowding
    # Members of 0.1.0 go by the heartbeat in the DCS even while they hear the primary.
    may_be_suspected = state.is_primary and (
        not record.serving or record.answered_ago > RESPONSE_GAP
    )
    must_show_liveness = _failover_depends_on_dcs_heartbeat(state) and (may_be_suspected or unheard)
    every = STALL if must_show_liveness else RETRY_AFTER if state.dcs.put_failure else PUT_EVERY
    role = state.role
    if (
        isinstance(role, Standby)
        and role.suspicion
        and state.now - role.suspected_at >= direct_delivery_time
    ):
        every = min(every, HEARD_WITHIN)
    if record.dcs_lost:
        # A member that finds the DCS empty must learn that the cluster exists.
        every = 0.0 if last is None or not last.dcs_lost else min(every, RETRY_AFTER)
    late_vote = record.vote != state.heartbeats.put_vote and (
        record.vote is None or state.now - state.server.voted_at >= direct_delivery_time
    )
    # A standby that starts during the agent's restart learns of the restart from the DCS.
    announces = last is not None and record.agent_restarts != last.agent_restarts
    if not state.dcs.ok and state.dcs.read_at == float("-inf"):
        # This member's key says how far its WAL has been: read that before overwriting the key.
        return
    if state.dcs.foreign:
        # The DCS has another cluster's register. A member there may have this one's name, and its
        # key would be overwritten.
        return
    primary_stores_mark = _primary_stores_mark(state)
    overdue = state.heartbeats.mark_delegated and not primary_stores_mark
    # The primary has all WAL high-water marks: if it writes first, the standbys need not.
    period = min(every, EARLY * PUT_EVERY) if state.is_primary else every
    if late_vote or announces or overdue or state.now - state.heartbeats.put_at >= period:
        state.heartbeats.put_vote = record.vote
        state.heartbeats.put_at = state.now
        state.heartbeats.mark_delegated = primary_stores_mark
        needed = late_vote or announces or unheard or every < PUT_EVERY
        if_absent = not needed and _is_equivalent(state.dcs.own_record, record, primary_stores_mark)
        state.out.append(PutMember(record, if_absent))


def _primary_stores_mark(state: State) -> bool:
    """Whether the primary's key in the DCS records how much WAL this standby has, so that the
    standby's own key need not. The primary must track that position, and have written its key
    within PUT_EVERY. When that stops being so, the standby has to write its own key at once."""
    register = state.register
    record = state.recent_record(register.primary.name) if register is not None else None
    if record is None or not record.serving or state.me.id not in record.high_water_marks:
        return False
    return state.now - state.peer(record.incarnation.name).beat_changed_at < PUT_EVERY


def _is_equivalent(stored: Record | None, record: Record, mark_delegated: bool) -> bool:
    """Whether the heartbeat `stored` in the DCS can stay, because `record` differs only in fields
    that nobody needs from there. With `mark_delegated`, WAL positions are ignored too, since the
    primary's key records them."""
    if stored is None:
        return False
    if mark_delegated or _has_hardly_moved(stored, record):
        stored = replace(
            stored,
            flushed_lsn=record.flushed_lsn if mark_delegated else stored.flushed_lsn,
            position=record.position,
            replay_lsn=record.replay_lsn,
            high_water_marks=record.high_water_marks,
            reported_wal_ends=record.reported_wal_ends,
        )
    return record == replace(
        stored,
        beat=record.beat,
        heard=record.heard,
        answered_ago=record.answered_ago,
        why=record.why,
        replay_paused=record.replay_paused,
        operation=record.operation,
        ended_operation=record.ended_operation,
        restart_at=record.restart_at,
        problems=record.problems,
        lagging=record.lagging,
        is_copying=record.is_copying,
        lacks_stream=record.lacks_stream,
        stalled=record.stalled,
        sessions_fail=record.sessions_fail,
        slow=record.slow,
        is_position_old=record.is_position_old,
        interval=record.interval,
        short_lease=record.short_lease,
        short_lease_for=record.short_lease_for,
    )


def _has_hardly_moved(stored: Record, record: Record) -> bool:
    """Whether no position in the records differs by more than IDLE_WAL bytes."""

    def positions(one: Record) -> dict[str, Position]:
        own = {"": one.position or Position(0, 0), "replayed": Position(0, one.replay_lsn)}
        return {
            **own,
            **one.high_water_marks,
            **{f"told:{name}": at for name, at in one.reported_wal_ends.items()},
        }

    old = positions(stored)
    new = positions(record)
    return old.keys() == new.keys() and all(
        old[key].timeline == at.timeline and abs(at.lsn - old[key].lsn) <= IDLE_WAL
        for key, at in new.items()
    )


def _failover_depends_on_dcs_heartbeat(state: State) -> bool:
    """Whether heartbeats in the DCS can decide about a failover. They can if less than a majority
    of the members, or one other site, could replace the primary or a standby cluster's leader.
    Those members may be cut off themselves, so they wait until its heartbeat in the DCS has stopped
    too."""
    register = state.register
    if state.is_primary and state.settings.site:
        return True
    if register is None or not register.sync_sets:
        return register is not None and register.is_standby_cluster
    return 2 * register.sync_set.electors <= len(register.sync_set.members) + 1


def _may_be_unheard(state: State, distant: frozenset[str]) -> bool:
    """Whether another member that may be running has failed to confirm this member's recent
    heartbeats. Members in `distant` get heartbeats less often, and so have more time."""
    for name, peer in state.peers.items():
        if state.now - max(peer.seen_at, state.started_at) > 3 * PUT_EVERY:
            continue  # It is down, or does not reach the DCS either.
        confirmed = peer.record.heard.get(state.me.name, -1) if peer.record is not None else -1
        sent = state.heartbeats.sent_at.get(confirmed, float("-inf"))
        sent = min(sent + delay_after(state.heartbeats.published), peer.heard_at) + peer.beat_delay
        if name in distant:
            sent += 2 * (SLOW_HEARTBEAT - HEARTBEAT)  # Both the heartbeat and its echo are rarer.
        # A write shows this member that it is not isolated, so a long interval must not delay it.
        limit = EARLY / 2 * state.settings.suspect_after
        limit -= min(peer.beat_delay, max(0.0, limit - LATE_AFTER))
        if peer.closed or state.now - sent > limit:
            return True
    return False


def _has_changed(state: State, last: Record, serves: bool) -> bool:
    """Whether something that all other members act on has changed since the heartbeat `last`."""
    vote = state.server.vote
    suspicion = state.suspicion
    if not _has_another_register(state, last):
        is_news = last.vote != vote or last.suspicion != suspicion or last.grant != grant_for(state)
    else:
        # Only the member that wrote a new register tells everybody at once. The others need not
        # report that the new register has ended their votes or suspicions.
        wrote = state.dcs.cas is not None or state.server.written_seq == _seq(state.register)
        is_news = wrote or vote not in (None, last.vote) or suspicion not in (None, last.suspicion)
    return is_news or (
        last.serving != serves
        or last.admits_clients != admits_clients(state)
        or last.state is not state.postgres.state
        or last.is_exiting != state.postgres.is_exiting
        or last.incarnation != state.me
        or bool(state.server.short_lease.holders and not last.short_lease_for)
        or last.requests_failover != state.requests_failover
        or last.pause != pause_request(state)
        or last.upgrade != state.operations.upgrade_work.report
        or last.leaving != state.is_withdrawing
        or last.keeps_role != state.operations.keeps_role
        or last.dcs_lost != state.dcs.lost
        or last.eligible != is_eligible(state)
        or _has_replayed_the_rest(state, last)
    )


def _has_another_register(state: State, last: Record | None) -> bool:
    return last is None or _seq(last.register) != _seq(state.register)


def _seq(register: Register | None) -> int:
    return register.seq if register is not None else 0


def _has_replayed_the_rest(state: State, last: Record) -> bool:
    """Whether this standby, which no longer streams, has replayed more WAL since the heartbeat
    `last`. A switchover waits for that progress, so it is reported at once."""
    postgres = state.postgres
    ended = postgres.state is PgState.STANDBY and not postgres.streaming
    return ended and postgres.replay_lsn != last.replay_lsn
