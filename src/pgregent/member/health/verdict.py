"""The cluster's condition as this member knows it, for `why`, `list`, `doctor`, page and metrics.

Only current records count. A primary that is cut off from this member and from the DCS, together
with the standbys that it needs, cannot be told from a dead one.
"""

from dataclasses import dataclass, replace
from enum import StrEnum

from pgregent.core.failover.detection import awaits_return
from pgregent.core.failover.pre_vote import NO_CANDIDATE, pre_vote
from pgregent.core.quorum import missing_voters, wal_ends
from pgregent.core.reasons import Reason, code_of
from pgregent.core.reports.tolerance import silence_timeout
from pgregent.core.requests import why_dcs_unavailable
from pgregent.core.state import State
from pgregent.core.timing import ALIVE_WITHIN, NEWS_WITHIN
from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import MEMBER_UNFIT, REPLACED
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
from pgregent.core.wal.damaged_wal import replayable_end
from pgregent.member.health.lost_primary import advice_on_silence
from pgregent.member.health.outdated_state import (
    how_to_keep_restore,
    how_to_start_anew,
    why_restore_waits,
)

Records = dict[str, Record]

RELEASE_COMMAND = "pgregent edit-config --force --set synchronous_mode_strict=false"
_BRING_BACK_DCS = (
    "bring back the DCS (if its hosts are lost, see "
    "docs/troubleshooting.md#two-of-three-hosts-are-lost)"
)
_RUNNING = (PgState.STANDBY, PgState.PRIMARY)
_REMEDIES = {
    "paused": "run `pgregent resume`",
    "dcs_unavailable": "repair the DCS, or the network to it",
    "dcs_lost": "start the old primary, or run `pgregent dcs restore`",
    "no_candidate": "start the old primary, or remove what keeps a standby from being promoted",
}


class Condition(StrEnum):
    WRITABLE = "writable"
    COMMITS_BLOCKED = "commits_blocked"
    NO_PRIMARY = "no_primary"
    UNKNOWN = "unknown"
    """This member hears no primary that serves, but there may be one."""
    STANDBY_CLUSTER = "standby_cluster"


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    condition: Condition
    primary: str
    """The primary or standby leader that the register names, even if it has failed."""
    summary: str
    since: float | None = None
    """When writes stopped, on the clock of `State.now`; None if this agent did not see that."""
    reason: Reason | None = None
    """Why nobody takes over, or why commits are blocked."""
    needed: tuple[str, ...] = ()
    """The members whose return would help; `reason` says how many of them it takes."""
    remedy: str = ""
    """What the operator should do. Empty if no action is known to be needed, or `reason` names
    it."""


def current_records(state: State, own: Record) -> Records:
    """The records of the members that are heard now, if only through the DCS."""
    found = {state.me.name: own}
    for name, peer in state.peers.items():
        writes = peer.wrote_at > max(peer.heard_at, peer.closed_at, state.now - ALIVE_WITHIN)
        if record := peer.record if writes else state.recent_record(name, NEWS_WITHIN):
            found[name] = record
    return found


