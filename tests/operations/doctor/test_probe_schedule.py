"""Tests when the regular probes run, which databases they visit, and their configuration."""

from dataclasses import replace
from typing import Any

import pytest
import yaml

from pgregent.member.config.load import check_config
from pgregent.member.health.finding_kinds import MERGED_INTO
from pgregent.member.health.findings import finding
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.doctor.probe_results import Probes
from pgregent.operations.doctor.probe_schedule import has_probe_findings, may_probe
from pgregent.operations.doctor.probes.rotation import PER_PROBE, Rotation
from pgregent.operations.doctor.public import public_findings, public_labels
from pgregent.operations.doctor.report import run_checks
from tests.member.config.load_helpers import MINIMAL
from tests.rigs.api.members import standby, with_register
from tests.rigs.api.statuses import status_with

BROKEN = {"n2": Probes(start_error="s3cret")}


def examined(**of_primary: Any) -> Cluster:
    own = status_with(**of_primary)
    return Cluster(own, None, {"n1": own}, {})


@pytest.mark.parametrize(
    "operation", [{"switchover": True}, {"restarting": True}, {"restore": {"under_way": True}}]
)
def test_a_standby_does_not_probe_during_the_primarys_operation(operation: dict[str, Any]) -> None:
    assert may_probe(standby(), examined())
    assert not may_probe(standby(), examined(**operation))


def test_nobody_probes_during_an_election() -> None:
    assert not may_probe(with_register(standby(), electing=True), examined())


def test_only_a_member_with_a_finding_that_alerts_is_probed_sooner() -> None:
    cluster = replace(examined(), probes={"n1": Probes(), **BROKEN})
    assert has_probe_findings(cluster, "n2", ())
    assert not has_probe_findings(cluster, "n1", ())
    assert not has_probe_findings(cluster, "n2", ("start_would_fail",))


def test_the_page_shows_a_probes_finding_without_its_error() -> None:
    cluster = replace(examined(), probes=BROKEN)
    shown = public_findings(run_checks(cluster), cluster)
    assert "start_would_fail" in {one.kind for one in shown}
    assert "s3cret" not in repr(shown)


def test_all_databases_get_their_turn_and_a_faulty_one_gets_every_turn() -> None:
    names = [f"d{number}" for number in range(3 * PER_PROBE)]
    rotation = Rotation()
    visited = set[str]()
    for _ in range(3):
        chosen = rotation.choose(names)
        assert "d0" in chosen and len(chosen) <= PER_PROBE + 1
        for name in chosen:
            rotation.record_visit(name, is_faulty=name == "d0")
        visited.update(chosen)
    assert visited == set(names)


@pytest.mark.parametrize(
    ("kind", "hint"), [("no_bakcup", '"no_backup"'), ("internal_error", "any risk")]
)
def test_a_kind_that_cannot_be_ignored_is_an_error(kind: str, hint: str) -> None:
    document = yaml.safe_load(MINIMAL) | {"pgregent": {"doctor": {"ignore": [kind]}}}
    config, findings = check_config(yaml.safe_dump(document))
    assert config is None
    assert [one.key for one in findings if hint in one.text] == ["pgregent.doctor.ignore"]


@pytest.mark.parametrize(("kind", "wider"), MERGED_INTO.items())
def test_a_merged_kind_is_accepted_with_a_warning_and_hides_nothing(kind: str, wider: str) -> None:
    document = yaml.safe_load(MINIMAL) | {"pgregent": {"doctor": {"ignore": [kind]}}}
    config, findings = check_config(yaml.safe_dump(document))
    assert config is not None
    assert [one.key for one in findings if wider in one.text] == ["pgregent.doctor.ignore"]
    assert public_labels([finding(wider, "n2", "")], config.pgregent.doctor.ignore)
