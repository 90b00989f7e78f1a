"""Maintains the members' replication slots: a server keeps slots for those that may stream from it.

Changes: role.
"""

from pgregent.core.effects import ApplySyncSet, Slots
from pgregent.core.state import State
from pgregent.core.state.peer import Peer
from pgregent.core.state.roles import Primary, SlotsRequest, Standby
from pgregent.core.timing import OPENING_TIME, PUT_EVERY


def maintain_slots(state: State, role: Primary | Standby) -> None:
    """Tell the server which members to keep replication slots for. A primary keeps slots for the
    members that were heard recently. A standby keeps slots only for members that are meant to
    stream from it, since idle slots would retain WAL until its disk is full."""
    promoted = isinstance(role, Primary) and role.promotion is not None
    is_early = state.now - state.dcs.register_seen_at < OPENING_TIME
    if promoted and (is_early or isinstance(state.running_effect, ApplySyncSet)):
        return  # The first commits would wait for the syncs of further slots.
    kept = state.register.kept_member if state.register is not None else ""
    # Without the DCS, a new agent has no record of a member that is down.
    saved = dict.fromkeys(state.durable.api_urls if state.is_primary else (), Peer())
    heard = {
        name: peer.record
        for name, peer in sorted((saved | state.peers).items())
        if state.now - max(peer.heard_at, state.started_at) < state.settings.slot_ttl
        and name not in (kept, state.me.name)
    }
    cascading = {n: r for n, r in heard.items() if r is not None and r.replicate_from}
    names = tuple(heard)
    downstreams = tuple[str, ...]()
    ends = tuple((n, r.replay_lsn) for n, r in cascading.items())
    streaming = tuple(n for n, r in heard.items() if r is None or not r.nostream)
    if state.is_primary:
        names = streaming
    elif state.is_standby_leader:
        downstreams = streaming
    else:
        downstreams = tuple(n for n, r in cascading.items() if r.replicate_from == state.me.name)
    last = role.slots
    if (names, downstreams) != (
        last.members,
        last.downstreams,
    ) or state.now - last.at > PUT_EVERY:
        role.slots = SlotsRequest(at=state.now, members=names, downstreams=downstreams)
        state.out.append(Slots(members=names, downstreams=downstreams, cascading=ends))
