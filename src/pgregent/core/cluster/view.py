"""Updates the state from the DCS and from peers: the register, lease grants, DCS data loss.

Changes: dcs, durable, heartbeats, peers, process, role, served_at, server.
"""

from dataclasses import replace

from pgregent.core.events import CasAnswer, PeerClosed, Probed
from pgregent.core.failover.asynchronous import note_reported_wal_ends
from pgregent.core.failover.damping import note_heartbeat
from pgregent.core.fencing.agent_restart import awaited_term, may_be_suspended
from pgregent.core.fencing.short_lease import note_promise
from pgregent.core.intervals import delay_after, longest_gap_after
from pgregent.core.operations.removal import forget_removed
from pgregent.core.replication.cascading import streams_from_primary
from pgregent.core.state import State
from pgregent.core.state.dcs import RegisterLoss
from pgregent.core.state.peer import Peer
from pgregent.core.state.roles import Standby
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
from pgregent.core.wal.high_water import note_high_water
from pgregent.core.wal.timelines import MAX_TERMS


def accept_register(state: State, register: Register) -> None:
    """Adopt `register` as this member's copy of the cluster's shared state, unless it is no newer
    than the present copy or belongs to another cluster. If it shows that another member won the
    race to create the cluster, mark this member's new data directory for replacement by a clone."""
    known = state.register
    if known is not None and register.seq <= known.seq:
        return
    if is_foreign_register(known, register):
        return
    created = known is not None and known.term == 0 and not known.is_standby_cluster
    claimed = created and state.is_primary
    taken_over = not register.term and register.primary != state.me
    by_another = register.term and not _may_have_created(state, register)
    by_another = by_another or (taken_over and state.durable.promoted > 0)
    if claimed and (by_another or state.postgres.system_id not in ("", register.system_id)):
        # Another member created the cluster first: this member's new data directory is of no use.
        state.durable = replace(state.durable, stage=Stage.CLONE)
    election = (register.term, register.round, register.electing)
    changed = known is None or (known.term, known.round, known.electing) != election
    state.durable = replace(state.durable, register=register, sealed_seq=0)
    state.dcs.seq_seen_at = state.now
    state.dcs.absent_since = None
    _note_register_recreated(state, register)
    if changed:
        state.dcs.register_seen_at = state.now
        if register.electing:
            name = register.primary.name
            state.announce("election", f"started round {register.round} to replace primary {name}")
        else:
            state.announce("register", register.why)
    if register.electing or register.primary != state.me:
        state.server.opened = state.server.opened and register.primary == state.me
        if isinstance(state.role, Standby):
            state.role.suspicion = None


def _may_have_created(state: State, register: Register) -> bool:
    """Whether this member may have created the cluster that `register` describes. Two conditions
    must hold: the member's own stored state says that it has been a primary, and the register's
    history of primaries either lists the member or is so long that entries may have been
    dropped."""
    forgotten = len(register.terms) >= MAX_TERMS
    listed = any(term.primary == state.me for term in register.terms)
    return state.durable.promoted > 0 and (listed or forgotten)


def handle_register_read(
    state: State, register: Register | None, asked_at: float, members: tuple[Record, ...]
) -> None:
    """Update this member's view of the cluster and its members from a linearizable read of the DCS.
    Also detect that the DCS has lost data, or holds another cluster's state."""
    if state.dcs.put_failure and not state.dcs.reads:
        state.heartbeats.put_at = float(
            "-inf"
        )  # The DCS is back: see at once whether it takes writes.
    state.dcs.reads = True
    state.dcs.foreign = False
    state.dcs.error = state.dcs.put_failure
    state.dcs.own_record = next((r for r in members if r.incarnation.name == state.me.name), None)
    known = state.register
    if register is None:
        if known is None and state.dcs.absent_since is None:
            state.dcs.absent_since = state.now
        if known is not None and asked_at > state.dcs.seq_seen_at:
            _note_register_lost(state, 0)
    elif is_foreign_register(known, register):
        state.dcs.foreign = True
        state.dcs.error = (
            "the DCS holds the register of another cluster: correct this member's DCS or scope"
        )
    else:
        accept_register(state, register)
        newest = state.register
        if newest is None:
            return
        if register.is_copy_of(newest):
            _note_register_recreated(state, newest)
            if register != newest:
                # This copy came from a member of an older release, and lacks the newer fields.
                state.durable = replace(state.durable, register=register)
            if state.process.may_have_served is None:
                state.process.may_have_served = register.term
            state.dcs.read_at = max(state.dcs.read_at, asked_at)
            if not register.electing:
                state.dcs.confirmed_at = max(state.dcs.confirmed_at, asked_at)
        elif register.seq <= newest.seq and asked_at > state.dcs.seq_seen_at:
            _note_register_lost(state, register.seq)
    for record in members:
        _handle_dcs_record(state, record)
    forget_removed(state, {record.incarnation.name for record in members})
    _save_addresses(state)


