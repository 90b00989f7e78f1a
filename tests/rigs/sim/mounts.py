"""Defines faults in which a member lacks one of its disks for a while."""

from pgregent.core.types.observation import PgState
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.faults import Fault, may_lose_data
from tests.rigs.sim.node import Node
from tests.rigs.sim.storage import PARTS, TABLESPACE


def unmount(node: Node, part: str) -> None:
    """Take a disk away. A running server continues, and replays WAL into the empty mount point."""
    node.say(f"lacks the disk of {part}")
    node.unmounted = part
    node.disk.lacks_changes |= node.server is not None


def mount(node: Node) -> None:
    node.say("has all its disks")
    node.unmounted = ""


def boot_without_disk(chaos: Chaos) -> bool:
    """Reboot one member, or all as after a power cut. At least one comes up without a disk."""
    nodes = chaos.nodes() if chaos.random.random() < 0.2 else [chaos.node()]
    nodes = [node for node in nodes if node.disk.exists and not node.unmounted]
    for node in nodes:
        node.kill(silently=chaos.random.random() < 0.3)
        if node is nodes[0] or chaos.random.random() < 0.5:
            unmount(node, chaos.random.choice(PARTS))
            chaos.later(lambda node=node: mount(node))
        chaos.come_back(node, 1.0)
    return bool(nodes)


def unmount_under_standby(chaos: Chaos) -> bool:
    """Unmount a tablespace under a running standby. This ruins the standby's data, so it is done
    only if the cluster can spare that data."""
    node = chaos.standby()
    if node.server is None or node.server.state is not PgState.STANDBY or node.agent is None:
        return False
    # The next primary, and a start that is already requested, would be a second fault.
    is_idle = node.agent.state.running_effect is None and node is not chaos.cluster.primary
    if not is_idle or not may_lose_data(chaos, node):
        return False
    unmount(node, TABLESPACE)
    chaos.later(lambda: mount(node))
    return True


FAULTS: dict[str, Fault] = {
    "boot without a disk": boot_without_disk,
    "unmount a standby's disk": unmount_under_standby,
}