def verdict(state: State, own: Record) -> Verdict:
    """Judge whether the cluster accepts writes and, if not, why and what would help. `own` is this
    member's heartbeat record."""
    register = state.register
    heard = current_records(state, own)
    if register is None or not (register.term or register.is_standby_cluster):
        return Verdict(
            condition=Condition.NO_PRIMARY if state.dcs.ok else Condition.UNKNOWN,
            primary="",
            summary=state.why,
        )
    name = register.primary.name
    record = heard.get(register.primary.name)
    condition = Condition.UNKNOWN if _is_in_doubt(state, register, heard) else Condition.NO_PRIMARY
    if register.is_standby_cluster:
        if record is None or record.state is not PgState.STANDBY:
            return Verdict(
                condition=condition,
                primary=name,
                summary=f"the standby leader {name} is not running",
            )
        summary = f"this is a standby cluster, and {name} is its leader"
        return Verdict(condition=Condition.STANDBY_CLUSTER, primary=name, summary=summary)
    since = state.served_at if state.served_at > float("-inf") else None
    summary = f"{name}, the primary of term {register.term}, "
    if register.electing:
        summary = f"an election is in progress (round {register.round}): {register.why}"
    elif record is None and awaits_return(state, register):
        limit = state.settings.primary_start_timeout
        why = f"the standbys wait for {name} for up to {limit:g} s (primary_start_timeout)"
        return Verdict(
            condition=Condition.NO_PRIMARY,
            primary=name,
            summary=summary + "has stopped to restart in place",
            since=since,
            reason=Reason("waiting_for_primary", why),
        )
    elif record is None:
        summary += "sends no heartbeats"
    elif record.incarnation != register.primary:
        summary += "has an empty data directory" if _is_empty(record) else "seems to have lost data"
    elif record.serving and not record.is_stopping:
        return _with_primary(state, register, heard)
    else:
        summary += f"does not accept writes: {record.why}"
        if record.is_replaced and not record.requests_failover:
            reason = Reason(REPLACED, "a replaced cluster promotes no standby")
            return Verdict(
                condition=condition, primary=name, summary=summary, since=since, reason=reason
            )
        if not (
            record.requests_failover or state.suspicion or _general_obstacle(state, register, heard)
        ):
            reason = Reason("waiting_for_primary", f"the standbys wait for {name}")
            return Verdict(
                condition=condition, primary=name, summary=summary, since=since, reason=reason
            )
    return _with_obstacle(
        state,
        register,
        heard,
        Verdict(condition=condition, primary=name, summary=summary, since=since),
    )


def _is_in_doubt(state: State, register: Register, heard: Records) -> bool:
    """Whether a member that this one does not hear may accept writes."""
    name = register.primary.name
    down = {n for n, peer in state.peers.items() if peer.is_down}
    unheard = {*state.peers, *(m.name for m in register.named)} - heard.keys() - down
    if unheard and why_dcs_unavailable(state):
        return True
    if name not in unheard:
        return False
    if _answers_probes(state, name):
        return True
    is_followed = not state.settings.paused and any(
        r.streaming and not (r.suspicion or r.leaving or r.is_stopping) for r in heard.values()
    )
    return not register.electing and (is_followed or state.silent_for(name) < ALIVE_WITHIN)


def _answers_probes(state: State, name: str) -> bool:
    peer = state.peer(name)
    return peer.probed_ok_at > max(peer.probed_bad_at, state.now - NEWS_WITHIN)


def _with_primary(state: State, register: Register, heard: Records) -> Verdict:
    name = register.primary.name
    sync_set = register.sync_set
    record = heard[name]
    summary = f"{name} is primary of term {register.term}"
    blocked = Verdict(condition=Condition.COMMITS_BLOCKED, primary=name, summary=summary)
    if record.suspended:
        remedy = "" if record.dcs_ok else f"bring back a standby's host, or {_BRING_BACK_DCS}"
        return replace(blocked, reason=Reason("suspended", record.why), remedy=remedy)
    if record.stalled and (faults := [p.text for p in record.problems if p.kind == MEMBER_UNFIT]):
        return replace(blocked, reason=Reason("unfit", faults[-1]), remedy=f"repair {name}")
    if not (record.blocked_for or sync_set.strict):
        return Verdict(
            condition=Condition.WRITABLE, primary=name, summary=f"{summary}; {sync_set.effect}"
        )
    running = {n: r for n, r in heard.items() if r.state in _RUNNING and n != name}
    members = tuple(m.name for m in sync_set.members)
    needed = tuple(n for n in members if n not in running)
    wanted = members or sorted(n for n, r in running.items() if r.sync and not r.nostream)
    detached = [n for n in wanted if n in running and not running[n].streaming]
    steps = [f"see why {n} runs but does not stream ({running[n].why})" for n in detached]
    stalled = [n for n in members if n in running and running[n].stalled and n not in detached]
    steps += [f"repair {n}" for n in stalled]
    if needed or not members:
        steps.append(f"bring back {' or '.join(needed) or 'a standby that may be synchronous'}")
    remedy = ", or ".join(steps)
    if not steps:
        remedy = f"check the network, the disk and the WAL replay of {', '.join(members)}"
    elif sync_set.is_alone:
        remedy = f"wait for the checkpoint on {name}: until it ends, PostgreSQL holds these commits"
    elif other_way := _how_to_do_without(state, record, running):
        remedy += f", or {other_way}"
    reason = Reason("waiting_for_standby", "too few synchronous standbys confirm commits")
    since = state.now - record.blocked_for if record.blocked_for else None
    return replace(blocked, since=since, reason=reason, needed=needed, remedy=remedy)


