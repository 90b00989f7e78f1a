"""Compares what `pgregent why` says during an outage with the simulated cluster's true state."""

import re
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

from pgregent.api.dcs_survey import DcsSurvey
from pgregent.api.status import verdict_fields
from pgregent.core.failover.damping import is_damped
from pgregent.core.fencing.short_lease import promised_seconds
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.reports.verdict import Condition, Verdict, verdict
from pgregent.core.state import State
from tests.rigs.sim.agent import SimAgent
from tests.rigs.sim.chaos import Chaos


def ask_why(agent: SimAgent) -> Verdict:
    return verdict(agent.state, record_of(agent.state))


def candidate_for_loss(said: Verdict) -> str:
    """Return the member on which the operator is told to accept a loss, or "" if there is none."""
    found = re.search(r"--candidate (\w+) --accept-loss", said.remedy)
    return found[1] if found else ""


def agents_to_stop(said: Verdict) -> list[str]:
    """Return the members whose agents the operator is told to stop before accepting a loss."""
    return re.findall(r"stop the agent of (\w+)", said.remedy)


def _gives_forecasts(agent: SimAgent) -> bool:
    node: Any = SimpleNamespace(state=agent.state, to_epoch=float, dcs_survey=DcsSurvey())
    fields = verdict_fields(node, record_of(agent.state))
    return bool(fields["sites"]) or any("would" in text for text in fields["if_dies"].values())


def _tolerates_silence(state: State) -> bool:
    """Return whether this standby still waits for the silent primary, as it promised for the short
    lease, or because failovers are damped. Another standby may suspect the primary sooner."""
    register = state.register
    if register is None or state.suspicion is not None:
        return False
    silent = state.now - state.peer(register.primary.name).heard_at
    damped = state.settings.damped_timeout if is_damped(state) else 0.0
    return silent < max(promised_seconds(state, register), damped)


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
    is_tolerated = any(node.agent and _tolerates_silence(node.agent.state) for node in nodes)
    is_given_up = agent.state.in_election or (agent.state.suspicion and not is_tolerated)
    # A probe shows that a server without an agent responds, but not whether it accepts writes.
    host = chaos.cluster.nodes[said.primary]
    is_unattended = host.server is not None and host.agent is None
    if said.condition is Condition.UNKNOWN and is_given_up and not is_unattended:
        yield "it cannot tell, although it reaches the DCS and all survivors"
    if not said.reason:
        yield "there is no reason"
    if _gives_forecasts(agent):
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
