"""Asks a simulated agent what `pgregent why` would say. truth.py judges the answers."""

from types import SimpleNamespace
from typing import Any

from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.member.api.dcs_survey import DcsSurvey
from pgregent.member.api.status import verdict_fields
from pgregent.member.health.verdict import Verdict, verdict
from tests.rigs.sim.agent import SimAgent


def ask_why(agent: SimAgent) -> Verdict:
    return verdict(agent.state, record_of(agent.state))


def gives_forecasts(agent: SimAgent) -> bool:
    node: Any = SimpleNamespace(state=agent.state, to_epoch=float, dcs_survey=DcsSurvey())
    fields = verdict_fields(node, record_of(agent.state))
    return bool(fields.sites) or any("would" in text for text in fields.if_dies.values())