def _save_addresses(state: State) -> None:
    """Save the members' API addresses on disk. An address from an earlier run of the agent is
    dropped only after a read of an intact DCS has shown that its member is gone."""
    knows_all = state.dcs.read_at >= state.started_at and not state.dcs.lost
    urls = {} if knows_all else dict(state.durable.api_urls)
    urls |= {name: peer.record.api_url for name, peer in state.peers.items() if peer.record}
    urls[state.me.name] = state.settings.api_url
    if urls != state.durable.api_urls:
        state.durable = replace(state.durable, api_urls=urls)


def handle_member_put(state: State, failure: str) -> None:
    """Record whether the write of this member's DCS key failed. Reads cannot show that: a full DCS,
    for instance, still answers them."""
    state.dcs.put_failure = f"writes to the DCS fail: {failure}" if failure else ""
    if state.dcs.reads and not state.dcs.foreign:
        state.dcs.error = state.dcs.put_failure


def is_foreign_register(known: Register | None, shown: Register) -> bool:
    """Whether `shown` is the register of another cluster than `known`. A major upgrade or a
    restore can change the system identifier, but not the cluster."""
    if known is None or not known.system_id or shown.system_id in ("", known.system_id):
        return False
    older, newer = (known, shown) if known.seq < shown.seq else (shown, known)
    if newer.restore is not None and older.system_id in newer.restore.former_system_ids:
        return False
    upgrade = newer.committed_upgrade
    return upgrade is None or upgrade.old_system_id != older.system_id


def _note_register_lost(state: State, shown: int) -> None:
    if state.dcs.loss is None:
        state.announce("dcs_lost", "the DCS lost data: the cluster state is missing or outdated")
        state.dcs.loss = RegisterLoss(seq=shown, beat=state.heartbeats.beat + 1)
    state.dcs.loss.seq = shown


def _note_register_recreated(state: State, register: Register) -> None:
    """Record that the DCS holds the newest register. If it had lost it, announce the recovery."""
    if state.dcs.lost:
        state.announce("dcs_restored", register.why)
    state.dcs.loss = None


def _is_duplicate_or_foreign(state: State, record: Record) -> bool:
    """Whether to ignore a heartbeat record because of its sender: a member of another cluster, or a
    second agent that uses the name of an agent which is still sending heartbeats."""
    if record.register is not None and is_foreign_register(state.register, record.register):
        return True
    peer = state.peer(record.incarnation.name)
    known = peer.record
    if known is None or _agent_identity(known) == _agent_identity(record) or known.agent_restarts:
        return False
    if peer.closed or state.now - peer.heard_at > longest_gap_after(known):
        return False
    # This may also be the member's next agent. Then the one before is not heard again.
    peer.duplicate = _describe_agent(record)
    return True


def _report_duplicate(state: State, peer: Peer, record: Record) -> None:
    """Report two agents with the same member name, once the known agent is heard again after the
    second agent. That order rules out that the known agent was merely restarted."""
    if not peer.duplicate:
        return
    same = peer.record is not None and _agent_identity(peer.record) == _agent_identity(record)
    # The DCS may have shown meanwhile that the supposed second agent is the member's next one.
    another = peer.duplicate != _describe_agent(record)
    if another and same and peer.duplicate != peer.duplicate_reported:
        peer.duplicate_reported = peer.duplicate
        state.announce(
            "refused",
            f"there are two agents named {record.incarnation.name}, at {_describe_agent(record)} "
            f"and at {peer.duplicate}; the second is ignored: stop it, and give it its own name "
            "and data_dir",
        )
    peer.duplicate = ""


def _describe_agent(record: Record) -> str:
    return f"{record.api_url} (process {record.agent_pid})"


def _agent_identity(record: Record) -> tuple[str, int, str, int]:
    return record.host, record.port, record.api_url, record.agent_pid


def _handle_dcs_record(state: State, record: Record) -> None:
    if record.incarnation.name == state.me.name:
        note_high_water(state, record)
        return
    peer = state.peer(record.incarnation.name)
    is_news = peer.record is None or record.beat > peer.record.beat
    if is_news and _is_duplicate_or_foreign(state, record):
        return
    # A WAL high-water mark stays valid, even if an earlier agent of the member reported it.
    note_high_water(state, record)
    note_reported_wal_ends(state, record)
    if record.beat != peer.beat_seen:
        peer.beat_seen = record.beat
        peer.beat_changed_at = state.now
        if is_news and peer.record is not None:
            peer.wrote_at = state.now
    if is_news:
        peer.update(record, state.now)
        # The DCS may show that the next agent is back before there is a channel to it. Until there
        # is, the restart counts as under way.
        peer.agent_restarts = record.agent_restarts or peer.agent_restarts


