"""Tests the cluster's verdict with a table. n1 is the primary, and n3 is the member that judges."""

from collections.abc import Callable
from dataclasses import asdict, replace
from datetime import UTC, datetime
from typing import Any

import pytest

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.health import Checks, Health
from pgregent.common.messages.status import ProcessIds, Status
from pgregent.common.ports.unchecked import Unchecked
from pgregent.core.heartbeats.announced_work import (
    SETTLES_WITHIN,
    SITE_SWITCH_WITHIN,
    note_operation,
)
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.state import State
from pgregent.core.state.operations import Restarting
from pgregent.core.types.check_results import CheckResults
from pgregent.core.types.observation import PgState, Problem
from pgregent.core.types.register import SyncSet
from pgregent.member.api.schedule import ScheduledRestart, ScheduledSwitchover
from pgregent.member.api.status import status
from pgregent.member.health.findings import finding
from pgregent.operations.client.health import fact_lines, health_of, newest_checks
from pgregent.operations.doctor.facts import AccessFacts
from pgregent.operations.doctor.public import public_checks, public_report
from pgregent.operations.doctor.report import run_checks
from tests.operations.doctor.checks.clusters import ASYNCHRONOUS, healthy, with_facts
from tests.rigs.api.members import (
    EPOCH,
    N1,
    N2,
    N3,
    NOW,
    REGISTER,
    STANDBY,
    node,
    primary,
    standby,
    with_register,
)

Change = Callable[[State], object]
LATER = datetime(2100, 1, 1, tzinfo=UTC)


def checks(*kinds: str, **more: Any) -> Checks:
    """Return the result of checks that have found these kinds on n2."""
    found = public_checks([finding(kind, "n2", "found") for kind in kinds], healthy(), EPOCH - 30)
    return found | more


def heartbeat(name: str, **changes: Any) -> Change:
    def change(state: State) -> None:
        peer = state.peers[name]
        assert peer.record is not None
        peer.record = replace(peer.record, **changes)

    return change


def stopped(name: str, **changes: Any) -> Change:
    return heartbeat(name, state=PgState.STOPPED, serving=False, streaming=False, **changes)


def problem(name: str, kind: str, **changes: Any) -> Change:
    return heartbeat(name, problems=(Problem(kind=kind, text=kind),), **changes)


def register(**changes: Any) -> Change:
    return lambda state: with_register(state, **changes)


def handed_over(*, is_complete: bool = False, **term: Any) -> Change:
    """Let n1's term begin with a switchover from n2, which these fields of the term record."""
    earlier = () if is_complete else (SyncSet(primary=N2, k=1, members=(N1,)),)
    terms = (REGISTER.terms[0], replace(REGISTER.terms[1], **term))
    return register(terms=terms, sync_sets=(*earlier, *REGISTER.sync_sets))


def silent(name: str) -> Change:
    return lambda state: setattr(state.peers[name], "heard_at", NOW - 35)


N2_SHUTS_DOWN = (stopped("n2", operation="shutdown"), heartbeat("n1", serving=False))
"""n2 shuts down while n1 does not accept writes."""


def pause(state: State) -> None:
    state.settings = replace(state.settings, paused=True)


def pause_replay(state: State) -> None:
    state.postgres = replace(STANDBY, replay_paused=True)
    heartbeat("n2", replay_paused=True, eligible=False)(state)


def never_promote(state: State) -> None:
    state.settings = replace(state.settings, nofailover=True)


def status_of(state: State, result: Checks | None, valid_until: float = NOW + 60) -> Status:
    subject = node(state, checks=CheckResults(valid_until=valid_until))
    subject.last_checks.result = result
    subject.last_checks.ended_at = NOW - 30
    return status(subject, ProcessIds)


def judged(*changes: Change, result: Checks | None = None) -> Health:
    state = standby(N3)
    for change in changes:
        change(state)
    return status_of(state, result or checks()).health


def outline(health: Health) -> str:
    """Return the level, the first fact's kind and members, and the kinds of the planned work."""
    first = [word for fact in health["facts"][:1] for word in (fact["kind"], *fact["members"])]
    work = [f"[{one['kind']}]" for one in health["planned"]]
    return " ".join([health["level"], *(first if health["level"] != "planned" else ()), *work])


