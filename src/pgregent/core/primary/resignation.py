"""Lets the other members hold an election without the last winner, if that member broke down before
it accepted writes, and cannot vote.

An election may need the winner's vote, because only the winner knows that it has acknowledged no
commit. So the winner takes a new identity, under which it can never serve in this term. Then it
marks its synchronous standby sets as retired in the register, and begins an election.

Changes: durable, role.
"""

from dataclasses import replace

from pgregent.core.failover.election import with_election
from pgregent.core.primary.giving_way import others_could_elect, others_could_take_over
from pgregent.core.register_writes import write_register
from pgregent.core.requests import renew_incarnation, why_dcs_unavailable
from pgregent.core.state import State
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register


def plan_resignation(state: State, register: Register) -> None:
    winner = register.primary
    if register.sync_sets and register.sync_set.retired:
        if state.is_primary:  # A snapshot has brought back the incarnation that resigned.
            renew_incarnation(state)
            state.update_role()
        return
    if state.durable.resigned != winner and not _has_never_served(state, register):
        return
    if state.settings.paused or state.operations.accepted_loss is not None:
        return
    sync_sets = tuple(
        replace(r, retired=True) if r.primary == winner else r for r in register.sync_sets
    )
    resigned = replace(register, sync_sets=sync_sets)
    may_resign = state.is_primary and _cannot_vote(state) and not why_dcs_unavailable(state)
    if may_resign and _would_help(state, register, resigned):
        renew_incarnation(state)
        state.update_role()
    if not state.is_primary:
        if state.durable.resigned != winner:
            state.durable = replace(state.durable, resigned=winner)
        why = f"{winner.name} cannot become the primary, and has acknowledged no commit"
        write_register(state, with_election(resigned, why))


def _would_help(state: State, register: Register, resigned: Register) -> bool:
    """Whether the standbys can elect a primary under the register `resigned`, but not under the
    present one. After an asynchronous failover they may be unable to prove that they have the old
    primary's last commits. The winner then resigns only if its data is gone. A winner that still
    has its data can serve alone after a repair, and would lose that right by resigning."""
    if others_could_take_over(state, resigned):
        return not others_could_take_over(state, register)
    return (
        state.postgres.state is PgState.ABSENT
        and state.postgres.storage is None
        and others_could_elect(state, resigned)
        and not others_could_elect(state, register)
    )


def _has_never_served(state: State, register: Register) -> bool:
    """Whether this member was elected for the current term, but has certainly acknowledged no
    commit in it. The agent can know that, because all commits block until it sets the real
    synchronous_standby_names."""
    served = state.process.may_have_served
    winner = register.primary
    if served is None or served >= register.term or register.acknowledged_end is None:
        return False
    # The memory may be from a snapshot too. Then the standbys or the register show the new term.
    reached = state.wal.high_water.get(winner.id)
    is_unused = len(register.sync_sets) > 1 and (
        reached is None or reached.timeline < register.term
    )
    return is_unused and (winner.name, winner.base) == (state.me.name, state.me.base)


def _cannot_vote(state: State) -> bool:
    """Whether this elected member cannot vote, because its data directory is gone or unusable, or
    PostgreSQL fails to start. A mere crash does not count: the next start may work, and the
    surviving processes may complete the promotion."""
    postgres = state.postgres
    if postgres.state is PgState.ABSENT or postgres.control_error:
        return True
    fails = state.durable.stage is not Stage.NONE or bool(state.process.start_error)
    fails = fails or (postgres.storage is not None and not postgres.storage.allows_start)
    return fails and state.stopped and postgres.disk_timeline > 0
