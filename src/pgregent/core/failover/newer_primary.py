"""Standbys that are too old (core/minor_releases.py) wait for a primary that was shut down.

That primary hands its role to none of them. Without this wait, the restart of its agent or host
would end in their election. They wait as for a restart in place, up to `primary_start_timeout`.

Changes: operations, role.
"""

from pgregent.core.failover.suspicion import asks_for_failover
from pgregent.core.minor_releases import is_too_old
from pgregent.core.reasons import Reason
from pgregent.core.state import State
from pgregent.core.state.roles import Standby
from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import POSTGRES_TOO_OLD
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register


def await_newer_primary(state: State, role: Standby, register: Register) -> bool:
    """Note a planned stop of the primary, and return whether this standby waits for its return."""
    name = register.primary.name
    record = state.last_record(name)
    is_over = role.primary_stopped_at < state.dcs.register_seen_at
    if record is None or is_over or not _is_needed_back(state, register, record):
        role.primary_stopped_at = float("inf")
        return False
    limit = state.settings.primary_start_timeout
    why = (
        f"primary {name} was shut down, and no standby's version of PostgreSQL is recent enough: "
        f"waiting up to {limit:g} s for it to return, or for a standby to be updated"
    )
    if role.primary_stopped_at > state.now and _is_shutting_down(register, record):
        role.primary_stopped_at = state.now
        state.announce("problem", why)
    if waits := 0.0 <= state.now - role.primary_stopped_at < limit:
        state.operations.preparing = Reason(POSTGRES_TOO_OLD, why)
    return waits


def _is_shutting_down(register: Register, record: Record) -> bool:
    stops = record.is_stopping or record.state is PgState.STOPPED
    return record.leaving and stops and not is_too_old(register, record.server_version)


def _is_needed_back(state: State, register: Register, record: Record) -> bool:
    """Whether only standbys that are too old could replace the primary whose last heartbeat is
    `record`, and it has neither returned nor reported a failure."""
    if not is_too_old(register, state.postgres.version) or record.incarnation != register.primary:
        return False
    if asks_for_failover(register, record) or (record.serving and not record.leaving):
        return False
    return not any(
        other.state is PgState.STANDBY
        and other.incarnation != register.primary
        and other.eligible
        and other.dcs_ok
        and not (other.leaving or is_too_old(register, other.server_version))
        for other in state.recent_records()
    )
