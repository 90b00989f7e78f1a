"""Simulates a standby cluster, the faults of its upstream cluster, and an operator who promotes and
demotes it. A demotion discards what was written since the promotion, as after a rehearsal."""

from typing import Any

from pgregent.core.events import DeclarePromotion
from pgregent.core.replication.upstream import REMOTE
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import REHEARSAL, REPLACEMENT, Register
from pgregent.core.types.settings import Settings
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.cluster import Cluster
from tests.rigs.sim.fake_wal import Disk, Wal, extends
from tests.rigs.sim.faults import Fault
from tests.rigs.sim.invariants import Checker
from tests.rigs.sim.node import Node
from tests.rigs.sim.operators import change_settings

MAX_TIMELINE = 10
"""The upstream cluster's timelines end here, below those that a promoted standby cluster takes."""
DECLARES_AFTER = 4.0
GIVES_UP_AFTER = 40.0
"""The operator takes a promotion back after this many seconds if no member's PostgreSQL runs."""


class Unchecked(Checker):
    """Replaces the checker for the upstream cluster, about which pgregent promises nothing."""

    def wrote(self, node: Node, record: Wal) -> None:
        """Accept any WAL record without a check."""


class FollowerChecker(Checker):
    """Extends the checker with the invariants of a cluster that follows another one."""

    def registered(self, old: Register | None, new: Register) -> None:
        super().registered(old, new)
        if old is None or old.is_standby_cluster or not new.is_standby_cluster:
            return
        self.world.hit("a demotion takes effect")
        for expected in (self.newest_acked, self.read_records, self.opened_logs, self.opened_at):
            expected.clear()

    def acknowledged(self, node: Node, record: Wal) -> None:
        if self.register is not None and self.register.is_standby_cluster:
            self.broken(f"S2: {node.name} acknowledged a commit in a standby cluster")
        super().acknowledged(node, record)

    def settled(self) -> str:
        register = self.register
        if (
            register is None
            or register.is_standby_cluster != self.nodes["n1"].settings.is_standby_cluster
        ):
            return "the cluster is not what the operator wants it to be"
        if not register.is_standby_cluster:
            return super().settled()
        leader = self.nodes[register.primary.name]
        remote = leader.cluster_.host(REMOTE.name)
        for node in self.nodes.values():
            state = node.agent.state if node.agent else None
            receiver = node.server.receiver if node.server else None
            sources = [leader, self.nodes.get(node.settings.replicate_from)]
            streams = receiver and receiver.upstream.node in (
                [remote] if node is leader else sources
            )
            if not streams or state is None or state.register != register:
                return f"{node.name} does not stream: {state and state.why}"
            if node.store.stage is not Stage.NONE or state.operations.reinit:
                return f"{node.name} is being rewound or cloned: {state.why}"
            if (
                not extends(node.disk.log, remote.disk.log)
                or node.disk.end < remote.disk.end - 2000
            ):
                return f"{node.name} lacks the other cluster's WAL: {state.why}"
        return ""


class StandbyCluster(Cluster):
    """Simulates a cluster that follows `remote`, a primary without an agent that keeps writing."""

    checker_class = FollowerChecker

    def __init__(self, seed: int | str, nodes: int = 3, **settings: Any) -> None:
        super().__init__(seed, nodes, is_standby_cluster=True, **settings)
        remote = self.remote = Node(self, REMOTE.name, Settings(name=REMOTE.name))
        remote.checker = Unchecked(self.world)
        remote.disk = Disk(exists=True, system_id="77", standby=False, slots=set(self.nodes))
        _start(remote)
        self._write_there(remote)

    def _write_there(self, remote: Node) -> None:
        self.world.call(self.world.between(0.05, 0.3), None, self._write_there, remote)
        if remote.server is not None and remote.server.state is PgState.PRIMARY:
            remote.server.append()


def _start(remote: Node) -> None:
    if remote.server is None:
        remote.new_guard()
        remote.run_server(None)


def _fail_over(chaos: Chaos) -> bool:
    """Fail the upstream cluster over. Its new primary may lack WAL that the standby cluster has."""
    remote = chaos.cluster.host(REMOTE.name)
    disk, timeline = remote.disk, remote.disk.position.timeline + 1
    if remote.server is None or timeline > MAX_TIMELINE:
        return False
    remote.kill()
    kept = len(disk.log) - chaos.random.choice((0, 1, 5))
    own = next((n for n, r in enumerate(disk.log) if r.timeline == timeline - 1), 0)
    disk = remote.disk = remote.snapshot()[0]
    del disk.log[max(kept, own + 1) :]
    disk.log.append(Wal(timeline, disk.end + 10))
    disk.histories[timeline], disk.oldest = True, min(disk.oldest, disk.end)
    chaos.later(lambda: _start(remote))
    return True


def _cut_off(chaos: Chaos) -> bool:
    ends = [(name, REMOTE.name) for name in chaos.cluster.nodes]
    chaos.block({("sql", *way) for a, b in ends for way in ((a, b), (b, a))})
    return True


def _remove_wal(chaos: Chaos) -> bool:
    """Disconnect the members from the upstream cluster, and remove WAL there that they still
    need."""
    remote = chaos.cluster.host(REMOTE.name)
    if remote.server is None or remote.server.state is not PgState.PRIMARY:
        return False
    for link in [*remote.server.senders]:
        link.end_receiver()
        link.sending = False
    remote.disk.oldest = remote.server.append().lsn
    return True


def _promote(chaos: Chaos) -> bool:
    # promote-cluster refuses a cluster that does not exist yet: it would be created by initdb.
    if chaos.register is None or not chaos.nodes()[0].settings.is_standby_cluster:
        return False
    _declare(chaos, REHEARSAL)
    change_settings(chaos, is_standby_cluster=False, promotes=True)
    chaos.world.call(DECLARES_AFTER, None, _declare, chaos, REPLACEMENT)
    chaos.world.call(GIVES_UP_AFTER, None, _give_up, chaos)
    return True


def _declare(chaos: Chaos, kind: str) -> None:
    """Every agent is asked, so also one that wrongly takes itself for the leader."""
    for agent in (node.agent for node in chaos.nodes() if node.agent):
        if (register := agent.state.register) is not None:
            agent.post(DeclarePromotion(term=register.term, kind=kind))


def _give_up(chaos: Chaos) -> None:
    """Take the promotion back if no server runs. All members were then being rewound or cloned, and
    need the upstream cluster to finish that."""
    runs = any(node.server is not None and node.server.answers for node in chaos.nodes())
    if chaos.register is not None and chaos.register.is_standby_cluster and not runs:
        _demote(chaos)


def _demote(chaos: Chaos) -> bool:
    if chaos.nodes()[0].settings.is_standby_cluster:
        return False
    change_settings(chaos, is_standby_cluster=True, promotes=False)
    return True


FAULTS: dict[str, Fault] = {
    "the other cluster fails over": _fail_over,
    "the other cluster is cut off": _cut_off,
    "the other cluster removes WAL": _remove_wal,
    "promote the cluster": _promote,
    "demote the cluster": _demote,
}
"""These faults apply only to a standby cluster."""
