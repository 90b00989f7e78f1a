"""`pgregent doctor` passes on each problem of an agent once, and what an agent could not check."""

from dataclasses import replace

import pytest

from pgregent.common.messages.status import ProblemStatus
from pgregent.common.ports.unchecked import Unchecked
from pgregent.core.types.observation import Problem
from pgregent.member.api.metrics import PROBLEMS
from pgregent.member.health.finding_kinds import KINDS
from pgregent.operations.doctor.facts import Cluster, OldestId
from tests.operations.doctor.checks.clusters import (
    found,
    healthy,
    with_catalog,
    with_facts,
    with_probes,
    with_server,
)


def with_problem(name: str, kind: str) -> Cluster:
    return replace(healthy(), problems={name: [ProblemStatus(kind=kind, text="the cause")]})


@pytest.mark.parametrize("kind", PROBLEMS)
def test_each_problem_is_a_finding_even_if_the_agents_sent_no_facts(kind: str) -> None:
    cluster = replace(with_problem("n2", kind), facts={}, probes={})
    assert found(cluster) == [f"{KINDS[kind].severity} {kind} n2"]


def test_a_problem_that_only_a_newer_release_knows_is_a_warning() -> None:
    assert found(with_problem("n2", "of_a_newer_release")) == ["warning of_a_newer_release n2"]


def test_wraparound_is_reported_once() -> None:
    oldest = OldestId(kind="transaction ID", database="shop", age=1_600_000_000)
    cluster = with_server(with_problem("n1", "wraparound"), "n1", oldest_ids=(oldest,))
    assert found(cluster) == ["warning wraparound"]
    assert found(with_facts(cluster, "n1", server=None)) == ["warning wraparound n1"]


def test_a_members_finding_is_reported_once_from_its_heartbeats_or_its_facts() -> None:
    announced = with_problem("n2", "checksum_failure")
    own = (Problem(kind="checksum_failure", text="the cause"),)
    once = ["critical checksum_failure n2"]
    assert found(announced) == once
    assert found(with_facts(announced, "n2", findings=own)) == once
    assert found(with_facts(healthy(), "n2", findings=own)) == once


def test_a_checksum_failure_is_reported_once_whatever_the_probes_find() -> None:
    own = (Problem(kind="checksum_failure", text="the cause"),)
    cluster = with_facts(with_problem("n2", "checksum_failure"), "n2", findings=own)
    once = ["critical checksum_failure n2"]
    assert found(with_probes(cluster, "n2", catalog=None)) == once
    assert found(with_catalog(cluster, "n2", checksum_failures={'database "shop"': 1})) == once


def test_what_an_agent_could_not_check_is_unknown() -> None:
    unchecked = (Unchecked(what="the disks", why="timeout"),)
    assert found(with_facts(healthy(), "n2", unchecked=unchecked)) == ["unknown not_checked n2"]
    assert found(with_probes(healthy(), "n3", unchecked=unchecked)) == ["unknown not_checked n3"]