STANDBY_CLUSTER = (
    register(term=0, is_standby_cluster=True, released=True, sync_sets=ASYNCHRONOUS),
    heartbeat("n1", state=PgState.STANDBY, streaming=True, serving=False),
)
LIVE: dict[str, tuple[tuple[Change, ...], str]] = {
    "healthy": ((), "ok"),
    "paused replay everywhere": ((pause_replay,), "critical no_candidate n2 n3"),
    "read-only": ((problem("n1", "read_only"),), "critical read_only n1"),
    "failing archive": ((problem("n1", "archive_failing"),), "warning archive_failing n1"),
    "a newer release's problem": ((problem("n2", "new"),), "warning new n2"),
    "a note": ((problem("n1", "slot_unprotected"),), "ok"),
    "the worst first": (
        (problem("n1", "archive_failing"), problem("n2", "slot_lost")),
        "critical slot_lost n2",
    ),
    "another member lacks the DCS": (
        (heartbeat("n2", dcs_ok=False),),
        "critical dcs_unreachable n2",
    ),
    "a stopped primary": ((stopped("n1"),), "critical no_primary n1"),
    "a switchover": ((stopped("n1", operation="switchover"),), "planned [switchover]"),
    "a restart": ((stopped("n1", operation="restart"),), "planned [restart]"),
    "a restart of 0.6": ((stopped("n1", restarts=True),), "planned [restart]"),
    "an upgrade": ((stopped("n1", operation="upgrade"), stopped("n2")), "planned [upgrade]"),
    "a restore": ((stopped("n1", operation="restore"),), "planned [restore]"),
    "a switch of sites": (
        (problem("n1", "switch_unfinished", operation="site_switch"),),
        "planned [site_switch]",
    ),
    "an interrupted switch": (
        (problem("n1", "switch_unfinished"),),
        "critical switch_unfinished n1",
    ),
    "the end of a restart": ((stopped("n1", ended_operation="restart"),), "planned [restart]"),
    "a restart that has ended": ((heartbeat("n1", ended_operation="restart"),), "ok"),
    "a primary that shuts down hands over": (
        (*N2_SHUTS_DOWN, handed_over(stored_switchover_from="n2")),
        "planned [shutdown]",
    ),
    "one of release 0.7 does": (
        (*N2_SHUTS_DOWN, handed_over(why="switchover from n2 to n1")),
        "planned [shutdown]",
    ),
    "an earlier switchover excuses no outage": (
        (*N2_SHUTS_DOWN, handed_over(is_complete=True, stored_switchover_from="n2")),
        "critical no_primary n1 [shutdown]",
    ),
    "an election in a switchover": (
        (stopped("n1", operation="switchover"), register(electing=True)),
        "critical no_primary n1 [switchover]",
    ),
    "a host lost in a restart": (
        (stopped("n1", operation="restart"), silent("n1"), heartbeat("n2", streaming=False)),
        "critical no_primary n1",
    ),
    "a standby's restart excuses no outage": (
        (stopped("n1"), stopped("n2", operation="restart")),
        "critical no_primary n1 [restart]",
    ),
    "a synchronous standby's restart": ((stopped("n2", operation="restart"),), "planned [restart]"),
    "a reinit": ((stopped("n2", operation="reinit"),), "planned [reinit]"),
    "a reinit of the only candidate": (
        (pause_replay, stopped("n2", operation="reinit")),
        "critical no_candidate n2 n3 [reinit]",
    ),
    "a reinit beside a standby that is never promoted": (
        (never_promote, stopped("n2", operation="reinit")),
        "critical no_candidate n2 n3 [reinit]",
    ),
    "a waiting switchover excuses nothing": (
        (heartbeat("n1", operation="switchover"), pause_replay),
        "critical no_candidate n2 n3 [switchover]",
    ),
    "a pause": ((pause,), "planned [pause]"),
    "an outage in a pause": ((pause, stopped("n1")), "critical no_primary n1 [pause]"),
    "a scheduled restart": ((heartbeat("n2", restart_at="2100"),), "ok [restart]"),
    "a standby cluster": (STANDBY_CLUSTER, "ok"),
    "a standby cluster without its upstream": (
        (*STANDBY_CLUSTER, heartbeat("n1", streaming=False)),
        "warning not_streaming n1",
    ),
}


@pytest.mark.parametrize("case", LIVE)
def test_what_the_heartbeats_show(case: str) -> None:
    changes, expected = LIVE[case]
    assert outline(judged(*changes)) == expected


@pytest.mark.parametrize(
    ("changes", "result", "expected"),
    [
        ((), checks("start_would_fail"), "critical start_would_fail n2"),
        ((), checks("no_archive"), "ok"),
        ((), checks("not_checked"), "unknown not_checked n2"),
        ((), checks("remote_trust"), "warning private"),
        ((problem("n1", "archive_failing"),), checks(ignored=["archive_failing"]), "ok"),
        ((pause_replay,), checks(ignored=["no_candidate"]), "warning no_candidate n2 n3"),
        ((problem("n1", "read_only"),), checks(ignored=["read_only"]), "warning read_only n1"),
        ((stopped("n1"),), checks(ignored=["no_primary"]), "critical no_primary n1"),
        ((heartbeat("n2", streaming=False),), checks(), "warning not_streaming n2"),
        ((heartbeat("n2", streaming=False),), checks(delayed=["n2"]), "ok"),
        ((heartbeat("n2", streaming=False),), checks(archive_readers=["n2"]), "ok"),
    ],
)
def test_what_the_checks_add(changes: tuple[Change, ...], result: Checks, expected: str) -> None:
    assert outline(judged(*changes, result=result)) == expected


PROTECTED = AccessFacts(
    rest_host="127.0.0.1",
    rest_authenticates=True,
    rest_has_allowlist=True,
    rest_has_tls=True,
    key_is_public=False,
    dcs_hosts=(),
    dcs_authenticates=True,
    unverified=(),
)


