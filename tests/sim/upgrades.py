"""The operator's commands for a major upgrade. Only some schedules draw them."""

from pgregent.core.events import AbortUpgrade, FinishUpgrade, StartUpgrade
from pgregent.core.types import UPGRADED
from tests.sim.chaos import Chaos
from tests.sim.faults import Fault

NEW_MAJOR = 18
START = "upgrade"


def start(chaos: Chaos) -> bool:
    """Also while members are away, and again after a cancellation."""
    register = chaos.register
    agent = chaos.cluster.primary.agent if register is not None else None
    if register is None or agent is None or agent.node.files.programs == NEW_MAJOR:
        return False
    agent.node.say("is asked to upgrade the cluster")
    agent.post(StartUpgrade(register.seq, "/new/bin", NEW_MAJOR))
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


FAULTS: dict[str, Fault] = {START: start, "abort the upgrade": abort, "finish the upgrade": finish}
