"""What one member knows of the others: who runs, who is silent, and who could take over."""

from pgregent.core.failover.pre_vote import NO_CANDIDATE
from pgregent.core.quorum import missing_voters, wal_ends
from pgregent.core.state import State
from pgregent.core.timing import NEWS_WITHIN
from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import FAILOVER_LAG
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register


def all_records(state: State, own: Record) -> dict[str, Record]:
    """The latest heartbeat of each member by name, including this member's heartbeat, `own`."""
    found = {n: p.record for n, p in state.peers.items() if p.record is not None}
    found[own.incarnation.name] = own
    return found


def running_members(state: State, own: Record) -> dict[Incarnation, Record]:
    names = [n for n in state.peers if state.recent_record(n, NEWS_WITHIN) is not None]
    records = [own, *(r for n in names if (r := state.peers[n].record) is not None)]
    running = (PgState.STANDBY, PgState.PRIMARY)
    return {r.incarnation: r for r in records if r.state in running and not r.leaving}


def failover_candidates(state: State, own: Record) -> list[str]:
    """Who could take over if the primary stopped now, and nothing else on its host."""
    register = state.register
    return successors(state, own, register, frozenset())[0] if register and register.term else []


def successors(
    state: State, own: Record, register: Register, without: frozenset[str]
) -> tuple[list[str], str]:
    """The standbys that could take over if the primary and the members in `without` failed now, and
    the reason to show if that list is empty."""
    if state.settings.paused:
        return [], "the cluster is paused"
    if not state.dcs.ok:
        return [], "the DCS is unavailable"
    if _all_lag(state, own, register):
        return [], "all lag by more than maximum_lag_on_failover"
    running = running_members(state, own).items()
    alive = [r for m, r in running if m != register.primary and m.name not in without]
    if shortfall := missing_voters(register, wal_ends(alive)):
        is_alone = shortfall.names == (register.primary.name,)
        return [], "none is known to have all commits" if is_alone else shortfall.reason
    eligible = [r for r in alive if r.eligible]
    able = sorted(r.incarnation.name for r in eligible if r.dcs_ok)
    return able, "no eligible one reaches the DCS" if eligible else NO_CANDIDATE


def _all_lag(state: State, own: Record, register: Register) -> bool:
    record = all_records(state, own).get(register.primary.name)
    return record is not None and any(p.kind == FAILOVER_LAG for p in record.problems)


def explain_silence(state: State, name: str) -> str:
    """A sentence that says how long a member has been silent, and what depends on it."""
    register = state.register
    why = f"no heartbeat for {state.silent_for(name):.0f} s"
    if register is None or register.term == 0:
        return why
    if register.primary.name == name:
        return (
            f"{why}; this member is the primary of term {register.term}, and no standby has taken "
            "over"
        )
    named = any(name in (m.name for m in (r.primary, *r.members)) for r in register.sync_sets)
    return f"{why}; commits or a failover may need this member" if named else why
