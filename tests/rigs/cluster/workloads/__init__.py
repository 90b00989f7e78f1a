"""Provides workloads: clients that run transactions on a cluster, and checks of their results."""

from collections.abc import Mapping

from tests.rigs.cluster.workloads.appends import Appends
from tests.rigs.cluster.workloads.bank import Bank
from tests.rigs.cluster.workloads.cancels import Cancels
from tests.rigs.cluster.workloads.inserts import Inserts
from tests.rigs.cluster.workloads.registers import Registers
from tests.rigs.cluster.workloads.session import Connect
from tests.rigs.cluster.workloads.workload import Workload

WORKLOADS: Mapping[str, type[Workload]] = {
    "inserts": Inserts,
    "cancels": Cancels,
    "registers": Registers,
    "bank": Bank,
    "appends": Appends,
}

__all__ = ["WORKLOADS", "Connect", "Workload"]
