"""Reports a switch that has not finished, for `why`, `doctor` and the alerts."""

from pgregent.core.state import State
from pgregent.core.types.cluster_switch import Phase
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import SWITCH_UNFINISHED
from pgregent.member.config.dynamic import Dcs

_BOTH = (
    "run `pgregent switch-cluster` to finish it, or `pgregent switch-cluster --cancel` to stay "
    "with the first site"
)
_TEXTS = {
    Phase.BEGUN: "a switch to this cluster has begun, so its upstream may be read-only: " + _BOTH,
    Phase.PROMOTED: "the switch to this cluster has not finished: run `pgregent switch-cluster`",
    Phase.CANCELLED: "a switch to this cluster was cancelled, but its upstream may still be "
    "read-only: run `pgregent switch-cluster --cancel`",
    Phase.PREPARED: "a switch to the cluster on {host} has begun: there, " + _BOTH,
    Phase.DEMOTED: "a switch to the cluster on {host} has made this one read-only, and has not "
    "finished: there, " + _BOTH,
}


def switch_problems(state: State, dynamic: Dcs) -> tuple[Problem, ...]:
    """Only the cluster's leader reports it."""
    record = dynamic.cluster_switch
    register = state.register
    if record.phase is None or register is None or register.primary.name != state.me.name:
        return ()
    text = _TEXTS[Phase(record.phase)].format(host=record.host)
    return (Problem(kind=SWITCH_UNFINISHED, text=text),)
