"""Cascading replication: which member a standby streams from, and under which name.

Commits do not wait for a cascading standby, because the primary does not see it.

Somebody may promote a cascading upstream manually, and it then passes its new timeline on. A later
primary's timeline may get the same number, and PostgreSQL would confuse the two. So before a member
follows another upstream, or votes, it stops receiving WAL and verifies who wrote its newest
timeline.
"""

from dataclasses import replace

from pgregent.core.effects import Seal
from pgregent.core.requests import do
from pgregent.core.state import State
from pgregent.core.types import NOBODY, Incarnation, PgState, Record, Register, Stage
from pgregent.core.upstream import origin

PATIENCE = 5.0
"""Seconds without WAL after which a standby switches from its cascading upstream to the primary."""
AVOIDED_FOR = 300.0
"""Seconds for which it then stays with the primary."""
PROOF_LIMIT = 10.0
"""Seconds that a standby waits for its cascading upstream to confirm a timeline."""


def called(state: State, register: Register) -> str:
    """The application_name of this standby: the member's name, as with Patroni. If commits wait for
    the member, it also identifies the incarnation, and no other program can have it."""
    peer = state.peers.get(register.primary.name)
    plain = peer is not None and peer.record is not None and peer.record.plain_names
    counts = any(rule.waits_for(state.me) for rule in register.rules)
    return state.me.name if register.follows or (plain and not counts) else state.me.label


def upstream(state: State, register: Register) -> Incarnation:
    """The member from which this standby streams now."""
    record = relay_named(state, register)
    if register.follows:
        if record is not None and _relays_other_cluster(state, record):
            return record.incarnation
        return origin(state, register)
    if record is None or state.now < state.relay_avoided_until or _is_needed(state, register):
        return register.primary
    if relays(record, register) and state.heard_lately(record.incarnation.name) is not None:
        state.relay_seen_at = state.now
        return record.incarnation
    now = (state.server.upstream, state.server.upstream_term)
    stays = now == (record.incarnation, register.term) and state.postgres.streaming
    waits = state.now - state.relay_seen_at < PATIENCE
    return record.incarnation if stays and waits else register.primary


def _relays_other_cluster(state: State, relay: Record) -> bool:
    """Whether this member of a standby cluster streams from `cascade` instead of the leader."""
    if state.leads or relay.leaving or state.heard_lately(relay.incarnation.name) is None:
        return False
    stays = state.server.upstream == relay.incarnation and state.postgres.streaming
    return relay.streaming or stays


def _is_needed(state: State, register: Register) -> bool:
    """Whether commits would wait for ever if this standby did not stream from the primary."""
    others = (state.told_lately(name) for name in state.peers if name != register.primary.name)
    direct = sum(r is not None and r.sync and not (r.relay or r.nostream) for r in others)
    return direct < state.settings.minimum_k


def avoid_relay(state: State, register: Register) -> bool:
    """Switch this standby to the primary if its cascading upstream sends no WAL. Returns whether it
    still streams from there, or did until now."""
    if state.server.upstream in (None, register.primary):
        return False
    if state.now - state.stuck_since > PATIENCE:
        state.relay_avoided_until = state.now + AVOIDED_FOR
        state.stuck_since = state.now
    return True


def streams_from_primary(state: State, register: Register) -> bool:
    """Whether WAL still comes from the primary itself, as far as this agent knows."""
    return state.postgres.streaming and state.server.upstream in (None, register.primary)


def is_proven(state: State, register: Register, source: Incarnation) -> bool:
    """Whether this standby may follow `source`, or be promoted, after it streamed from a cascading
    upstream. If that is not known yet, this seals the server to find out."""
    durable, position = state.durable, state.postgres.position
    if durable.relayed == NOBODY or (durable.relayed, durable.relayed_in) == (
        source,
        register.term,
    ):
        return True
    reached = state.server.reached
    if state.postgres.state is PgState.STARTING and position is not None:
        reached = position.timeline  # It was started without an upstream.
    state.why = f"checking the timeline received from the cascading upstream {durable.relayed.name}"
    if reached:
        return examine(state, reached)
    do(state, Seal(register.round))
    return False


def examine(state: State, reached: int) -> bool:
    """Check that this server's newest timeline, `reached`, is the cluster's; if it is not, mark the
    member for a clone. Call this only while the server receives no WAL."""
    relay, since, register = state.durable.relayed, state.durable.relayed_in, state.register
    if relay == NOBODY or register is None:
        return True
    if reached <= since or _is_writers(register, reached, relay) or _has_it(state, relay, reached):
        state.durable = replace(state.durable, relayed=NOBODY, relayed_in=0)
        return True
    record = state.heard_lately(relay.name)
    other = record is not None and record.incarnation != relay
    waited = state.now - max(state.register_seen_at, state.started_at)
    if other or waited > PROOF_LIMIT:
        state.announce(
            "refused",
            f"received unknown timeline {reached} from {relay.name}, which may have been promoted "
            "manually; this member will be recloned",
        )
        state.durable = replace(state.durable, stage=Stage.CLONE, relayed=NOBODY, relayed_in=0)
        state.server.vote = None
    return False


def _is_writers(register: Register, timeline: int, member: Incarnation) -> bool:
    return any(t.term == timeline and t.writer == member for t in register.terms)


def _has_it(state: State, relay: Incarnation, timeline: int) -> bool:
    """Whether the cascading upstream follows the primary of this timeline or a later one. Then all
    its WAL is the cluster's: after a manual promotion it would be another incarnation."""
    record = state.heard_lately(relay.name)
    if record is None or record.register is None or record.incarnation != relay:
        return False
    term = record.register.term
    return record.state is PgState.STANDBY and record.upstream_timeline == term >= timeline


def relay_named(state: State, register: Register) -> Record | None:
    """The standby that the tag replicatefrom names, unless the tags form a cycle."""
    name, seen = state.settings.relay, {state.me.name}
    first = state.peers[name].record if name in state.peers else None
    while name and name != register.primary.name:
        peer = state.peers.get(name)
        if name in seen or peer is None or peer.record is None:
            return None
        seen.add(name)
        name = peer.record.relay
    return first if first is not None and first.incarnation != register.primary else None


def relays(record: Record, register: Register) -> bool:
    """Whether the standby streams in this term itself. One of an older release does not say from
    where, and keeps no slots for others."""
    current = record.register is not None and record.register.term == register.term
    streams = record.state is PgState.STANDBY and record.streaming and not record.leaving
    streams = streams and bool(record.upstream)
    return current and streams and record.upstream_timeline == register.term
