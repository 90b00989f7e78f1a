"""Defines the operator's commands for a major upgrade, which some schedules inject like faults."""

from pgregent.core.events import AbortUpgrade, FinishUpgrade, RollBackUpgrade, StartUpgrade
from pgregent.core.types.register import UPGRADED
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.fake_wal import FIRST_MAJOR
from tests.rigs.sim.faults import Fault

NEW_MAJOR = 18
START, START_KEEPING = "upgrade", "upgrade, and keep a standby"


def start(chaos: Chaos, kept: str = "") -> bool:
    """Ask the primary to begin an upgrade, even if members are down or an upgrade was canceled."""
    register = chaos.register
    agent = chaos.cluster.primary.agent if register is not None else None
    if register is None or agent is None or agent.node.files.programs == NEW_MAJOR:
        return False
    if register.committed_upgrade is not None:
        return False  # The real command refuses unless all members have followed the rollback.
    agent.node.say("is asked to upgrade the cluster")
    agent.post(StartUpgrade(seq=register.seq, bin_dir="/new/bin", major=NEW_MAJOR, kept=kept))
    return True


def start_keeping(chaos: Chaos) -> bool:
    return start(chaos, chaos.standby().name)


def roll_back(chaos: Chaos) -> bool:
    register = chaos.register
    if register is None or register.upgrade is None or not register.kept_member:
        return False
    if (agent := chaos.cluster[register.kept_member].agent) is None:
        return False
    agent.node.say("is asked to roll the upgrade back")
    agent.post(RollBackUpgrade(id=register.upgrade.id, bin_dir="/old/bin", major=FIRST_MAJOR))
    return True


def abort(chaos: Chaos) -> bool:
    upgrade = chaos.register.upgrade if chaos.register is not None else None
    if upgrade is None or (agent := chaos.cluster.primary.agent) is None:
        return False
    agent.node.say("is asked to abort the upgrade")
    agent.post(AbortUpgrade(upgrade.id))
    return True


def finish(chaos: Chaos) -> bool:
    upgrade = chaos.register.upgrade if chaos.register is not None else None
    if upgrade is None or (agent := chaos.cluster.primary.agent) is None:
        return False
    agent.node.say("is asked to finish the upgrade")
    agent.post(FinishUpgrade(upgrade.id))
    return upgrade.phase == UPGRADED


FAULTS: dict[str, Fault] = {
    START: start,
    START_KEEPING: start_keeping,
    "abort the upgrade": abort,
    "roll the upgrade back": roll_back,
    "finish the upgrade": finish,
}
