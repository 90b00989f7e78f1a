"""A primary that cannot serve asks another member to take over.

Changes: role.
"""

from pgregent.core.failover.election import with_election
from pgregent.core.quorum import can_elect, satisfies_all, wal_ends
from pgregent.core.register_writes import write_register
from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register


def others_could_take_over(state: State, register: Register, *voters: Incarnation) -> bool:
    """Whether the votes of the standbys and of `voters` suffice to elect a standby that has every
    acknowledged commit."""
    able = _standbys(state)
    holders = wal_ends(able) | dict.fromkeys(voters)
    return any(r.eligible for r in able) and satisfies_all(register, holders)


def others_could_elect(state: State, register: Register) -> bool:
    """Whether the standbys' votes suffice to elect one of them, even if it lacks the last commits
    of an asynchronous primary."""
    able = _standbys(state)
    return any(r.eligible for r in able) and can_elect(register, wal_ends(able))


def _standbys(state: State) -> list[Record]:
    return [r for r in state.recent_records() if r.state is PgState.STANDBY and not r.leaving]


def request_failover(state: State, role: Primary, register: Register) -> None:
    """Ask the standbys to replace this primary. If its server runs as a standby and its own vote
    suffices for an election, start that election here."""
    role.requests_failover = True
    alone = can_elect(register, {state.me: state.postgres.position})
    if alone and state.postgres.state is PgState.STANDBY:
        write_register(state, with_election(register, state.why))
