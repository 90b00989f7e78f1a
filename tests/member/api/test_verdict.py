"""Tests that the status, `pgregent why`, `pgregent doctor`, the web page and the metrics agree on
the cluster's condition."""

import pytest

from pgregent.cli.why import explanation_lines
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.status import ProcessIds
from pgregent.core.state import State
from pgregent.core.types.record import Suspicion
from pgregent.core.types.register import SyncSet
from pgregent.member.api.metrics import render
from pgregent.member.api.status import status
from pgregent.operations.doctor.checks.redundancy import check_leader
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.web_page.view import view
from tests.rigs.api.members import EPOCH, N1, N2, N3, NOW, node, primary, standby, with_register


def survivor() -> State:
    made = standby(N3)
    made.served_at = made.peers["n1"].heard_at = made.peers["n2"].heard_at = NOW - 35
    made.role.suspicion = Suspicion(3, False, "silent")
    return made


def blocked() -> State:
    return with_register(
        primary(minimum_k=1), sync_sets=(SyncSet(primary=N1, k=0, members=(), strict=True),)
    )


@pytest.mark.parametrize(
    ("made", "condition", "metric"),
    [
        (survivor(), "no_primary", "patroni_cluster_unlocked"),
        (blocked(), "commits_blocked", "pgregent_commits_blocked"),
    ],
)
def test_all_report_the_outage(made: State, condition: str, metric: str) -> None:
    statuses = Statuses({made.me.name: status(node(made), ProcessIds)})
    assert not any("failed now" in line for line in explanation_lines(statuses))
    assert next(check_leader(Cluster(statuses.judged, made.register, {}, {}))).kind == condition
    assert view(node(made), [], {})["verdict"]["condition"] == condition
    assert f'{metric}{{scope="demo",name="{made.me.name}"}} 1' in render(node(made))


def test_why_begins_with_the_time_the_reason_and_the_remedy() -> None:
    document = status(node(survivor()), ProcessIds)
    assert (document.serving, document.verdict.since) == (False, EPOCH - 35)
    _, first, reason, remedy, *rest = explanation_lines(Statuses({"n3": document}))
    of_n1 = next(line for line in rest if line.startswith("n1: "))
    assert "35 s" in first and "35 s" in of_n1
    assert "n1 or n2" in reason and "--candidate n3 --accept-loss" in remedy


def test_a_forecast_does_not_count_on_a_dead_standby() -> None:
    made = with_register(
        primary(minimum_k=1), sync_sets=(SyncSet(primary=N1, k=1, members=(N2, N3)),)
    )
    made.peers["n3"].heard_at = NOW - 5
    assert "synchronous_mode_strict" in status(node(made), ProcessIds).if_dies["n2"]
