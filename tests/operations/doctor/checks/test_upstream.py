"""`pgregent doctor` says whether a standby cluster could serve as the primary."""

import pytest

from pgregent.operations.comparison.decisions.setup import Setup
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.doctor.report import build_report, run_checks
from pgregent.operations.standby_cluster.decisions.readiness import Lag, LogicalSlot, UpstreamFacts
from tests.operations.doctor.checks.clusters import (
    found,
    never_promoted,
    standby_cluster,
    with_facts,
    with_member,
    with_status,
)


def could_serve(cluster: Cluster) -> bool | None:
    summary = build_report("demo", run_checks(cluster), cluster).standby_cluster
    assert summary is not None
    return summary.could_serve


def with_upstream(upstream: UpstreamFacts | None) -> Cluster:
    return with_facts(standby_cluster(), "n1", upstream=upstream)


def test_only_the_leaders_faults_keep_it_from_serving() -> None:
    assert could_serve(with_member(standby_cluster(), "n2", replay_paused=True)) is True
    assert could_serve(with_member(standby_cluster(), "n1", replay_paused=True)) is False


@pytest.mark.parametrize(
    ("upstream", "severity"),
    [
        (None, "warning"),
        (UpstreamFacts(failure="no answer"), "warning"),
        (UpstreamFacts(has_host=False), "note"),
    ],
)
def test_an_upstream_that_was_not_read(upstream: UpstreamFacts | None, severity: str) -> None:
    cluster = with_upstream(upstream)
    assert (found(cluster), could_serve(cluster)) == ([f"{severity} upstream_not_checked"], None)


@pytest.mark.parametrize(
    ("lag", "warns"),
    [
        (Lag(seconds=200), False),
        (Lag(seconds=400), True),
        (Lag(seconds=3700, apply_delay=3600), False),
        (Lag(seconds=4000, apply_delay=3600), True),
        (Lag(size=100), True),
    ],
)
def test_lag(lag: Lag, warns: bool) -> None:
    cluster = with_upstream(UpstreamFacts(setup=Setup(), lag=lag))
    assert found(cluster) == ["warning upstream_lag"] * warns


def test_an_archive_may_be_further_behind() -> None:
    for seconds, warns in ((3000, False), (4000, True)):
        cluster = with_upstream(UpstreamFacts(has_host=False, lag=Lag(seconds=seconds)))
        assert ("warning upstream_lag" in found(cluster)) == warns


def test_each_member_that_may_take_over_needs_the_slots() -> None:
    slot = LogicalSlot(name="feed", database="shop", plugin="pgoutput", is_listed=True)
    cluster = with_upstream(UpstreamFacts(setup=Setup(), lag=Lag(seconds=0), logical_slots=(slot,)))
    cluster = never_promoted(with_facts(cluster, "n1", logical_slots=("feed",)), "n3")
    assert (found(cluster), could_serve(cluster)) == (
        ["warning upstream_slot_not_copied n2"],
        False,
    )


def test_a_nostream_standby_needs_no_copy_of_a_slot() -> None:
    slot = LogicalSlot(name="feed", database="shop", plugin="pgoutput", is_listed=True)
    cluster = with_upstream(UpstreamFacts(setup=Setup(), lag=Lag(seconds=0), logical_slots=(slot,)))
    for name in ("n1", "n3"):
        cluster = with_status(cluster, name, tags={"nostream": True})
    assert found(cluster) == [f"warning upstream_slot_not_copied {name}" for name in ("n1", "n2")]
