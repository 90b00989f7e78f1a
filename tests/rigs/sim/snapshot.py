"""Lets a schedule begin with an existing cluster, in the state that it has after a power cut."""

import copy
from dataclasses import dataclass, replace
from functools import cache

from pgregent.core.types.durable import Durable
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
from tests.rigs.sim.cluster import Cluster
from tests.rigs.sim.fake_postgres import Disk
from tests.rigs.sim.invariants import Checker


@dataclass(frozen=True)
class Snapshot:
    """Holds the state of a cluster that survives a power cut."""

    at: float
    register: Register
    members: dict[str, Record]
    disks: dict[str, Disk]
    stores: dict[str, Durable]
    checker: Checker


@cache
def taken(nodes: int, wanted_k: int, minimum_k: int) -> Snapshot:
    """Create a cluster without clients, and return its snapshot. Every process gets the same
    one."""
    given = {"synchronous_node_count": wanted_k, "minimum_k": minimum_k}
    cluster = Cluster(f"snapshot of {nodes}", nodes, **given)
    cluster.start(clients=False)
    problem = cluster.settle()
    assert not problem and cluster.dcs.register is not None, problem
    found = cluster.nodes.items()
    return Snapshot(
        cluster.world.now,
        cluster.dcs.register,
        cluster.dcs.members,
        {name: node.disk for name, node in found},
        {name: node.store for name, node in found},
        cluster.checker,
    )


def _copied(disk: Disk) -> Disk:
    """Copy a data directory. WAL records are shared: they never change, and compare by identity."""
    copied = replace(disk, log=[*disk.log], histories={**disk.histories}, slots={*disk.slots})
    copied.conf = replace(disk.conf)
    return copied


def restore(cluster: Cluster) -> None:
    """Load a snapshot's disks, saved states and register into a cluster that has not started
    yet."""
    settings = next(iter(cluster.nodes.values())).settings
    snapshot = taken(len(cluster.nodes), settings.synchronous_node_count, settings.minimum_k)
    cluster.world.now = snapshot.at
    cluster.dcs.register, cluster.dcs.members = snapshot.register, {**snapshot.members}
    for name, node in cluster.nodes.items():
        node.disk, node.store = _copied(snapshot.disks[name]), snapshot.stores[name]
    keep = ("world", "nodes")
    seen = {k: copy.copy(v) for k, v in vars(snapshot.checker).items() if k not in keep}
    vars(cluster.checker).update(seen)
