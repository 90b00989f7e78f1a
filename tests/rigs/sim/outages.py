"""Checks that an outage ends in time (L11), and that `pgregent why` describes it truly (L12)."""

from pgregent.member.health.verdict import Condition
from tests.rigs.sim.agent import SimAgent
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.operators import ask_to_accept_loss
from tests.rigs.sim.truth import agents_to_stop, candidate_for_loss, falsehoods
from tests.rigs.sim.why import ask_why

LOOK_EVERY = 0.5
PRIMARY_WITHIN = 60.0
"""Survivors that can safely continue must acknowledge a commit within this many seconds. A shutdown
or a promotion that began during the faults may take 30 s, and an asynchronous primary's lease 20 s.
"""
AFTER_TWO_LEASES = 20.0
"""With a longer lease, the limit is two leases and these seconds. A silent voter that has the most
WAL is elected, because it may return, and then its lease has to expire too."""
NOTICED_WITHIN = 8.0
"""`why` may be wrong for this many seconds, as a member renews its DCS record only every 5 s."""
OPERATOR_AFTER = NOTICED_WITHIN + 2 * LOOK_EVERY
"""The operator acts after this many seconds if the survivors cannot continue by themselves."""

ACCEPTS, REPAIRS = REMEDIES = (
    "the operator accepts the loss that `why` offers",
    "the operator repairs the members that `why` names",
)


class OutageWatch:
    """Checks the cluster at intervals, and acts as an operator who does only what `why` advises."""

    def __init__(self, chaos: Chaos, *, accepts_loss: bool) -> None:
        self.chaos, self.cluster, self.world = chaos, chaos.cluster, chaos.world
        self.checker, self.accepts_loss = self.cluster.checker, accepts_loss
        self.could_go_on_at = self.could_not_at = self.world.now
        self.acked, self.limit = self.checker.acked, PRIMARY_WITHIN
        self.wrong_since: dict[tuple[SimAgent, str], float] = {}
        self.remedy, self.remedy_at = "", 0.0
        """These record what the operator has done about the present lack of a primary, and when."""
        self.world.call(LOOK_EVERY, None, self._look)

    def _look(self) -> None:
        chaos, now = self.chaos, self.world.now
        self.world.call(LOOK_EVERY, None, self._look)
        if self.checker.acked > self.acked:
            self.acked, self.wrong_since = self.checker.acked, {}
        else:
            self._check_why()
        # A simulated shutdown waits 30 s for a frozen standby, which is no time of the failover.
        if chaos.on or any(n.server and n.server.stopping for n in chaos.nodes()):
            self.could_go_on_at = self.could_not_at = now
        elif chaos.can_go_on(chaos.nodes()):
            self.could_go_on_at = now
        else:
            self.could_not_at = now
        if (register := self.checker.register) and register.electing:
            self.limit = max(self.limit, 2 * register.longest_lease + AFTER_TWO_LEASES)
        if now - max(self.could_not_at, self.cluster.gates["gate"].acked_at) > self.limit:
            names = ", ".join(node.name for node in chaos.nodes())
            self.checker.broken(
                f"L11: no writes for {self.limit:.0f} s, although {names} can go on safely"
            )
        elif (chaos.lost or chaos.emptied) and now - self.could_go_on_at > OPERATOR_AFTER:
            self._operate()

    def _agents(self) -> list[SimAgent]:
        return [n.agent for n in self.chaos.nodes() if n.agent and not n.agent.proc.frozen]

    def _is_noticed(self, since: float) -> bool:
        """Return whether the members have had time to notice what happened at `since`. A delayed
        heartbeat makes a lost member seem alive, so the time begins again when one arrives."""
        return self.world.now - max(since, self.cluster.channel.late_until) >= NOTICED_WITHIN

    def _check_why(self) -> None:
        now = self.world.now
        wrong = ((a, claim) for a in self._agents() for claim in falsehoods(self.chaos, a))
        self.wrong_since = {key: self.wrong_since.get(key, now) for key in wrong}
        for (agent, claim), since in self.wrong_since.items():
            if self._is_noticed(since):
                self.checker.broken(f"L12: {agent.node.name} says that {claim}: {ask_why(agent)}")

    def _operate(self) -> None:
        """Apply the remedy that `why` names. One remedy has to yield a primary, unless data that an
        election needs exists nowhere. Strict mode may then need more standbys."""
        chaos, now = self.chaos, self.world.now
        agents = self._agents()
        if not agents or not self._is_noticed(self.could_go_on_at):
            return
        said = ask_why(chaos.random.choice(agents))
        if said.condition in (Condition.WRITABLE, Condition.COMMITS_BLOCKED):
            self.remedy, self.could_go_on_at = "", now
            chaos.bring_back(chaos.lost)
            return
        if now - max(self.could_go_on_at, self.remedy_at) > PRIMARY_WITHIN:
            failure = f"this did not help: {self.remedy}" if self.remedy else "no remedy is named"
            self.checker.broken(f"L12: {failure}; `why` says: {said}")
        named, candidate = (
            [n for n in chaos.lost if n.name in said.needed],
            candidate_for_loss(said),
        )
        if self.remedy or not (named or candidate):
            return
        accepts = candidate and (self.accepts_loss or not named)
        self.remedy, self.remedy_at = ACCEPTS if accepts else REPAIRS, now
        self.world.say("*", f"{self.remedy}: {said.remedy}")
        self.world.hit(self.remedy)
        chaos.bring_back([] if accepts else named)
        if accepts:
            for name in agents_to_stop(said):
                chaos.lose_for_good(self.cluster[name], "dies")
            # After failed promotions, the candidate refuses for 30 s, and says so.
            ask_to_accept_loss(chaos, self.cluster[candidate], 70)
        elif not chaos.can_have_primary([*chaos.nodes(), *chaos.lost]):
            self.remedy, self.could_go_on_at = "", now
