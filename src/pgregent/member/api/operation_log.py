"""The operations that this agent has started on request, which its status lists."""

import secrets
from collections.abc import Generator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace

from pgregent.common.messages.progress import ACCEPTED_LOSS, REMOVAL, Operation, judge_operation
from pgregent.common.messages.request import Started
from pgregent.common.messages.status import RUNNING, OperationStatus, Status
from pgregent.core import events
from pgregent.core.heartbeats.heartbeat import serving
from pgregent.core.state import State
from pgregent.core.types import operation_kinds as kinds

_KEPT = 10
"""How many operations are listed."""
_EVENTS: Mapping[str, type[events.Event]] = {
    kinds.SWITCHOVER: events.Switchover,
    kinds.RESTART: events.Restart,
    kinds.REINIT: events.Reinitialize,
    kinds.UPGRADE: events.StartUpgrade,
    kinds.ROLLBACK: events.RollBackUpgrade,
    kinds.RESTORE: events.CutOver,
    REMOVAL: events.Remove,
    ACCEPTED_LOSS: events.AcceptLoss,
}
"""The event that begins each kind of operation in the core."""


@dataclass(slots=True)
class _Entry:
    operation: Operation
    begins_with: type[events.Event]
    has_begun: bool = False
    end: OperationStatus | None = None


class OperationLog:
    """Keeps the operations in memory. New IDs are random, so a restarted agent repeats none."""

    def __init__(self) -> None:
        self._entries: dict[str, _Entry] = {}
        self._milestones: tuple[object, ...] = ()

    @contextmanager
    def starting(self, operation: Operation) -> Generator[Started]:
        """List the operation, and yield the answer with its ID. The block has to post its event. If
        the block raises an error, the operation is not listed."""
        started = Started(id=operation.id or secrets.token_hex(8))
        self._entries[started.id] = _Entry(
            replace(operation, id=started.id), _EVENTS[operation.kind]
        )
        try:
            yield started
        except BaseException:
            self._entries.pop(started.id, None)
            raise
        for old in list(self._entries)[:-_KEPT]:
            del self._entries[old]

    def note_step(self, state: State, event: events.Event) -> bool:
        """Note that the core has handled an event. Return whether an operation may have ended, so
        that `update` is due: a later operation could blur its outcome."""
        unfinished = [entry for entry in self._entries.values() if entry.end is None]
        if not unfinished:
            return False
        before = self._milestones
        self._milestones = _milestones(state)
        for entry in unfinished:
            if not entry.has_begun and isinstance(event, entry.begins_with):
                entry.has_begun = True
                return True
        return self._milestones != before

    def update(self, status: Status) -> list[OperationStatus]:
        """Judge the unfinished operations by this member's status, and return all operations, the
        oldest first. An outcome never changes."""
        listed: list[OperationStatus] = []
        if status.upgrade is not None:  # Once the register records it, every member lists it.
            upgrade = Operation.of_upgrade(status.name, status.term, status.upgrade.id)
            self._entries.pop(upgrade.id, None)
            listed.append(judge_operation(upgrade, status, has_begun=True))
        for entry in self._entries.values():
            found = entry.end or judge_operation(entry.operation, status, has_begun=entry.has_begun)
            entry.end = None if found.outcome == RUNNING else found
            listed.append(found)
        return listed


def _milestones(state: State) -> tuple[object, ...]:
    """Return a value that changes whenever the core begins or ends an operation, or the effect of
    one may have appeared."""
    own = state.operations
    parts = (own.switchover, own.restart, own.reinit, own.accepted_loss, own.upgrade)
    parts += (own.upgrade_work.rollback, own.restore_work.request)
    under_way = (*(part is None for part in parts), *own.removals)
    # The effect comes after the core's part has ended, and it need not last: a switchover has
    # succeeded when another member serves, even if that one hands the role back.
    serve = [name for name, peer in state.peers.items() if peer.record and peer.record.serving]
    server = (state.postgres.state, state.postgres.streaming, serving(state))
    return under_way, state.register and state.register.seq, serve, server