def _how_to_do_without(state: State, primary: Record, standbys: Records) -> str:
    """What lets the primary stop waiting for its missing standbys; empty if it needs no help."""
    lacks_dcs = not primary.dcs_ok or primary.dcs_lost
    usable = sum(r.streaming and r.sync and not r.stalled for r in standbys.values())
    steps = [_BRING_BACK_DCS] if lacks_dcs else []
    if state.settings.minimum_k and (not lacks_dcs or usable < state.settings.minimum_k):
        steps.append(f"run `{RELEASE_COMMAND}`, after which new commits exist only on the primary")
    return " and ".join(steps)


def _general_obstacle(state: State, register: Register, heard: Records) -> Reason | None:
    """What prevents any failover, whichever members vote: an unusable DCS, or a paused cluster."""
    others = (r for r in heard.values() if r.incarnation != state.me)
    if (why := why_dcs_unavailable(state)) and not any(r.dcs_ok and not r.dcs_lost for r in others):
        return Reason(code_of(why), why)
    is_paused = state.settings.paused and not register.electing
    return Reason("paused", "the cluster is paused") if is_paused else None


def _with_obstacle(state: State, register: Register, heard: Records, outage: Verdict) -> Verdict:
    """The verdict `outage`, completed with the reason why no standby takes over, and the remedy."""
    name = outage.primary
    if restored := min((n for n, record in heard.items() if record.has_restored_data), default=""):
        remedy = how_to_keep_restore(restored)
        return replace(outage, reason=why_restore_waits(restored), remedy=remedy)
    if name not in heard and not register.electing and _answers_probes(state, name):
        reason = Reason("primary_unknown", f"PostgreSQL on {name} still responds")
        remedy = f"start the agent of {name}, or repair the network to it"
        return replace(outage, reason=reason, needed=(name,), remedy=remedy)
    voters = [
        r
        for r in heard.values()
        if r.state in _RUNNING or r.vote or (r.requests_failover and not register.electing)
        if r.state is not PgState.ABSENT and (r.vote or not r.lacks_storage)
    ]
    shortfall = missing_voters(register, wal_ends(voters))
    general = _general_obstacle(state, register, heard)
    reason = general or (shortfall.reason if shortfall else _refusal(state, register, voters))
    remedies = [_REMEDIES.get(code_of(reason), "")]
    needed = ()
    if general and shortfall:
        reason += f"; also, {shortfall.reason}"
    if shortfall or code_of(reason) == "lag_blocks_failover":
        names = shortfall.names if shortfall else (name,)
        present = {n: heard[n] for n in names if n in heard}
        for member, record in present.items():
            reason += f"; on {member}, {record.storage_fault}" if record.lacks_storage else ""
        if empty := [n for n, r in present.items() if _is_empty(r) and not r.lacks_storage]:
            reason += f"; the data directory of {', '.join(empty)} is empty"
        if replaced := [n for n, record in present.items() if _has_other_data(register, record)]:
            reason += (
                f"; {', '.join(replaced)} seems to have lost that data: its data directory or its "
                "state directory was replaced, or WAL is missing"
            )
        needed = tuple(n for n in names if n not in replaced)
        remedies.append(_how_to_get_votes(register, needed, heard))
    if _may_have_been_removed(state, heard):
        remedies.append(how_to_start_anew())
    remedy = "; ".join(filter(None, remedies))
    return replace(outage, reason=reason, needed=needed, remedy=remedy)


