"""The short lease, which lets an asynchronous failover count from the last heartbeat. The lease
counts from the start of the election, since the DCS may have renewed it until then.

In its heartbeats, an asynchronous primary promises each responsive standby that the guard suspends
PostgreSQL one short lease after the last heartbeat that this standby has granted. A standby that
has heard nothing for that long therefore knows that the old primary acknowledges no commits.
A suspended server keeps its sessions, and resumes once the lease is renewed.

A promise holds only for an election that replaces the register it was made under. So when a standby
falls silent, the primary writes the register, and goes on without that standby. In case the DCS
rejects writes, promises also expire. A standby without a valid promise waits for the full lease.

tests/model/short_lease.py checks this argument.

Changes: peers, process, server.
"""

from dataclasses import replace

from pgregent.core.effects import Suspend
from pgregent.core.events import SuspendConfirmed
from pgregent.core.lease import granted_at
from pgregent.core.requests import write_register
from pgregent.core.state import State
from pgregent.core.state.peer import Peer, Promise
from pgregent.core.state.server import ShortLease
from pgregent.core.timing import (
    DRIFT,
    PUT_EVERY,
    RETRY_AFTER,
    SUSPEND_STEP,
    VALID_BEYOND_LEASE,
    short_lease_seconds,
)
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register

# --- the primary -------------------------------------------------------------------------------


def renew_short_lease(state: State, register: Register) -> None:
    """Make and revoke promises, and tell the guard when to suspend PostgreSQL."""
    lease = state.server.short_lease
    if lease.suspend_at is None:
        lease.seconds = short_lease_seconds(state.settings)
    responsive = _responsive_standbys(state, register, lease)
    _forget_void_promises(state, register, lease)
    grants = [granted_at(state, register, m) for m in (*responsive, *lease.promised_at)]
    send_suspend_at(state, min(grants) + lease.seconds if grants else None)
    if lease.confirmed:
        lease.holders = tuple(member.id for member in responsive)
        lease.promised_at.update(dict.fromkeys(responsive, state.now))
    to_revoke = lease.promised_at.keys() - responsive
    if to_revoke and state.dcs.ok and not register.electing:
        lease.silent_at.update({member.name: state.now for member in to_revoke})
        write_register(state, replace(register, seq=register.seq + 1))


def _responsive_standbys(state: State, register: Register, lease: ShortLease) -> list[Incarnation]:
    """The standbys that get a promise now. One whose promise was revoked must first respond for
    PUT_EVERY without a break, which limits DCS writes."""
    settings = state.settings
    if len(register.rules) != 1 or not register.sync_set.asynchronous or register.electing:
        return []
    if state.postgres.state is not PgState.PRIMARY:
        return []
    if not settings.short_lease or lease.seconds != short_lease_seconds(settings):
        return []
    restarts = state.now >= state.agent.restart_since
    if settings.paused or restarts or not state.dcs.ok or state.dcs.lost:
        return []
    members = register.sync_set.members
    # Any other member would take a suspension for a failure.
    if not all((r := state.peer(m.name).record) and r.knows_short_lease for m in members):
        return []
    found: list[Incarnation] = []
    for member in members:
        peer, silent_at = state.peer(member.name), lease.silent_at.get(member.name, float("-inf"))
        if peer.closed or state.now - granted_at(state, register, member) > lease.seconds / 2:
            if state.now - silent_at < PUT_EVERY:
                lease.silent_at[member.name] = state.now
        elif peer.record and peer.record.eligible and state.now - silent_at >= PUT_EVERY:
            found.append(member)
    return found


def _forget_void_promises(state: State, register: Register, lease: ShortLease) -> None:
    """Forget the promises of an earlier register, and those that expired before any election."""
    if lease.seq != register.seq and not register.electing:
        lease.seq, lease.promised_at = register.seq, {}
    for member, promised_at in list(lease.promised_at.items()):
        no_election_at = max(state.dcs.confirmed_at, granted_at(state, register, member))
        if no_election_at > promised_at + promise_validity(register) * DRIFT:
            del lease.promised_at[member]


def promise_validity(register: Register) -> float:
    """Seconds for which a promise is valid."""
    return register.sync_set.lease + VALID_BEYOND_LEASE


def send_suspend_at(state: State, at: float | None) -> None:
    """Send the time of the suspension. It need not move back for a standby that gets its first
    promise: that standby counts from a heartbeat that is yet to be sent."""
    lease = state.server.short_lease
    sent = lease.suspend_at
    if at is not None and sent == float("-inf") and not state.settings.short_lease:
        return  # The previous agent probably had this setting too, and sent the guard no time.
    if at is None or sent is None:
        changed = at != sent
    else:
        ends_soon = sent - state.now < lease.seconds / 2
        changed = at >= sent + SUSPEND_STEP or (at > sent and ends_soon)
    resend = lease.pending is not None and state.now - lease.sent_at >= RETRY_AFTER
    if (changed or resend) and (at is None or at > state.now):
        state.process.suspends += 1
        lease.suspend_at, lease.sent_at = at, state.now
        lease.confirmed = lease.confirmed and at is not None
        lease.pending = Suspend(at, state.process.suspends)
        state.out.append(lease.pending)


def handle_suspend_confirmed(state: State, event: SuspendConfirmed) -> None:
    """Note the guard's reply. Only the reply to the last command shows which time it has now."""
    lease = state.server.short_lease
    if event.effect == lease.pending:
        lease.pending, lease.confirmed = None, event.effect.at is not None


# --- a standby ---------------------------------------------------------------------------------


def note_promise(state: State, peer: Peer, record: Record, echo_sent_at: float) -> None:
    """Keep the promise in a heartbeat. Its validity counts from the heartbeat of this member that
    it echoes, which was certainly sent before the promise."""
    register = record.register
    if register is not None and state.me.id in record.short_lease_for:
        until = echo_sent_at + promise_validity(register)
        peer.promise = Promise(register.seq, record.short_lease, until)


def promised_suspension(state: State, register: Register) -> float:
    """By when the guard of the primary that this election replaces has begun to suspend it; inf if
    this member has no valid promise. It has granted nothing since it saw the election."""
    peer = state.peer(register.primary.name)
    promise = peer.promise
    if (
        promise is None
        or promise.seq != register.seq - 1
        or state.dcs.register_seen_at > promise.until
    ):
        return float("inf")
    granted = min(peer.seen_at, state.dcs.register_seen_at)
    return granted + promise.seconds * DRIFT


def promised_seconds(state: State, register: Register) -> float:
    """The length of the short lease that would count in an election begun now; 0 if none would."""
    promise = state.peer(register.primary.name).promise
    valid = promise is not None and promise.seq == register.seq and state.now <= promise.until
    return promise.seconds if promise is not None and valid else 0.0
