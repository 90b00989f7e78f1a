"""Compares what `pgregent why` says during an outage with the simulated cluster's true state."""

import re
from collections.abc import Iterator

from pgregent.core.state import State
from pgregent.member.health.verdict import Condition, Verdict
from tests.rigs.sim.agent import SimAgent
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.invariants import Checker
from tests.rigs.sim.why import ask_why, gives_forecasts

DAMPED_AFTER = 2
"""The manual says that failovers are damped after this many silent primaries."""


def candidate_for_loss(said: Verdict) -> str:
    """Return the member on which the operator is told to accept a loss, or "" if there is none."""
    found = re.search(r"--candidate (\w+) --accept-loss", said.remedy)
    return found[1] if found else ""


def agents_to_stop(said: Verdict) -> list[str]:
    """Return the members whose agents the operator is told to stop before accepting a loss."""
    return re.findall(r"stop the agent of (\w+)", said.remedy)


def _tolerates_silence(checker: Checker, state: State) -> bool:
    """Return whether this standby may still wait for the silent primary, because it was promised a
    short lease, has a long timeout, has only just started, is strict, or failovers are damped.
    Another standby may suspect the primary sooner."""
    register = state.register
    if register is None or state.suspicion is not None:
        return False
    heard_at = state.peer(register.primary.name).heard_at
    if heard_at < state.started_at:
        heard_at = state.started_at + state.settings.startup_grace
    silent = state.now - heard_at
    promised = checker.promises.get((register.seq, state.me.id), 0.0)
    is_damped = state.settings.damping_period > 0 and checker.silent_failovers >= DAMPED_AFTER
    damped = state.settings.damped_timeout if is_damped or state.settings.minimum_k else 0.0
    return silent < max(promised, damped, state.settings.failover_timeout)


def falsehoods(chaos: Chaos, agent: SimAgent) -> Iterator[str]:
    """Yield this agent's false statements, given that no commit is being acknowledged. While faults
    are injected it may not reach the others, so it only has to admit the outage."""
    said, nodes = ask_why(agent), chaos.nodes()
    if said.condition is Condition.WRITABLE:
        yield "a primary accepts writes"
        return
    if chaos.on or chaos.cluster.checker.forgotten is not None or not said.primary:
        return
    if any(node.agent and node.agent.proc.frozen for node in nodes):
        return  # A sync that began on a slow disk outlasts the faults, and keeps that agent silent.
    servers = {node.name: node.server for node in nodes if node.server is not None}
    primary = servers.get(said.primary)
    # Within the tolerance for network faults, a silent primary may rightly be serving.
    checker = chaos.cluster.checker
    is_tolerated = any(n.agent and _tolerates_silence(checker, n.agent.state) for n in nodes)
    is_given_up = agent.state.in_election or (agent.state.suspicion and not is_tolerated)
    # A probe shows that a server without an agent responds, but not whether it accepts writes.
    host = chaos.cluster.nodes[said.primary]
    is_unattended = host.server is not None and host.agent is None
    if said.condition is Condition.UNKNOWN and is_given_up and not is_unattended:
        yield "it cannot tell, although it reaches the DCS and all survivors"
    if not said.reason:
        yield "there is no reason"
    if gives_forecasts(agent):
        yield "it can forecast further failures"
    useful = [s for s in servers.values() if s.accepts_logins and chaos.whole(s.node)]
    if said.condition is Condition.COMMITS_BLOCKED:
        if primary is None or not primary.is_promoted:
            yield f"{said.primary} runs as the primary"
        useful += [s for s in servers.values() if s.receiver and s.receiver.upstream is primary]
    for server in useful:
        # A member whose agent is down is needed, although its server runs.
        if server.node.name in said.needed and server.node.expected and server.node.agent:
            yield f"{server.node.name} is missing"
    if candidate_for_loss(said) and chaos.can_have_primary([n for n in nodes if n.agent]):
        yield "a loss may have to be accepted"
