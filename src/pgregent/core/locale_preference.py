"""Prefers a new primary on which clients can log in to every database.

A standby that lacks a database's locale is unfit only while another standby could do better.
Otherwise it takes over: a primary for the other databases is better than none.
"""

from collections.abc import Iterable

from pgregent.core.preference import can_wait_for_better
from pgregent.core.state import State
from pgregent.core.types.observation import PgState, Problem
from pgregent.core.types.problem_kinds import LOCALE_MISSING, MEMBER_UNFIT


def unfit_for_locale(state: State) -> tuple[Problem, ...]:
    """A problem that marks this standby as unfit, if it lacks a database's locale and another
    eligible standby has all locales. The problem is dropped if an election takes too long, so that
    this standby can still win."""
    register = state.register
    if not _lacks_locale(state.postgres.problems) or not register or register.primary == state.me:
        return ()
    if register.electing and not can_wait_for_better(state, register):
        return ()
    has_better = any(
        record.state is PgState.STANDBY
        and record.incarnation != register.primary
        and record.eligible
        and record.dcs_ok
        and not (record.leaving or _lacks_locale(record.problems))
        for record in state.recent_records()
    )
    text = "a database's locale is missing here, so another standby is preferred"
    return (Problem(MEMBER_UNFIT, text),) if has_better else ()


def _lacks_locale(problems: Iterable[Problem]) -> bool:
    return any(problem.kind == LOCALE_MISSING for problem in problems)
