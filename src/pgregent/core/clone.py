"""Takes a base backup while the member's own data directory stays in use."""

from pgregent.core.cascading import relays
from pgregent.core.effects import Copy
from pgregent.core.events import Done, Failed
from pgregent.core.state import State
from pgregent.core.types import Incarnation, Register
from pgregent.core.upstream import data_origin

COPY_RETRY = 5.0
"""Seconds before a failed base backup is retried."""


def copied(state: State, register: Register) -> bool:
    """Start a base backup unless a suitable one is complete or running; returns whether one is
    complete. The member keeps its own data until then."""
    source, of = data_origin(state, register), copy_source(state, register)
    wanted = Copy(source, register.term, of, state.copies_leader)
    if state.copied == wanted:
        return True
    state.copied = None
    if state.copy != wanted and state.now - state.copy_failed_at >= COPY_RETRY:
        state.copy = wanted
        state.out.append(wanted)
    return False


def copy_source(state: State, register: Register) -> Incarnation:
    """The member to clone: a standby tagged clonefrom, or else the upstream."""
    if state.copies_primary or state.copies_leader or register.follows:
        return data_origin(state, register)
    for name in sorted(state.peers):
        record = state.told_lately(name)
        if record is not None and record.clone_source and relays(record, register):
            return record.incarnation
    return register.primary


def copy_answered(state: State, answer: Done | Failed) -> None:
    """Note that the base backup is complete or has failed. Results of earlier ones are ignored."""
    effect = state.copy
    if effect is None or effect != answer.effect:
        return
    state.copy = None
    if isinstance(answer, Done):
        state.copied, state.copies_primary = effect, False
    elif effect.of not in (None, effect.source):
        state.copies_primary = True
        state.announce("failed", f"base backup of {effect.of.name}: {answer.reason}")
    else:
        state.copy_failed_at = state.now
        state.announce("failed", f"base backup: {answer.reason}")
        if state.reinitializing:
            # The member's own data is intact: the operator decides whether to try again.
            state.reinitializing, state.clone_failure = None, answer.reason
            state.announce("refused", "reinitialize: cancelled: the base backup failed")