@pytest.mark.parametrize(("ignored", "level"), [((), "warning"), (("remote_trust",), "ok")])
def test_the_public_report_counts_a_private_finding_as_the_status_does(
    ignored: tuple[str, ...], level: str
) -> None:
    cluster = healthy()
    for name in cluster.facts:
        cluster = with_facts(cluster, name, ignored=ignored, access=PROTECTED)
    findings = [finding("remote_trust", "n2", "192.0.2.0 needs no password")]
    report = public_report("demo", findings, cluster)
    of_status = judged(result=public_checks(findings, cluster, NOW))
    assert report.health is not None
    assert report.health["level"] == of_status["level"] == level
    assert report.health["headline"] == of_status["headline"]
    assert not report.findings
    assert "192.0.2.0" not in str(asdict(report))
    assert not any(word in str(report.health) for word in ("remote_trust", "n2"))


def test_missing_and_overdue_checks_are_never_green() -> None:
    assert status_of(primary(), None).health["level"] == "unknown"
    assert status_of(primary(), checks(), valid_until=NOW - 1).health["level"] == "unknown"


def test_a_finding_of_the_checks_has_its_age() -> None:
    statuses = Statuses({"n1": status_of(primary(), checks("disk_space"))})
    health = health_of(statuses)
    assert health["facts"][0]["checked_at"] == health["checked_at"] == EPOCH - 30
    assert "30 s" in next(fact_lines(health, newest_checks(statuses)))[1]


def test_what_the_heartbeats_showed_at_the_checks_ends_with_its_repair() -> None:
    broken = primary()
    problem("n2", "slot_missing")(broken)
    stopped("n3")(broken)
    cluster = with_facts(healthy(broken), "n2", config_is_invalid=True)
    cluster = with_facts(cluster, "n3", unchecked=(Unchecked(what="its server", why="stopped"),))
    cluster = replace(cluster, problems=Statuses({"n1": cluster.status}).problems)
    findings = run_checks(cluster)
    assert {"slot_missing", "postgres_down", "not_checked"} <= {one.kind for one in findings}
    health = judged(result=public_checks(findings, cluster, EPOCH))
    assert [fact["kind"] for fact in health["facts"]] == ["config_invalid"]


def test_the_status_does_not_grow_with_the_findings_of_one_kind() -> None:
    def facts(count: int) -> list[tuple[str, list[str], str]]:
        findings = [finding("slot_retains_wal", "n1", f"slot {n}") for n in range(count)]
        findings += [finding("slot_retains_wal", "n2", "its own"), finding("disk_space", "n1", "")]
        health = judged(result=public_checks(findings, healthy(), EPOCH))
        return [(fact["kind"], fact["members"], fact["text"]) for fact in health["facts"]]

    assert len(facts(5)) == 7
    assert len(facts(500)) == 8 and all(fact in facts(500) for fact in facts(5))
    assert [members for _, members, text in facts(500) if "495" in text] == [["n1"]]


def test_a_host_that_the_dcs_needs_is_known_between_the_surveys() -> None:
    cluster = healthy()
    hosts = cluster.status.hosts
    surveyed = replace(cluster.status, hosts={**hosts, "n1": replace(hosts["n1"], stops_dcs=True)})
    cluster = replace(cluster, status=surveyed)
    result = public_checks(run_checks(cluster), cluster, EPOCH)
    assert outline(judged(result=result)) == "warning host_critical n1"


def test_scheduled_work_is_shown_and_announced() -> None:
    subject = node(primary())
    subject.scheduled_switchover = ScheduledSwitchover(at=LATER, leader="n1", candidate="n2")
    subject.scheduled_restart = ScheduledRestart(LATER, {}, 0.0)
    planned = status(subject, ProcessIds).health["planned"]
    assert [(one["kind"], one["members"], one["at"]) for one in planned] == [
        ("switchover", ["n1", "n2"], LATER.isoformat()),
        ("restart", ["n1"], LATER.isoformat()),
    ]
    subject.scheduled_restart = None
    assert not record_of(subject.state).restart_at


def announced(state: State, after: float = 0.0) -> tuple[str, str]:
    state.now += after
    note_operation(state)
    record = record_of(state)
    return record.operation, record.ended_operation


def test_a_restart_is_announced_until_it_has_settled_or_failed() -> None:
    state = primary()
    state.operations.restart = Restarting(since=NOW)
    assert announced(state) == ("restart", "")
    state.process.start_failures = 1
    assert announced(state) == ("", "")
    state.process.start_failures = 0
    state.operations.restart = None
    assert announced(state) == ("", "restart")
    assert announced(state, SETTLES_WITHIN + 1) == ("", "")


def test_a_switch_of_sites_that_lasts_is_no_longer_planned() -> None:
    state = primary()
    state.postgres = replace(state.postgres, problems=(Problem(kind="switch_unfinished", text=""),))
    seen = [announced(state, SITE_SWITCH_WITHIN / 20)[0] for _ in range(40)]
    assert set(seen[:20]) == {"site_switch"} and set(seen[22:]) == {""}
