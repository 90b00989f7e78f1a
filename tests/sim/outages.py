"""Watches a cluster whose faults have ended, but which may have lost members permanently."""

from tests.sim.chaos import Chaos

LOOK_EVERY = 0.5
PRIMARY_WITHIN = 60.0
"""Seconds in which survivors that can go on have to acknowledge a commit. A shutdown or a promotion
that began during the faults may take 30 s, and an asynchronous primary's lease 20 s."""
OPERATOR_AFTER = 8.0
"""Seconds after which the operator acts if the survivors cannot go on."""


class OutageWatch:
    """Checks L11, and acts as the operator where only the operator can end an outage."""

    def __init__(self, chaos: Chaos) -> None:
        self.chaos, self.cluster, self.world = chaos, chaos.cluster, chaos.world
        self.could_go_on_at = self.could_not_at = self.world.now
        self._look()

    def _look(self) -> None:
        chaos, now = self.chaos, self.world.now
        self.world.call(LOOK_EVERY, None, self._look)
        if chaos.can_go_on(chaos.nodes()):
            self.could_go_on_at = now
        else:
            self.could_not_at = now
        if now - max(self.could_not_at, self.cluster.gates["gate"].acked_at) > PRIMARY_WITHIN:
            names = ", ".join(node.name for node in chaos.nodes())
            self.cluster.checker.broken(
                f"L11: no writes for {PRIMARY_WITHIN:.0f} s, although {names} can go on safely"
            )
        elif chaos.lost and now - self.could_go_on_at > OPERATOR_AFTER:
            chaos.bring_back(chaos.lost)
