"""The forecasts of `pgregent why`: what the failure of a member would do now."""

from pgregent.core.failover.pre_vote import NO_CANDIDATE
from pgregent.core.failover.replay_lag import BACKLOG, backlog
from pgregent.core.quorum import missing_voters, wal_ends
from pgregent.core.state import State
from pgregent.core.synchronous_standbys import make_sync_set, may_count
from pgregent.core.timing import NEWS_WITHIN
from pgregent.core.tolerance import silence_timeout
from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import DURABILITY_REDUCED, FAILOVER_LAG
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register, SyncSet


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


def failover_candidates(state: State, own: Record, without: frozenset[str]) -> list[str]:
    """Who could take over if the primary and `without` died now."""
    register = state.register
    return _successors(state, own, register, without)[0] if register and register.term else []


def _successors(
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


def _is_durability_reduced(state: State, own: Record) -> bool:
    records = running_members(state, own).values()
    return any(p.kind == DURABILITY_REDUCED for record in records for p in record.problems)


def explain_failover(state: State, own: Record) -> str:
    """Who could take over from the primary now, or why nobody could."""
    register = state.register
    if register is None or register.term == 0:
        return _without_primary(register)
    primary = register.primary.name
    able, obstacle = _successors(state, own, register, frozenset())
    if able:
        why = f"if {primary} failed now, {' or '.join(able)} would take over"
        least = min(backlog(all_records(state, own)[name]) for name in able)
        return f"{why}, after replaying {least >> 20} MB of WAL" if least > BACKLOG else why
    return f"no standby could take over from {primary}: {obstacle}"


def _without_primary(register: Register | None) -> str:
    if register is not None and register.is_standby_cluster:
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
    named = any(name in (m.name for m in (r.primary, *r.members)) for r in register.sync_sets)
    return f"{why}; commits or a failover may need this member" if named else why


def explain_failures(state: State, own: Record) -> dict[str, str]:
    """For each member, a sentence that says what would happen if its host died now."""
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
        else:
            found[name] = _without_standby(state, own, register, name)
    return found


def _without_standby(state: State, own: Record, register: Register, name: str) -> str:
    sync_set = register.sync_set
    if all(m.name != name for m in sync_set.members) or (state.dcs.ok and not sync_set.k):
        return "writes would continue: no commit waits for this member"
    if keeps_committing(state, own, sync_set, (name,)):
        return "writes would continue without a pause"
    if next_sync_set(state, own, register.primary, (name,)).strict:
        return "synchronous_mode_strict would block commits until a standby is back"
    if not state.dcs.ok:
        return "writes would be blocked until this member or the DCS is back"
    return "writes would pause briefly, until this member is removed from the synchronous standbys"


def keeps_committing(state: State, own: Record, sync_set: SyncSet, lost: tuple[str, ...]) -> bool:
    """Whether the primary could keep committing without the DCS if the members in `lost` failed. A
    synchronous primary needs k standbys for that; an asynchronous primary needs all its standbys,
    to renew its lease."""
    left = [m for m in running_members(state, own) if m in sync_set.members and m.name not in lost]
    return len(left) >= (sync_set.k or len(sync_set.members))


def next_sync_set(
    state: State, own: Record, primary: Incarnation, lost: tuple[str, ...]
) -> SyncSet:
    left = tuple(
        member
        for member, record in running_members(state, own).items()
        if member != primary and member.name not in lost
        if may_count(state, record) and not record.nostream
    )
    return make_sync_set(state, primary, left)
