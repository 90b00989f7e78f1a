"""What the leader adds to its check of an upgrade."""

from dataclasses import replace

import pytest

from pgregent.core.state import State
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import ARCHIVE_FAILING, LOCALE_MISSING
from pgregent.operations.upgrade.check.job import leader_remarks
from pgregent.operations.upgrade.check.report import Report
from tests.operations.upgrade.check.examples import expect
from tests.rigs.sim.story import Story

pytestmark = pytest.mark.slow

MAJOR = Report(is_major=True)


@pytest.fixture
def states() -> list[State]:
    story = Story(2, clients=False)
    return [agent.state for name in ("n1", "n2") if (agent := story[name].agent)]


def test_only_the_leader_of_a_major_upgrade_reports_the_clusters_state(states: list[State]) -> None:
    primary, standby = states
    expect(leader_remarks(primary, MAJOR))
    problems = (Problem(kind=ARCHIVE_FAILING, text="no WAL"), Problem(kind=LOCALE_MISSING, text=""))
    for state in states:
        state.settings = replace(state.settings, paused=True)
        state.postgres = replace(state.postgres, problems=problems)
    expect(leader_remarks(primary, MAJOR), blockers=["paused", "no WAL"])
    expect(leader_remarks(primary, Report()))
    expect(leader_remarks(standby, MAJOR))


def test_a_standby_cluster_is_refused(states: list[State]) -> None:
    leader = states[0]
    register = replace(leader.durable.register, is_standby_cluster=True)
    leader.durable = replace(leader.durable, register=register)
    expect(leader_remarks(leader, MAJOR), blockers=["standby cluster"])


def test_users_of_tls_are_told_that_the_catalogs_would_travel_without(states: list[State]) -> None:
    primary, report = states[0], replace(MAJOR, uses_tls=True)
    expect(leader_remarks(primary, report), notes=["restapi.certfile"])
    primary.settings = replace(primary.settings, api_url="https://n1:8008")
    expect(leader_remarks(primary, report))