def handle_cas_result(state: State, answer: CasAnswer) -> None:
    """Handle the result of a compare-and-swap of the register: stored, rejected or unknown."""
    if state.dcs.cas != answer.effect:
        return
    state.dcs.cas = None
    if answer.done:
        _note_register_recreated(state, answer.effect.register)
        accept_register(state, answer.effect.register)
        state.server.written_seq = answer.effect.register.seq
        if state.register is not None and state.register.is_copy_of(answer.effect.register):
            state.dcs.read_at = max(state.dcs.read_at, answer.asked_at)
            if not answer.effect.register.electing:
                state.dcs.confirmed_at = max(state.dcs.confirmed_at, answer.asked_at)
    else:
        state.dcs.cas_failed_at = state.now
        if state.dcs.loss is not None:
            # The DCS may have changed, and others may have acted on that: only newer answers count.
            state.dcs.loss.beat = state.heartbeats.beat + 1
        if answer.done is None:
            state.dcs.error = f"the outcome of a write to the DCS is unknown: {answer.reason}"


def handle_peer_record(state: State, record: Record) -> None:
    """Process a heartbeat that came directly from another member: note that member's status, any
    newer cluster state, and any renewal of this member's lease. Heartbeats from other clusters and
    from duplicate agents are ignored."""
    if _is_duplicate_or_foreign(state, record):
        return
    peer = state.peer(record.incarnation.name)
    _report_duplicate(state, peer, record)
    if peer.record is not None and peer.record.incarnation != record.incarnation:
        peer.granted_at = float("-inf")
        peer.granted_term = 0
        peer.awaited_at = float("-inf")
    if (last := peer.record) is not None and (
        record.replay_lsn > last.replay_lsn or record.promotion_steps > last.promotion_steps
    ):
        peer.not_primary_since = state.now
    note_heartbeat(state, record.incarnation.name, peer)
    peer.update(record, state.now)
    peer.heard_at = state.now
    peer.beat_delay = delay_after(record)
    peer.closed = False
    peer.agent_restarts = record.agent_restarts
    if record.api_url != state.durable.api_urls.get(record.incarnation.name):
        _save_addresses(state)
    if record.register is not None:
        accept_register(state, record.register)
    note_high_water(state, record)
    note_reported_wal_ends(state, record)
    running = record.state is PgState.PRIMARY
    peer.not_primary_since = float("inf") if running else min(peer.not_primary_since, state.now)
    if record.is_replaced and not running:
        peer.not_primary_since = state.now  # It must not come up, and no other member would.
    register = state.register
    if register is not None and record.serving and record.incarnation == register.primary:
        state.served_at = state.now
    sent = state.heartbeats.sent_at.get(record.heard.get(state.me.name, -1))
    if sent is not None and record.grant:
        note_promise(state, peer, record, sent)
        if peer.granted_term != record.grant:
            peer.awaited_at = float("-inf")
            peer.granted_at = sent
        if record.awaited_term == record.grant:
            peer.awaited_at = max(peer.awaited_at, sent)
        peer.granted_at = max(peer.granted_at, sent)
        peer.granted_term = record.grant


def _is_silence_harmless(state: State) -> bool:
    """Whether an unanswered connection attempt is no evidence that the primary has failed, because
    its WAL still arrives, its agent is restarting, or it may only be suspended. Always False once
    this member has voted in an election."""
    if state.server.vote is not None:
        return False
    receives_wal = state.register is not None and streams_from_primary(state, state.register)
    return receives_wal or bool(awaited_term(state)) or may_be_suspended(state)


def handle_peer_evidence(state: State, event: PeerClosed | Probed) -> None:
    peer = state.peer(event.name)
    match event:
        case PeerClosed(_, has_evidence):
            if has_evidence:
                peer.closed = True
                peer.closed_at = state.now
        case Probed(name=_, answered=answered, refused=refused, asked_at=asked_at):
            peer.probing = False
            if answered:
                peer.probed_ok_at = asked_at
                _note_serving_without_agent(state, peer, asked_at)
            elif refused or not _is_silence_harmless(state):
                peer.probed_bad_at = asked_at


def _note_serving_without_agent(state: State, peer: Peer, at: float) -> None:
    """Record that the primary still served at time `at`, if its PostgreSQL responded while its
    agent was down. An outage that follows then counts from there."""
    register = state.register
    record = peer.record
    if register is None or record is None or register.electing:
        return
    if peer.closed and record.serving and record.incarnation == register.primary:
        state.served_at = max(state.served_at, at)
