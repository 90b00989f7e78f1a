"""Removes a member from the cluster on request (`pgregent remove`).

The primary first removes the member from the sync set, as if it were shutting down, and then
deletes its key in the DCS. Members forget a silent member without a key, and the primary then drops
its slot. If the member comes back, it joins like a new one.

Changes: operations, peers.
"""

from collections.abc import Collection
from dataclasses import replace

from pgregent.core.effects import RemoveMember
from pgregent.core.events import Remove
from pgregent.core.heartbeats.heartbeat import serving
from pgregent.core.reasons import NO_CLUSTER, Reason
from pgregent.core.requests import why_dcs_unavailable
from pgregent.core.state import State
from pgregent.core.synchronous.sync_sets import streaming_members
from pgregent.core.timing import ALIVE_WITHIN, RETRY_AFTER
from pgregent.core.types.register import Register


def removal_refusal(state: State, asked: Remove) -> str:
    """Why this member refuses to remove another from the cluster; empty if it agrees."""
    register = state.register
    name = asked.name
    if register is not None and register.is_standby_cluster:
        return Reason(
            "standby_cluster", f"this is a standby cluster: just stop the agent of {name}"
        )
    if register is None or register.term == 0:
        return NO_CLUSTER
    if name == register.primary.name:
        return Reason("is_primary", f"{name} is the primary: run `pgregent switchover` first")
    if not serving(state):
        return Reason(
            "no_primary",
            f"removing a member needs a primary that accepts writes; {state.me.name}: {state.why}",
        )
    peer = state.peers.get(name)
    if peer is None or peer.record is None:
        return Reason("unknown_member", f"{state.me.name} knows no member {name!r}")
    if why := _why_still_running(state, name):
        return why
    if peer.record.beat != asked.beat:
        return Reason(
            "state_changed",
            f"{name} has sent a heartbeat in the meantime: check that it is stopped",
        )
    return why_dcs_unavailable(state) or _why_needed(state, register, name)


def _why_still_running(state: State, name: str) -> str:
    peer = state.peer(name)
    assert peer.record is not None
    names = {peer.record.incarnation.label.lower(), name.lower()}
    if any(w.application_name.lower() in names for w in state.postgres.walsenders):
        return Reason("still_running", f"PostgreSQL on {name} is still streaming: stop it first")
    last = max(peer.seen_at, peer.probed_ok_at)
    if state.now - last < ALIVE_WITHIN:
        return Reason(
            "still_running",
            f"{name} was still alive {state.now - last:.0f} s ago: stop its agent, then run the "
            "command again",
        )
    return ""


def _why_needed(state: State, register: Register, name: str) -> str:
    if not is_named(register, name):
        return ""
    if len(register.sync_sets) > 1:
        return Reason(
            "still_needed",
            f"the synchronous standbys are changing, and a failover would still need {name}: run "
            "the command again",
        )
    least = state.settings.minimum_k
    if len([m for m in streaming_members(state) if m.name != name]) < least:
        return Reason(
            "still_needed",
            f"synchronous_mode_strict needs {least} streaming standby(s), and too few are left "
            f"without {name}: start another standby, or turn that mode off first",
        )
    return ""


def is_named(register: Register, name: str) -> bool:
    """Whether `name` is the primary or belongs to a synchronous standby set in the register, so
    that commits or an election may depend on that member."""
    return name in {m.name for m in register.named}


def begin_removal(state: State, asked: Remove) -> None:
    """Begin to remove the requested member from the cluster, or log why that is refused."""
    if refusal := removal_refusal(state, asked):
        state.announce("refused", f"remove: {refusal}")
        return
    peer = state.peer(asked.name)
    assert peer.record is not None
    peer.record = replace(peer.record, leaving=True)
    state.operations.removals[asked.name] = float("-inf")
    state.announce("remove", f"removal of {asked.name} requested by the operator")


def plan_removal(state: State) -> None:
    """Delete the DCS key of each member that the operator is removing, once no synchronous standby
    set includes that member."""
    register = state.register
    for name, asked_at in [*state.operations.removals.items()]:
        peer = state.peers.get(name)
        if peer is None or peer.record is None or not peer.record.leaving or not state.is_primary:
            # The member is forgotten or has come back, or this one is not the primary any more.
            del state.operations.removals[name]
        elif register is None or is_named(register, name) or state.now - asked_at < RETRY_AFTER:
            continue
        else:
            state.operations.removals[name] = state.now
            state.out.append(RemoveMember(name))


def forget_removed(state: State, shown: Collection[str]) -> None:
    """Forget each member that has no key in the DCS, sends no heartbeats, and is not named in the
    register. `shown` lists the members that do have a key."""
    register = state.register
    if register is None or register.term == 0 or state.dcs.lost or state.dcs.foreign:
        return
    for name, peer in [*state.peers.items()]:
        silent = peer.closed or state.now - peer.heard_at > ALIVE_WITHIN
        if peer.record is None or name in shown or not silent or is_named(register, name):
            continue
        state.announce("removed", f"{name} is no longer a member: it has no key in the DCS")
        del state.peers[name]
