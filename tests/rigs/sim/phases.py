"""Determines which phases of the protocol a cluster is in, so that faults are counted by phase."""

from pgregent.core.effects import (
    ConcludeUpgrade,
    CopyUpgrade,
    InstallUpgrade,
    PrepareUpgrade,
    Promote,
    RevertUpgrade,
    RunUpgrade,
    Seal,
)
from pgregent.core.state import State
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register
from tests.rigs.sim.cluster import Cluster

_UPGRADE_STEPS: dict[type, str] = {
    PrepareUpgrade: "upgrade: preparation",
    RunUpgrade: "upgrade: pg_upgrade",
    CopyUpgrade: "upgrade: copy",
    InstallUpgrade: "upgrade: installation",
    RevertUpgrade: "upgrade: reversal",
    ConcludeUpgrade: "upgrade: analysis",
}
PHASES = (
    "creation",
    "suspicion",
    "pre-vote",
    "early vote",
    "start of an election",
    "seal",
    "vote",
    "end of an election",
    "promotion",
    "barrier",
    "drop of older sync sets",
    "opening",
    "cancellation of an election",
    "change of the sync set",
    "checkpoint",
    "handover",
    "DCS data loss",
    *_UPGRADE_STEPS.values(),
    "upgrade: shutdown",
    "upgrade: commit",
    "normal operation",
)
"""These are all the phases. The steps of an election are listed in their order."""


def phases_of(cluster: Cluster) -> set[str]:
    """Return the phases that the cluster is in now. Members can be in different ones."""
    register = cluster.dcs.register
    if cluster.checker.forgotten is not None:
        return {"DCS data loss"}
    if register is None or register.term == 0:
        return {"creation"}
    found: set[str] = set()
    suspects = 0
    for node in cluster.nodes.values():
        if node.agent is not None:
            suspects += node.agent.state.suspicion is not None
            _of_member(node.agent.state, register, found)
    if suspects:
        found.add("suspicion" if suspects == 1 else "pre-vote")
    return found or {"normal operation"}


def _of_member(state: State, register: Register, found: set[str]) -> None:
    if isinstance(state.running_effect, Seal):
        found.add("seal")
    elif isinstance(state.running_effect, Promote):
        found.add("promotion")
    if state.server.barrier is not None:
        found.add("barrier")
    if (
        register.electing
        and state.server.vote is not None
        and state.server.vote.round == register.round
    ):
        found.add("vote")
    if state.votes_early:
        found.add("early vote")
    if state.is_primary:
        if state.server.checkpoint is not None:
            found.add("checkpoint")
        if state.operations.switchover is not None or (
            state.operations.leaving and not state.operations.leaving.cluster
        ):
            found.add("handover")
        elif not state.server.opened and state.postgres.state is PgState.PRIMARY:
            found.add("opening")
    if step := _UPGRADE_STEPS.get(type(state.operations.upgrade_work.effect)):
        found.add(step)
    if (upgrading := state.operations.upgrade) is not None:
        if upgrading.holding and not upgrading.stopped:
            found.add("upgrade: shutdown")
        elif upgrading.result is not None and register.pending_upgrade is not None:
            found.add("upgrade: commit")
    elif state.dcs.cas is not None:
        found.add(_of_write(register, state.dcs.cas.register))


def _of_write(old: Register, new: Register) -> str:
    """Return the phase to which a pending change of the register from `old` to `new` belongs."""
    if new.electing:
        return "start of an election"
    if new.term > old.term:
        return "end of an election" if new.round > old.round or old.electing else "handover"
    if old.electing:
        return "cancellation of an election"
    return (
        "drop of older sync sets"
        if len(new.sync_sets) < len(old.sync_sets)
        else "change of the sync set"
    )
