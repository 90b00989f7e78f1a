"""Makes a running standby stream from the primary or another upstream, once its WAL is known not to
have diverged."""

from pgregent.core.effects import Follow, Stop
from pgregent.core.failover.voting import end_catching_up, needs_parameter_restart
from pgregent.core.replication.cascading import (
    application_name,
    choose_upstream,
    ensure_timeline_verified,
)
from pgregent.core.replication.slots import maintain_slots
from pgregent.core.replication.upstream import LOST_STATE, NO_UPSTREAM, has_upstream
from pgregent.core.requests import address, request
from pgregent.core.standby.when_to_clone import clone_if_stuck, repair_or_clone, stop_if_past_fork
from pgregent.core.state import State
from pgregent.core.state.roles import Standby
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Incarnation, Register
from pgregent.core.wal.timelines import Rejoin, fork_from, is_takeover_complete, rejoin


def follow(state: State, role: Standby, register: Register) -> None:
    end_catching_up(state, register)
    if state.postgres.damaged_wal:
        repair_or_clone(state, register)
        return
    # Also if it cannot follow the primary: nobody could promote it while its replay is paused.
    if needs_parameter_restart(state):
        state.explain(
            "restarting",
            "WAL replay has paused because parameters are lower than the primary's; restarting "
            "PostgreSQL",
        )
        request(state, Stop(immediate=False))
        return
    if not register.is_standby_cluster and not _may_follow_primary(state, role, register):
        return
    if not has_upstream(state):
        state.why = NO_UPSTREAM
        return
    source = choose_upstream(state, role, register)
    name = application_name(state, register)
    if not _is_configured_for(state, source, register.term, name):
        if ensure_timeline_verified(state, register, source):
            what = "primary" if source == register.primary else "cascading upstream"
            state.explain(
                "connecting", f"connecting to {what} {source.name} (term {register.term})"
            )
            if register.is_standby_cluster:
                state.explain("connecting", f"connecting to {source.name}")
            request(state, Follow(source, register.term, name))
        return
    state.explain("streaming", f"streaming from {source.name}")
    if not register.is_standby_cluster:
        state.explain("streaming", f"streaming from {source.name} in term {register.term}")
    if state.settings.nostream:
        state.explain("streaming", "replaying WAL from the archive (tagged nostream)")
    elif not state.postgres.streaming:
        error = state.postgres.upstream_error
        state.explain(
            "not_streaming",
            f"waiting to stream from {source.name}" + (f": {error}" if error else ""),
        )
    if state.postgres.replay_paused:
        state.why += (
            "; replay paused (manually, or because parameters are lower than the primary's)"
        )
    if state.running:
        maintain_slots(state, role)
    if (clone := state.rejoining.clone_in_progress) is not None:
        state.why += f"; taking a base backup of {(clone.donor or clone.source).name}"
    if not register.is_standby_cluster:
        clone_if_stuck(state, role, register)


def _may_follow_primary(state: State, role: Standby, register: Register) -> bool:
    """Whether this standby may stream from the primary now, which requires that its WAL has not
    diverged from the primary's. Stops the server if it has to be rewound."""
    position = state.postgres.position
    if position is None:
        state.explain("connecting", "finding the end of WAL")
        return False
    if register.primary.name == state.me.name:
        state.why = LOST_STATE
        return False
    if state.peer(register.primary.name).record is None:
        state.explain(
            "primary_unknown",
            f"waiting to learn the address of the primary {register.primary.name}",
        )
        return False
    if role.detached_in_term == register.term:
        state.explain("connecting", f"waiting for the primary {register.primary.name} to return")
        return False
    needed = rejoin(register, position)
    is_early = _history_may_be_wrong(state, register) or _wal_may_be_damaged(state, register)
    if needed is Rejoin.FOLLOW and (is_early or _would_crowd_promotion(state, register)):
        state.explain("connecting", f"waiting for the promotion of {register.primary.name}")
        return False
    if needed is Rejoin.FOLLOW:
        return True
    stop_if_past_fork(state, register, needed)
    return False


def _history_may_be_wrong(state: State, register: Register) -> bool:
    """Whether this standby must wait before it connects to the new primary, whose promotion skips a
    timeline number and may have yet to correct the timeline history file. A walreceiver fetches
    that file only once, so it would keep the wrong version."""
    record = state.peer(register.primary.name).record
    end = record.position if record is not None else None
    promoted = is_takeover_complete(register) or (end is not None and end.timeline == register.term)
    return not promoted and fork_from(register, register.term - 1) is None


def _wal_may_be_damaged(state: State, register: Register) -> bool:
    """Whether this standby must wait before it streams from the elected member, which has not
    replayed all its WAL yet. That WAL could be damaged, and would overwrite the intact copy here.
    Usually no wait is needed, because the standby has no slot there before the promotion."""
    name = register.primary.name
    settings = state.settings
    record = state.peer(name).record
    if record is None or record.state is not PgState.STANDBY or record.position is None:
        return False
    can_stream = not settings.use_slots or settings.replicate_from == name
    # A record from before the election does not show where the winner's WAL ends.
    is_outdated = record.register is None or record.register.term < register.term
    return can_stream and (is_outdated or record.replay_lsn < record.position.lsn)


def _would_crowd_promotion(state: State, register: Register) -> bool:
    """Whether this standby of a large cluster should wait for the elected member's promotion before
    it connects. Many walreceivers that retry their logins would slow the promotion down."""
    record = state.peer(register.primary.name).record
    is_standby = record is not None and record.state is PgState.STANDBY
    return state.crowding > 2 and is_standby and not is_takeover_complete(register)


def _is_configured_for(state: State, source: Incarnation, term: int, name: str) -> bool:
    """Whether the server was configured to stream from `source` in this term, under this name."""
    server = state.server
    where = (server.upstream, server.upstream_term, server.upstream_address)
    return where == (source, term, address(state, source)) and server.application_name == name
