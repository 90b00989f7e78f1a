"""Defines `pgregent restore` and its `--undo` as faults that a schedule can inject at any time."""

from pgregent.core.events import CutOver
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.fake_wal import Disk, Wal
from tests.rigs.sim.faults import Fault
from tests.rigs.sim.node import Node

RESTORE = "restore a backup"


def recovered(log: list[Wal], timeline: int, system_id: str) -> Disk:
    """Return a data directory that has replayed this WAL, was promoted, and was shut down."""
    return Disk(
        exists=True,
        system_id=system_id,
        log=[*log, Wal(timeline, log[-1].lsn + 100)],
        histories={timeline: True},
        control_timeline=timeline,
        clean=True,
        standby=False,
    )


def restore_backup(chaos: Chaos) -> bool:
    """Restore the cluster to a random point of a member's WAL. Sometimes the backup gets another
    cluster's system identifier."""
    source, random = chaos.node().disk, chaos.random
    log = source.log[: random.randint(1, len(source.log) + 1)]
    system_id = source.system_id if random.random() < 0.7 else str(random.randrange(10**9))
    return _cut_over(chaos, chaos.node(), log, system_id, is_undo=False)


def undo_restore(chaos: Chaos) -> bool:
    node = chaos.node()
    old = node.set_aside[-1] if node.set_aside else Disk()
    return old.usable and _cut_over(chaos, node, old.log, old.system_id, is_undo=True)


def _cut_over(chaos: Chaos, node: Node, log: list[Wal], system_id: str, *, is_undo: bool) -> bool:
    """Prepare a restored directory on the node, and ask its agent to switch the cluster to it. Do
    nothing if the node has an earlier prepared directory, which may still be needed."""
    register = node.store.register
    if node.agent is None or register is None or not log or node.prepared is not None:
        return False
    disks = (d for n in chaos.nodes() for d in (n.disk, n.prepared, *n.set_aside) if d is not None)
    timeline = 10 + max([register.newest_term, *(t for disk in disks for t in disk.histories)])
    node.prepared = recovered(log, timeline, system_id)
    node.say(f"is asked to restore the cluster, on timeline {timeline}")
    after = register.restore.id if register.restore else 0
    node.agent.post(CutOver(after=after, system_id=system_id, timeline=timeline, is_undo=is_undo))
    return True


FAULTS: dict[str, Fault] = {RESTORE: restore_backup, "undo the restore": undo_restore}
