"""Estimates which commits may be lost if this member becomes the primary."""

from pgregent.api.node import format_lsn
from pgregent.core.damaged_wal import is_beyond_repair, replayable_end
from pgregent.core.operations.accepted_loss import (
    Missing,
    missing_members,
    unsatisfied_sync_sets,
    why_loss_cannot_be_accepted,
)
from pgregent.core.reasons import code_of
from pgregent.core.state import State
from pgregent.core.types.register import Position, Register
from pgregent.core.types.status import LossStatus, MissingMember, WalEnd


def estimate_loss(state: State) -> LossStatus | None:
    """Return what would be lost, as far as this member knows; None if there is no cluster yet."""
    register, own = state.register, replayable_end(state.postgres)
    if register is None or register.term == 0:
        return None
    return {
        "is_needed": _is_needed(state, register),
        "refusal": (refusal := why_loss_cannot_be_accepted(state)),
        "refusal_code": code_of(refusal),
        "under_way": state.operations.accepted_loss is not None,
        "given_up": state.operations.last.accepted_loss_failure,
        "given_up_code": code_of(state.operations.last.accepted_loss_failure),
        **_position(own),
        "replayed_at": state.postgres.replayed_at or None,
        "rules": [f"{r.primary.name}: {r}" for r in unsatisfied_sync_sets(state, register)],
        "missing": [_missing(m, own) for m in missing_members(state, register)],
    }


def _is_needed(state: State, register: Register) -> bool:
    code = code_of(state.agent.plain_why or state.why)
    if code == "damaged_wal":
        return not state.settings.paused and is_beyond_repair(state, register)
    return code in ("lag_blocks_failover", "all_lost_wal")


def _position(position: Position | None) -> WalEnd:
    timeline = position.timeline if position is not None else None
    return {"timeline": timeline, "lsn": format_lsn(position.lsn if position is not None else None)}


def _missing(missing: Missing, own: Position | None) -> MissingMember:
    end = missing.position
    more = None if end is None or own is None else max(0, end.lsn - own.lsn)
    seconds = None if missing.seconds is None else round(missing.seconds, 1)
    return {"name": missing.name, "seconds": seconds, "more": more, **_position(missing.position)}
