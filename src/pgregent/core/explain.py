"""The texts of `pgregent why`: the cluster's state, and what a failure would do now."""

from pgregent.core.failover.quorum import can_elect, wal_ends
from pgregent.core.failover.replay_lag import BACKLOG, backlog
from pgregent.core.state import State
from pgregent.core.timing import NEWS_WITHIN
from pgregent.core.tolerance import silence_timeout
from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import DURABILITY_REDUCED, FAILOVER_LAG
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register


def all_records(state: State, own: Record) -> dict[str, Record]:
    """Every member's latest record, one's own included."""
    found = {n: p.record for n, p in state.peers.items() if p.record is not None}
    found[own.incarnation.name] = own
    return found


def running_members(state: State, own: Record) -> dict[Incarnation, Record]:
    names = [n for n in state.peers if state.recent_record(n, NEWS_WITHIN) is not None]
    records = [own, *(r for n in names if (r := state.peers[n].record) is not None)]
    running = (PgState.STANDBY, PgState.PRIMARY)
    return {r.incarnation: r for r in records if r.state in running and not r.leaving}


def failover_candidates(state: State, own: Record, without: frozenset[str]) -> list[str]:
    """Who could take over if the primary and `without` died now."""
    register = state.register
    if register is None or register.term == 0 or not state.dcs.ok or state.settings.paused:
        return []
    standbys = {m: r for m, r in running_members(state, own).items() if m != register.primary}
    alive = {m: r for m, r in standbys.items() if m.name not in without}
    if not can_elect(register, wal_ends(alive.values())) or _all_lag(state, own, register):
        return []
    return sorted(m.name for m, r in alive.items() if r.eligible and r.dcs_ok)


def _all_lag(state: State, own: Record, register: Register) -> bool:
    record = all_records(state, own).get(register.primary.name)
    return record is not None and any(p.kind == FAILOVER_LAG for p in record.problems)


def _is_durability_reduced(state: State, own: Record) -> bool:
    records = running_members(state, own).values()
    return any(p.kind == DURABILITY_REDUCED for record in records for p in record.problems)


def explain_failover(state: State, own: Record) -> str:
    """Who could take over from the primary now, or why nobody could."""
    register = state.register
    if register is None or register.term == 0:
        return _without_primary(register)
    primary = register.primary.name
    if able := failover_candidates(state, own, frozenset()):
        why = f"if {primary} failed now, {' or '.join(able)} would take over"
        least = min(backlog(all_records(state, own)[name]) for name in able)
        return f"{why}, after replaying {least >> 20} MB of WAL" if least > BACKLOG else why
    if state.settings.paused:
        return f"no standby would take over from {primary}: the cluster is paused"
    if not state.dcs.ok:
        return f"no standby could take over from {primary}: the DCS is unavailable"
    if _all_lag(state, own, register):
        return (
            f"no standby would take over from {primary}: all lag by more than "
            "maximum_lag_on_failover"
        )
    sync_set = register.sync_set
    if sync_set.k == 0 and not sync_set.asynchronous:
        return f"no standby could take over from {primary}: none is known to have all commits"
    need = f"{sync_set.electors} of {', '.join(m.name for m in sync_set.members)}"
    return (
        f"no standby could take over from {primary}: a failover needs {need} to be "
        "running, eligible and connected to the DCS"
    )


def _without_primary(register: Register | None) -> str:
    if register is not None and register.follows:
        return "a standby cluster has no primary"
    return "there is no primary yet"


def explain_silence(state: State, name: str) -> str:
    """A sentence that says how long a member has been silent, and what depends on it."""
    register, why = state.register, f"no heartbeat for {state.silent_for(name):.0f} s"
    if register is None or register.term == 0:
        return why
    if register.primary.name == name:
        return (
            f"{why}; this member is the primary of term {register.term}, and no standby has taken "
            "over"
        )
    named = any(name in (m.name for m in (r.writer, *r.members)) for r in register.rules)
    return f"{why}; commits or a failover may need this member" if named else why


def explain_failures(state: State, own: Record) -> dict[str, str]:
    """For each member, what would happen if its node died now."""
    register = state.register
    found: dict[str, str] = {}
    for name in sorted(all_records(state, own)):
        if register is None or register.term == 0:
            found[name] = _without_primary(register)
        elif name == register.primary.name:
            able = failover_candidates(state, own, frozenset())
            lost = "without losing an acknowledged commit"
            if _is_durability_reduced(state, own):
                lost = "but a setting allows commits to be lost: see the warnings"
            if register.sync_set.asynchronous:
                lost = f"after {silence_timeout(state):.1f} s, and the last commits could be lost"
            found[name] = (
                f"{' or '.join(able)} would take over, {lost}"
                if able
                else "writes would stop until this member is back: " + explain_failover(state, own)
            )
        elif register.sync_set.k and any(m.name == name for m in register.sync_set.members):
            if len(register.sync_set.members) > register.sync_set.k:
                found[name] = "writes would continue without a pause"
            elif state.dcs.ok:
                found[name] = (
                    "writes would pause briefly, until this member is removed from the "
                    "synchronous standbys"
                )
            else:
                found[name] = "writes would be blocked until this member or the DCS is back"
        else:
            found[name] = "writes would continue: no commit waits for this member"
    return found


def explain_cluster(state: State, own: Record) -> str:
    """One sentence on the cluster as a whole."""
    register = state.register
    if register is not None and register.follows:
        return f"this is a standby cluster, and {register.primary.name} is its leader"
    if register is None or register.term == 0:
        return state.why
    if register.electing:
        return f"an election is in progress (round {register.round}): {register.why}"
    record = all_records(state, own).get(register.primary.name)
    primary, term = register.primary.name, register.term
    if record is not None and record.serving:
        return f"{primary} is primary of term {term}; {register.sync_set.effect}"
    why = record.why if record is not None else "no heartbeat received"
    return f"{primary} is primary of term {term} but does not accept writes: {why}"
