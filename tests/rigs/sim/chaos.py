"""Chooses where faults strike and for how long, and undoes them."""

from collections.abc import Callable, Collection, Iterable, Mapping
from random import Random

from pgregent.core.events import RecreateRegister
from pgregent.core.types.durable import Stage
from pgregent.core.types.register import Incarnation, Position, Register
from pgregent.core.types.settings import CrossSite
from tests.rigs.sim.agent import SimAgent
from tests.rigs.sim.cluster import Cluster
from tests.rigs.sim.fake_link import FAST
from tests.rigs.sim.ledger import Permit
from tests.rigs.sim.node import Node
from tests.rigs.sim.tape import Tape
from tests.rigs.sim.world import Rates

OPERATOR_AFTER = 15.0
"""The operator steps in this many seconds after the faults end, if the members need help."""


class Chaos:
    """Chooses the targets and durations of one schedule's faults, and ends those faults again."""

    def __init__(self, cluster: Cluster, tape: Tape) -> None:
        self.cluster, self.world = cluster, cluster.world
        self.longest: float = tape.choose("longest", 0.5, 3.0, 8.0)
        self.shortest = 0.02
        """A fault lasts between `shortest` and `longest` seconds."""
        self.on_primary: float = tape.choose("on primary", 0.6, 0.3, 0.9)
        self.undo: list[Callable[[], None]] = []
        self.on = False
        self.lost: list[Node] = []
        """These members stay down until the operator brings them back."""
        self.emptied: dict[Incarnation, SimAgent] = {}
        """This maps each elected member that lost its data before its promotion to the agent that
        saw the loss."""
        self._cut_for_good: set[tuple[str, str, str]] = set()

    # --- choosing ------------------------------------------------------------------------------

    @property
    def random(self) -> Random:
        """Return the current random generator. It is not stored here, because each injected fault
        has its own."""
        return self.world.random

    @property
    def register(self) -> Register | None:
        return self.cluster.dcs.register

    def node(self) -> Node:
        """Choose a random node, with a bias towards the primary."""
        register = self.register
        if register is not None and self.random.random() < self.on_primary:
            return self.cluster[register.primary.name]
        return self.random.choice(self.nodes())

    def nodes(self) -> list[Node]:
        """Return the nodes that were not lost permanently."""
        return [n for n in self.cluster.nodes.values() if n.expected]

    def standby(self) -> Node:
        """Choose a random standby, or the primary if there is no other node."""
        name = self.register.primary.name if self.register is not None else ""
        others = [n for n in self.nodes() if n.name != name]
        return self.random.choice(others or self.nodes())

    def later(self, undo: Callable[[], object]) -> None:
        """Call `undo` once: after a random duration, or when all faults end if that is sooner."""
        done: list[bool] = []

        def once() -> None:
            if not done:
                done.append(True)
                undo()

        self.world.call(self.world.between(self.shortest, self.longest), None, once)
        self.undo.append(once)

    def come_back(self, node: Node, longest: float) -> None:
        """Start the node's agent again within `longest` seconds, as a supervisor would."""
        self.world.call(self.random.uniform(0.05, longest), None, node.start_agent)

    def block(self, ways: set[tuple[str, str, str]], *, for_good: bool = False) -> None:
        """Block network paths for a while, or permanently. Each is (kind, source, target)."""
        if for_good:
            self._cut_for_good |= ways
        ways = ways - self.world.net.blocked
        self.world.say("*", "blocked: " + ", ".join(f"{k} {a}>{b}" for k, a, b in sorted(ways)))
        self.world.net.blocked |= ways
        if not for_good:
            self.later(lambda: self.unblock(ways))

    def unblock(self, ways: set[tuple[str, str, str]]) -> None:
        """Open these network paths again, except those that have been cut permanently."""
        self.world.net.blocked -= ways - self._cut_for_good

    def strike(self, name: str, fault: Callable[[Chaos], bool]) -> None:
        """Inject the fault, and count it if it hit anything."""
        if fault(self):
            self.world.hit(name)

    # --- which losses the cluster must survive -------------------------------------------------

    def has_shrunk(self, node: Node) -> bool:
        """Return whether the node has less WAL than it once had under the same identity."""
        end = node.disk.position
        return end < self.cluster.checker.reached.get(node.store.incarnation, end)

    def whole(self, node: Node) -> bool:
        """Return whether the node's WAL is intact, has not shrunk, and counts in an election."""
        disk, me = node.disk, node.store.incarnation
        there = disk.exists and disk.usable and not disk.foreign and disk.damaged < 0
        there = there and not disk.lacks_changes
        upgrade = self.register.committed_upgrade if self.register is not None else None
        if upgrade is not None and disk.system_id == upgrade.old_system_id:
            there = there and me in upgrade.members and node.files.bundle is not None
        restore = self.register.restore if self.register is not None else None
        if restore is not None and disk.position.timeline < restore.term:
            return False
        return there and node.store.stage is Stage.NONE and not self.has_shrunk(node)

    def _ends(self, nodes: Iterable[Node]) -> dict[Incarnation, Position]:
        """Return the end of WAL of each node whose WAL is intact. The result is empty while the
        register is lost or changing, because the positions prove nothing then."""
        register, cluster = self.register, self.cluster
        if register is None or not register.term:
            return {}
        if cluster.checker.forgotten is not None or cluster.dcs.in_flight:
            return {}
        return {n.store.incarnation: n.disk.position for n in nodes if self.whole(n)}

    def _doubts(self, nodes: Collection[Node]) -> list[Permit]:
        """Return the permits (see ledger.py) under which these nodes may have missed a commit.

        An agent that has run since before its election knows if its server was never promoted. A
        later agent does not, since its state may be from a snapshot.
        """
        ledger, agents = self.cluster.checker.ledger, [node.agent for node in nodes]
        unused = {winner for winner, agent in self.emptied.items() if agent in agents}
        doubts = ledger.doubts(self._ends(nodes))
        return [p for p in doubts if p.writer not in unused or p not in ledger.current]

    def holds_all(self, nodes: Collection[Node]) -> bool:
        """Return whether one of these nodes has every acknowledged commit, and they can prove
        it."""
        checker, ends = self.cluster.checker, self._ends(nodes)
        disks = (node.disk for node in nodes if node.store.incarnation in ends)
        have = any(all(map(disk.has_intact, checker.newest_acked.values())) for disk in disks)
        return have and not self._doubts(nodes)

    def can_have_primary(self, nodes: Collection[Node]) -> bool:
        """Return whether these nodes must be able to elect a primary without the others. In
        asynchronous mode, that primary may lack commits."""
        ends, doubts = self._ends(nodes), self._doubts(nodes)
        unproved = self.cluster.checker.ledger.unproved(ends)
        if not doubts and not unproved:
            return self.holds_all(nodes)
        return all(permit.allows_loss(ends) for permit in (*doubts, *unproved))

    def can_go_on(self, nodes: Collection[Node]) -> bool:
        """Return whether these nodes alone must be able to elect a primary and also to acknowledge
        commits, which strict mode may rightly prevent."""
        kept = self.register.kept_member if self.register is not None else ""
        exclusive = (CrossSite.REMOTE_ONLY, CrossSite.LOCAL_ONLY)
        if any(n.settings.minimum_k and n.settings.cross_site in exclusive for n in nodes):
            return False
        enough = sum(n.name != kept for n in nodes) > max(n.settings.minimum_k for n in nodes)
        return enough and self.can_have_primary(nodes)

    # --- healing -------------------------------------------------------------------------------

    def heal(self, core: Mapping[str, Node]) -> None:
        """End all faults of the nodes in `core`, and lose all other nodes permanently."""
        self.world.say("*", f"{', '.join(core)} heal")
        self.on = False
        cluster = self.cluster
        self.world.rates = Rates()
        cluster.ambient, cluster.dcs.away = {}, False
        cluster.dcs.slow.clear()
        cluster.dcs.misled.clear()
        for undo in self.undo:
            undo()
        self.world.net.blocked.clear()
        self._cut_for_good.clear()
        for node in cluster.nodes.values():
            if node.name in core:
                self._heal_node(node)
            elif node.expected:
                self.lose_for_good(node)
        for node in core.values():
            if node.server is not None:
                for link in node.server.senders:
                    link.slowest = FAST
        self.world.call(OPERATOR_AFTER, None, self._operator)

    def _heal_node(self, node: Node) -> None:
        node.thaw()
        node.slow_disk = False
        node.remove_tags()
        if node.paused:
            node.pause_replay(False)
        if node.server is not None:
            node.server.hung = False
            node.server.end_readers()
        if node.agent is not None and node.agent.state.settings != node.settings:
            node.kill_agent()
        self.come_back(node, 1.0)

    def bring_back(self, nodes: Collection[Node]) -> None:
        """Act as an operator who repairs these lost members, and turns the other lost ones off."""
        self.lost = [node for node in self.lost if node not in nodes]
        for node in self.lost:
            node.kill(silently=True)
        for node in nodes:
            node.expected = True
            if node.agent is not None and node.agent.state.operations.leaving is not None:
                node.kill()
        # Members that are off stay cut off: the WAL that they could not send must not arrive now.
        off = {node.name for node in self.lost}
        cut = {way for way in self._cut_for_good if off.intersection(way[1:])}
        self.heal({node.name: node for node in self.nodes()})
        if cut:
            self.block(cut, for_good=True)

    def lose_for_good(self, node: Node, how: str = "") -> None:
        """Kill, silence, freeze, cut off or shut down the node permanently."""
        node.expected = False
        self.lost.append(node)
        how = how or self.random.choice(("dies", "dies silently", "freezes", "is cut off"))
        node.say(f"{how} permanently")
        self.world.hit(f"a node {how} permanently")
        match how:
            case "freezes":
                node.freeze()
            case "shuts down" if node.agent is not None:
                node.leave()
                self._power_off_after(node, node.agent)
            case "is cut off":
                others = [n for n in self.cluster.nodes if n != node.name]
                ends = [("peers", o) for o in (*others, "gate")] + [("sql", o) for o in others]
                ends.append(("dcs", "dcs"))
                ways = {(k, node.name, o) for k, o in ends} | {(k, o, node.name) for k, o in ends}
                self.block(ways, for_good=True)
            case _:
                node.kill(silently=how == "dies silently")

    def _power_off_after(self, node: Node, agent: SimAgent) -> None:
        """Wait for the node's shutdown. If its agent crashes meanwhile, kill the server, as a host
        that shuts down would."""
        if node.expected or node.left:
            return
        if node.agent is agent:
            self.world.call(1.0, None, self._power_off_after, node, agent)
        else:
            node.kill()

    def _operator(self) -> None:
        """Act as the operator after the faults have ended. Restore a lost register from its newest
        copy, and reclone servers that were promoted manually without their agent noticing (pgregent
        guarantees nothing for those)."""
        for node in self.nodes():
            others = [n for n in self.nodes() if n is not node]
            unnoticed = node.disk.foreign and node.store.stage is Stage.NONE
            if unnoticed and self.holds_all(others) and node is not self.cluster.primary:
                node.lose_data(state_too=False)
        agents = [n.agent for n in self.cluster.nodes.values() if n.agent is not None]
        known = [a for a in agents if a.state.register is not None]
        if not known:
            # Just now the agents are being started again.
            self.world.call(1.0, None, self._operator)
            return
        newest = max(known, key=lambda a: a.state.register.seq if a.state.register else 0)
        if newest.state.dcs.lost and newest.state.register is not None:
            newest.node.say("the operator restores the register")
            newest.post(RecreateRegister(newest.state.register.seq))
            self.world.call(5.0, None, self._operator)
