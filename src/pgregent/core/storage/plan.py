"""What a member does while its storage is incomplete.

`requests.request` refuses every action that would use such storage, so each role waits wherever it
is. A standby is stopped, and so is a primary without its WAL. A primary that lacks only a
tablespace asks for a failover, as after any fault of its disk. `standby/when_to_clone.py` replaces
data that may lack changes.

Changes: server.
"""

from pgregent.core.effects import Clone, Promote, Stop
from pgregent.core.operations.reinitialize import why_cannot_clone
from pgregent.core.operations.restart import end_restart
from pgregent.core.primary.giving_way import others_could_take_over
from pgregent.core.reasons import NO_CLUSTER, Reason
from pgregent.core.requests import request
from pgregent.core.state import State
from pgregent.core.types.observation import PgState, StorageCondition


def stop_without_storage(state: State) -> bool:
    """Stop a server that replays WAL on incomplete storage, or writes WAL without its disk; returns
    whether it is being stopped. The stop is immediate, because a checkpoint or restartpoint would
    declare those changes written."""
    storage = state.postgres.storage
    if storage is None or storage.allows_start:
        return False
    if state.postgres.state is not PgState.PRIMARY:
        end_restart(state, Reason("storage_missing", storage.text))
    replays = state.postgres.state in (PgState.STANDBY, PgState.STARTING)
    # Its processes write to different files of one name, and the standbys confirm the gaps.
    splits_wal = state.postgres.state is PgState.PRIMARY and not storage.has_wal
    # A promotion that is under way has checked the storage, and ends as a primary.
    if not (replays or splits_wal) or isinstance(state.running_effect, Promote):
        return False
    state.explain("storage_missing", f"{storage.text}; stopping PostgreSQL")
    state.server.vote = None
    request(state, Stop(immediate=True), preempt=True)
    return True


def explain_storage(state: State) -> None:
    """Name the disk that a stopped server waits for, whatever its role wanted to do."""
    storage = state.postgres.storage
    operations = state.operations
    if storage is None or storage.allows_start or not state.stopped:
        return
    if operations.leaving or operations.reinit or isinstance(state.running_effect, Clone):
        return
    if storage.condition is StorageCondition.MISSING:
        text = f"{storage.text}; only if the disk is lost, see `pgregent disks`"
        state.explain("storage_missing", text)
    elif state.is_primary or state.in_election:
        text = f"{storage.text}; it can neither vote nor be the primary: see `pgregent disks`"
        state.explain("storage_missing", text)


def storage_loss_refusal(state: State) -> str:
    """Why this member refuses `pgregent disks --accept-loss`, which lets it run on the storage that
    it has; empty if it agrees."""
    register = state.register
    storage = state.postgres.storage
    if register is None:
        return NO_CLUSTER
    if storage is None:
        return Reason("no_loss", f"the storage of {state.me.name} is complete")
    if state.postgres.state is PgState.ABSENT:
        return Reason("no_data", "it has no data directory: mount its disk, or restore a backup")
    if not state.is_primary and not why_cannot_clone(state, register):
        return Reason("no_loss", f"nothing need be lost: run `pgregent reinit {state.me.name}`")
    if state.is_primary and not storage.allows_start and others_could_take_over(state, register):
        return Reason(
            "no_loss",
            "nothing need be lost: a standby has all data, and takes over unless the cluster is "
            "paused or the DCS is unavailable; see `pgregent why`",
        )
    return ""
