"""Prefers a new primary on which clients can use all data.

A standby with a fault that affects only a part of the data, such as one database's locale, is unfit
only while another standby could do better. Otherwise it takes over: a primary for the other data is
better than none.
"""

from collections.abc import Iterable

from pgregent.core.fitness.collations import collation_problems
from pgregent.core.fitness.preference import can_wait_for_better
from pgregent.core.minor_releases import minor_release_problems
from pgregent.core.state import State
from pgregent.core.types import problem_kinds as kinds
from pgregent.core.types.observation import PgState, Problem

_PARTIAL_FAULTS = {
    kinds.STORAGE_INCOMPLETE: "a tablespace may lack changes here",
    kinds.CHECKSUM_FAILURE: "pages have failed their checksums here",
    kinds.TABLESPACE_STALLED: "the disk of a tablespace completes no writes here",
    kinds.LOCALE_MISSING: "a database's locale is missing here",
    kinds.COLLATION_MISMATCH: "text may sort differently here",
    kinds.POSTGRES_TOO_OLD: "an older version of PostgreSQL stores data differently here",
}


def unfit_by_comparison(state: State) -> tuple[Problem, ...]:
    """A problem that marks this standby as unfit, if it has such a fault and another eligible
    standby has none. The problem is dropped if an election takes too long, so that this standby can
    still win."""
    register = state.register
    compared = (*collation_problems(state), *minor_release_problems(state))
    fault = _partial_fault((*state.postgres.problems, *compared))
    if not fault or not register or register.primary == state.me:
        return ()
    if register.electing and not can_wait_for_better(state, register):
        return ()
    has_better = any(
        record.state is PgState.STANDBY
        and record.incarnation != register.primary
        and record.eligible
        and record.dcs_ok
        and not (record.leaving or _partial_fault(record.problems))
        for record in state.recent_records()
    )
    text = f"{fault}, so another standby is preferred"
    return (Problem(kind=kinds.MEMBER_UNFIT, text=text),) if has_better else ()


def _partial_fault(problems: Iterable[Problem]) -> str:
    return next((_PARTIAL_FAULTS[p.kind] for p in problems if p.kind in _PARTIAL_FAULTS), "")
