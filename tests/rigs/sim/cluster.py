"""Assembles a simulated cluster from nodes, a DCS, the peer channel, clients and the checker."""

from collections.abc import Callable
from typing import Any

from pgregent.core.routing.routes import Routes, TimedRecord, replaces, route
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
from pgregent.core.types.settings import Settings
from tests.rigs.sim.agent import Channel
from tests.rigs.sim.fake_dcs import FakeDcs
from tests.rigs.sim.fake_postgres import Server
from tests.rigs.sim.fake_wal import Wal
from tests.rigs.sim.invariants import Checker
from tests.rigs.sim.node import Node
from tests.rigs.sim.port import Port
from tests.rigs.sim.world import World, transcript

STALE_AFTER = 3.0
ARCHIVES_KEPT = 6


class Gate:
    """Simulates an entry point with one client, which it routes by the members' heartbeats."""

    keeps_routes = False
    """True for a gate, which keeps its last routes without news. HAProxy holds its clients then."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster, self.name, self.world = cluster, name, cluster.world
        self.records: dict[str, TimedRecord] = {}
        self.newest: Register | None = None
        self.term = 0
        self.routes = Routes(primary=None, term=0)
        self.without_news = 0
        """The number of statements that it has sent to a remembered primary."""
        self._confirmed: Server | None = None
        self.acked = 0
        self.acked_at = 0.0
        self._client()

    def heard(self, record: Record) -> None:
        """Note a heartbeat, unless a newer one is recent, as entry/route_feed.py does."""
        name, register = record.incarnation.name, record.register
        before = self.records.get(name)
        is_silent = before is None or self.world.now - before.at > STALE_AFTER
        if is_silent or record.beat >= before.record.beat:
            self.records[name] = TimedRecord(record, self.world.now)
        if register is not None and (self.newest is None or replaces(register, self.newest)):
            self.newest = register

    def _client(self) -> None:
        self.world.call(self.cluster.pace * self.world.between(0.01, 0.2), None, self._client)
        last = self.routes if self.keeps_routes else None
        heard = self.records.values()
        where = self.routes = route(heard, self.world.now, STALE_AFTER, self.newest, last=last)
        if where.primary is None:
            return
        if where.term < self.term:
            self.cluster.checker.broken(f"S6: routed to term {where.term} after {self.term}")
        self.term = where.term
        server = self.cluster.nodes[where.primary[0]].server
        if where.is_remembered:
            self.without_news += 1
        else:
            self.cluster.checker.routed(where.term)
            self._confirmed = server
        if self.world.random.random() < 0.3:
            # A server that has restarted unnoticed may show what a direct connection would see.
            if server is self._confirmed:
                self.cluster.read(where.primary[0])
        else:
            self.cluster.write(where.primary[0], self._acknowledged)

    def _acknowledged(self) -> None:
        self.acked += 1
        self.acked_at = self.world.now


class Cluster:
    """Simulates a cluster of the nodes n1, n2, …. `layout` has a letter for each node's site."""

    checker_class = Checker
    port_class = Port

    def __init__(self, seed: int | str, nodes: int = 3, layout: str = "", **settings: Any) -> None:
        self.world = World(seed)
        self.checker = self.checker_class(self.world)
        self.dcs = FakeDcs(self.world, self.checker)
        self.channel = Channel(self)
        self.nodes: dict[str, Node] = {}
        self.remote: Node | None = None
        """In a standby cluster, this is the upstream cluster's primary; see standby_cluster.py."""
        self.pace = 1.0
        """The pauses between the clients' requests are multiplied by this factor."""
        self.ambient: dict[str, float] = {}
        """This maps each enabled background fault to its probability."""
        self.archive: list[tuple[list[Wal], int]] = []
        """Each entry is a recently archived WAL, with the number of its records at that time."""
        self.archiving = False
        self.checkpoint_seconds = (0.005, 5.0)
        """The checkpoint before a planned shutdown takes a time between these two values."""
        self.k2 = 0.0
        """With this probability, the fault "change k" may ask for two synchronous standbys."""
        self.subscribes = False
        """If true, every primary runs a subscription's worker."""
        self.changes_mode = False
        """If true, the operator also switches between synchronous and asynchronous replication."""
        self.settings, self.layout = settings, layout
        self.gates: dict[str, Gate] = {}
        for _ in range(nodes):
            self.add_node()
        self.checker.nodes = self.nodes

    def add_node(self) -> Node:
        """Add a node that has no data, without starting its agent."""
        name = f"n{len(self.nodes) + 1}"
        site = self.layout[len(self.nodes) % len(self.layout)] if self.layout else ""
        given = Settings(name=name, host=name, port=5432, site=site, **self.settings)
        self.nodes[name] = Node(self, name, given)
        return self.nodes[name]

    def strikes(self, fault: str) -> bool:
        """Decide at random whether this background fault occurs now, and count it if it does."""
        probability = self.ambient.get(fault)
        if probability is None or self.world.random.random() >= probability:
            return False
        self.world.hit(fault)
        return True

    def archived(self, log: list[Wal]) -> None:
        """Record that a primary has archived its WAL up to the current end."""
        self.archive = [*self.archive[1 - ARCHIVES_KEPT :], (log, len(log))]

    def __getitem__(self, name: str) -> Node:
        return self.nodes[name]

    def host(self, name: str) -> Node:
        """Return the node with this name, which may be the upstream cluster's primary."""
        return self.remote if self.remote and name == self.remote.name else self.nodes[name]

    def start(self, clients: bool = True) -> None:
        """Start every agent, and the clients."""
        for n, node in enumerate(self.nodes.values()):
            self.world.call(0.1 * n, None, node.start_agent)
        if clients:
            self.gates["gate"] = Gate(self, "gate")
            for name in self.nodes:
                self.direct_client(name)

    def direct_client(self, name: str) -> None:
        """Run a client that keeps writing to this node directly, without the entry point."""
        self.world.call(self.pace * self.world.between(0.02, 0.3), None, self.direct_client, name)
        self.write(name, lambda: None)

    def write(self, name: str, acknowledged: Callable[[], None]) -> None:
        """Begin a client's commit on this node, if the node accepts writes."""
        server = self.nodes[name].server
        if server is None or server.state is not PgState.PRIMARY or server.closed:
            return
        if len(server.waiting) < 50:
            number = self.checker.new_write()
            delay = self.world.between(0.0002, 0.005)
            self.world.call(delay, server.proc, server.commit, number, acknowledged)

    def read(self, name: str) -> None:
        """Simulate a read by a client that the entry point has routed to this node."""
        server = self.nodes[name].server
        if server is not None and server.state is PgState.PRIMARY and not server.closed:
            delay = self.world.between(0.0002, 0.005)
            self.world.call(delay, server.proc, self.checker.read, server)

    def run(self, seconds: float, done: Callable[[], bool] | None = None) -> bool:
        return self.world.run(self.world.now + seconds, done)

    def settle(self, seconds: float = 60.0, steadily: float = 1.0) -> str:
        """Run until the cluster has been healthy for `steadily` seconds, and return "". If that
        does not happen within `seconds`, return what is wrong."""
        until = self.world.now + seconds
        why = "nothing was tried"
        while self.world.now < until and not self.world.stop:
            self.run(0.25)
            why = self.checker.settled()
            if not why:
                term = self.checker.register.term if self.checker.register else 0
                self.run(steadily)
                why = self.checker.settled()
                if not why and self.checker.register and self.checker.register.term == term:
                    return ""
        return self.checker.violations[0] if self.checker.violations else why

    @property
    def primary(self) -> Node:
        """Return the node that the register names as the primary."""
        register = self.dcs.register
        assert register is not None
        return self.nodes[register.primary.name]

    def transcript(self, *who: str) -> str:
        """Return the trace as text, limited to the actors in `who` if any are given."""
        return transcript(self.world.trace, *who)
