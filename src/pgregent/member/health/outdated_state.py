"""Advice for an operator who has deleted the DCS's keys, and replaced or deleted a member's data.

That is how a Patroni cluster is restored or removed. The members' state directories still describe
the old cluster, so the usual remedies would bring that cluster back. The agents do not start a new
one by themselves: missing keys do not prove that the old primary is stopped, and an empty directory
may be a disk that is not mounted.
"""

from pgregent.core.primary.in_place_restore import has_restored_data
from pgregent.core.reasons import Reason
from pgregent.core.state import State
from pgregent.core.types.observation import PgState

STATE_DIR = "DATA_DIR.pgregent"
"""Stands for the state directory where its path is not known."""


def why_restore_waits(name: str) -> Reason:
    return Reason(
        "restored_data",
        f"the DCS has lost the cluster's keys, and {name} seems to have a restored backup: its "
        "data was promoted without pgregent",
    )


def how_to_keep_restore(name: str, state_dir: str = STATE_DIR) -> str:
    return (
        "starting another member with its old data can undo the restore. To keep it, follow "
        "docs/troubleshooting.md#restore-a-backup-in-place: stop all agents, delete the keys "
        f"except `config`, move {state_dir} away on every host and the data directory on the "
        f"others, and run `pgregent adopt --standalone` on {name} (`pgregent restore` needs none "
        f"of this). To give it up, stop the agent of {name}, and move its data directory away"
    )


def how_to_start_anew(state_dir: str = STATE_DIR) -> str:
    return (
        "to start a new, empty cluster instead, stop all agents, and delete the cluster's keys in "
        f"the DCS and {state_dir} on every host"
    )


def warning_of_outdated_state(state: State, state_dir: str) -> str:
    """What this member's log should tell the operator; empty if nothing."""
    register = state.register
    if register is None or not register.term or not state.dcs.lost:
        return ""
    name = state.me.name
    if has_restored_data(state) and state.dcs.cas is None:
        return f"{why_restore_waits(name)}; {how_to_keep_restore(name, state_dir)}"
    if state.postgres.state is PgState.ABSENT:
        return (
            "the data directory is empty, and the DCS has lost the cluster's keys: waiting for the "
            f"old cluster's data, from a disk or another member; {how_to_start_anew(state_dir)}"
        )
    return ""
