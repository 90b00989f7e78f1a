"""Defines faults in which the next primary is lost permanently before it serves clients."""

from pgregent.core.events import Switchover
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.faults import Fault
from tests.rigs.sim.node import Node
from tests.rigs.sim.operators import leave_and_return

WINNER, TARGET = "lose the winner", "lose the target of a handover"
EMPTIED = "a successor loses its data before its promotion"


def lose_winner(chaos: Chaos) -> bool:
    """Kill the primary, and arrange to lose the election's winner. The fault is counted only when
    the winner is lost."""
    if (primary := _await_successor(chaos, WINNER)) is not None:
        if chaos.random.random() < 0.3:
            primary.kill_server()
        else:
            primary.kill(silently=chaos.random.random() < 0.3)
    return False


def lose_target(chaos: Chaos) -> bool:
    """Make the primary hand its role over, and arrange to lose its successor. The fault is counted
    only when the successor is lost."""
    if (primary := _await_successor(chaos, TARGET)) is not None:
        if primary.agent and chaos.register and chaos.random.random() < 0.3:
            primary.agent.post(Switchover(term=chaos.register.term, candidate=""))
        else:
            leave_and_return(chaos, primary)
    return False


def _await_successor(chaos: Chaos, fault: str) -> Node | None:
    """Arrange to lose the next primary, and return the current one. Return None if there is no
    primary yet, or too few members are left."""
    cluster, before = chaos.cluster, chaos.register
    if before is None or not before.term or len(chaos.nodes()) < 2:
        return None
    primary, random = cluster.primary, chaos.random
    informed = [n.agent for n in chaos.nodes() if n.agent and n.agent.state.dcs.ok]

    def watch() -> None:
        if chaos.register is not None and chaos.register.term > before.term:
            cluster.dcs.watchers["successor"] = lambda: None
            delay = random.uniform(0.0, random.choice((0.0, 0.03, 0.2)))
            chaos.world.call(delay, None, lose, cluster.primary, chaos.register.term)

    def lose(successor: Node, term: int) -> None:
        if not chaos.on or term in cluster.checker.opened_at or len(chaos.nodes()) < 2:
            return
        chaos.world.hit(fault)
        agent = successor.agent
        if (
            agent
            and agent in informed
            and _can_lose_data(chaos, successor)
            and random.random() < 0.3
        ):
            chaos.world.hit(EMPTIED)
            chaos.emptied[successor.store.incarnation] = agent
            successor.lose_data(state_too=False)
        elif successor.expected:
            chaos.lose_for_good(successor, random.choice(("dies", "dies silently", "shuts down")))
        if len(chaos.nodes()) > 1 and primary.expected and random.random() < 0.8:
            chaos.lose_for_good(primary, "dies")

    cluster.dcs.watchers["successor"] = watch
    return primary


def _can_lose_data(chaos: Chaos, node: Node) -> bool:
    """Return whether the node has never been a primary, and all members have their data."""
    wrote = (node.name, node.store.incarnation) in chaos.cluster.checker.writers.values()
    return not wrote and all(map(chaos.whole, chaos.cluster.nodes.values()))


FAULTS: dict[str, Fault] = {WINNER: lose_winner, TARGET: lose_target}
