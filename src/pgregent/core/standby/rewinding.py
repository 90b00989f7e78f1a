"""Carries out a rewind, and decides when a clone replaces one that keeps failing.

A rewind has two steps. Its preparation leaves the data usable, so it is retried like other work.
Only then is the data marked as unusable, for as long as pg_rewind runs.

Changes: durable, process, rejoining.
"""

from dataclasses import replace

from pgregent.core.backoff import shortened
from pgregent.core.effects import PrepareRewind, Rewind
from pgregent.core.events import Failed, Result, Rewound
from pgregent.core.reasons import CANNOT_REWIND, REWIND_NOT_BEGUN, UNCLEAN_SHUTDOWN, Reason, code_of
from pgregent.core.replication.upstream import REMOTE
from pgregent.core.requests import new_incarnation, request
from pgregent.core.state import State
from pgregent.core.types.durable import Stage
from pgregent.core.types.register import Incarnation, Position, Register
from pgregent.core.wal.timelines import Rejoin, fork_from

REWIND_ATTEMPTS = 10
"""The number of failed rewinds after which the member is cloned. They take three minutes."""


def rewind_or_clone(state: State, because: str) -> tuple[Rejoin, str]:
    """What replaces this member's diverged WAL, and why."""
    if not state.settings.use_pg_rewind:
        return Rejoin.CLONE, because
    if state.rejoining.rewind_failures >= REWIND_ATTEMPTS:
        return Rejoin.CLONE, f"{because}, and no rewind works ({state.rejoining.rewind_error})"
    return Rejoin.REWIND, because


def begin_rewind(state: State, register: Register, cause: Reason) -> Incarnation | None:
    """Take the next step towards a rewind. Returns its source once pg_rewind is requested."""
    preparation = _preparation(state, register)
    state.why = cause + f"; preparing to rewind from {preparation.source.name}"
    if state.rejoining.rewind_ready != preparation:
        request(state, preparation)
        return None
    before = state.durable
    # If pg_rewind does not begin, the member must not seem to have been promoted manually.
    state.durable = replace(new_incarnation(before, Stage.REWIND), promoted=before.promoted)
    if not request(state, Rewind(source=preparation.source, term=preparation.term)):
        state.durable = before
        return None
    state.rejoining.rewind_ready = None
    state.rejoining.rewound_from = before.incarnation.id
    return preparation.source


def _preparation(state: State, register: Register) -> PrepareRewind:
    """Return the effect that prepares a rewind from the primary, or from a standby cluster's
    upstream. The diverged WAL is saved if it may hold the only copy of acknowledged commits, or if
    this member reported it in an election."""
    if register.is_standby_cluster:
        return PrepareRewind(source=REMOTE, term=0, lost_from=state.rejoining.diverged_at)
    left = fork_from(register, state.postgres.disk_timeline)
    lost_from = left.start if left is not None and left.lossy else 0
    voted = state.rejoining.voted_end
    if voted and (fork := fork_from(register, voted.timeline)) and voted.lsn > fork.start:
        lost_from = lost_from or fork.start
    return PrepareRewind(source=register.primary, term=register.term, lost_from=lost_from)


def note_rewound(state: State, effect: Rewind, result: Result) -> None:
    needs = Position(effect.term, result.consistent_at) if isinstance(result, Rewound) else None
    state.durable = replace(
        state.durable, stage=Stage.REWOUND, rewound=effect.term, consistent_at=needs, promoted=0
    )
    _forget_divergence(state)
    state.rejoining.rewind_failures = 0
    state.process.start_failures = 0


def note_failed_rewind(state: State, answer: Failed) -> None:
    """Count a failure that has left the data usable. After any other, the member is cloned."""
    rejoining = state.rejoining
    code = code_of(answer.reason)
    if isinstance(answer.effect, Rewind):
        stage = Stage.NONE if code == REWIND_NOT_BEGUN else Stage.CLONE
        state.durable = replace(state.durable, stage=stage)
        if stage is Stage.CLONE:
            _forget_divergence(state)
            return
    rejoining.rewind_error = shortened(answer.reason)
    rejoining.rewind_failures += REWIND_ATTEMPTS if code == CANNOT_REWIND else 1
    if code == UNCLEAN_SHUTDOWN:
        _forget_divergence(state)  # The server starts, is found to have diverged, and is stopped.


def _forget_divergence(state: State) -> None:
    state.rejoining.cannot_follow = None
    state.rejoining.diverged_at = 0


def survives_new_primary(state: State, register: Register) -> bool:
    """Whether the current primary has all WAL that this member needs after a rewind from an earlier
    primary."""
    needs = state.durable.consistent_at
    if needs is None or needs.timeline != state.durable.rewound:
        return False
    fork = fork_from(register, needs.timeline)
    return fork is not None and fork.start >= needs.lsn