def _may_have_been_removed(state: State, heard: Records) -> bool:
    """Whether no member that is heard has data, and the DCS has or had lost the keys."""
    has_lost_keys = state.dcs.lost or state.durable.dcs_restore_seq > 0
    return has_lost_keys and all(_is_empty(r) and not r.lacks_storage for r in heard.values())


def _is_empty(record: Record) -> bool:
    """Whether the member's data directory is empty or missing. That proves no loss, because its
    disk may not be mounted; its state directory, and so its incarnation, may be on that disk."""
    return record.state is PgState.ABSENT


def _has_other_data(register: Register, record: Record) -> bool:
    return record.incarnation not in register.named and not _is_empty(record)


def _refusal(state: State, register: Register, voters: list[Record]) -> Reason:
    """Why no standby has taken over yet, although enough members are available to vote."""
    if not any(r.eligible for r in voters):
        return NO_CANDIDATE
    advice = "".join(f"; {one}" for one in advice_on_silence(state, register))
    if state.in_election or state.is_primary:
        return state.why + advice if code_of(state.why) == "waiting_for_old_primary" else state.why
    if state.suspicion is None:
        text = f"a primary is replaced after {silence_timeout(state):.1f} s of silence"
        return Reason("waiting_for_primary", text + advice)
    found = pre_vote(state, register, state.suspicion)
    return found if isinstance(found, Reason) else Reason("election", "an election is beginning")


def _how_to_get_votes(register: Register, needed: tuple[str, ...], heard: Records) -> str:
    """The steps that lose nothing and, unless a repair is still possible, the last resort."""
    silent = ", ".join(n for n in needed if n not in heard)
    empty = [n for n in needed if n in heard and (_is_empty(heard[n]) or heard[n].lacks_storage)]
    stopped = [n for n in needed if n in heard and n not in empty]
    steps = [f"wait for PostgreSQL on {n}, or repair it" for n in stopped]
    steps += [f"check that the disks of {n} are mounted" for n in empty]
    if silent:
        steps.append(f"bring back {silent} (`systemctl start pgregent`, or repair the network)")
    if (stopped and not silent) or not (accept := _how_to_accept_loss(register, heard)):
        return "; ".join(steps)
    if silent:
        first = f"only if that is impossible, make sure that PostgreSQL is stopped on {silent}"
        accept = f"{first}, and {accept}"
    elif empty:
        accept = f"only if the data is really lost, {accept}"
    else:
        accept = f"put the data and the state directory back if they exist; otherwise {accept}"
    return "; ".join([*steps, accept])


def _how_to_accept_loss(register: Register, heard: Records) -> str:
    """Return the advice on accepting a loss; empty if no command could yield a primary."""
    standbys = {n: r for n, r in sorted(heard.items()) if r.state is PgState.STANDBY}
    ends = {n: (end, r.eligible) for n, r in standbys.items() if (end := replayable_end(r))}
    # Such WAL comes from a server that was promoted manually. Its member is never promoted.
    foreign = {n for n, (end, _) in ends.items() if end.timeline > register.newest_term}
    ends = {n: rank for n, rank in ends.items() if n not in foreign}
    if not ends:
        return "see `pgregent disks --help`" if any(r.lacks_storage for r in heard.values()) else ""
    command = f"pgregent failover --candidate {max(ends, key=lambda n: ends[n])} --accept-loss"
    # The command refuses while it hears a member whose WAL it cannot compare.
    comparable = (PgState.STANDBY, PgState.ABSENT)
    unread = (n for n, r in heard.items() if not (r.state in comparable or r.lacks_storage))
    stops = "".join(f"stop the agent of {n}, and " for n in sorted({*unread, *foreign}))
    return f"{stops}run `{command}`, which can lose commits"
