"""Restarts an agent while the DCS is unavailable, and checks that writes continue."""

from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.cluster import Cluster
from tests.rigs.sim.faults import Fault, dcs_away
from tests.rigs.sim.node import Node

RESTART = "restart an agent without the DCS"
BEGINS_WITHIN = 2.0
DOWN_FOR = 2.0
"""The next agent starts within this many seconds, which is well within the default lease."""


def restart_agent(chaos: Chaos) -> bool:
    """Make the DCS unavailable, and soon afterwards restart an agent, on request or by killing
    it."""
    node, random = chaos.node(), chaos.random
    how = random.choice((Node.restart_agent, _kill_and_start))
    down_for = random.uniform(0.1, DOWN_FOR)
    chaos.world.call(random.uniform(0.0, BEGINS_WITHIN), None, how, node, down_for)
    return dcs_away(chaos)


def _kill_and_start(node: Node, after: float) -> None:
    node.kill_agent()
    node.world.call(after, None, node.start_agent)


def _writes_go_on(cluster: Cluster) -> None:
    """Check that writes continue even after the old agent's last lease has expired (L13)."""
    primary, server, gate = cluster.primary, cluster.primary.server, cluster.gates["gate"]
    agents = [node.agent for node in cluster.nodes.values()]
    cluster.run(10.0, lambda: any(n.agent not in (None, *agents) for n in cluster.nodes.values()))
    cluster.run(primary.settings.lease + 0.5)
    acked = gate.acked
    if not cluster.run(5.0, lambda: gate.acked > acked) or primary.server is not server:
        cluster.checker.broken("L13: writes ended, because an agent restarted without the DCS")


FAULTS: dict[str, Fault] = {RESTART: restart_agent}
OUTCOMES = {RESTART: _writes_go_on}
