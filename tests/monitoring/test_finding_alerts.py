"""Each finding raises an alert, and one cause raises only one. All of alerts.yml is evaluated.

Each case is a cluster with its own scope, so that one run of promtool tests them all.
"""

import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.manual.references import manual_url
from pgregent.core.types.check_results import CheckResults, FindingLabels
from pgregent.core.types.observation import Problem
from pgregent.member.api import metrics
from pgregent.member.api.alert_texts import DECIDED_BY_RULES
from pgregent.member.api.node import Node
from pgregent.member.health.finding_kinds import KINDS, MERGED_INTO, NOTE
from tests.monitoring.alerts_helpers import ALERTS, rules, run_promtool
from tests.rigs.api.members import node, primary

ALWAYS = "1+0x70"
Series = Mapping[str, str]
"""The values at each minute. A selector lacks its scope, and its closing brace."""
Case = tuple[Series, list[tuple[str, str]]]
"""The series, and the kind and severity of each alert that fires."""
MINUTES_IN_0_7 = {
    1: "replaced",
    5: "dcs_quota private certificate_not_loaded file_not_loaded hba_invalid reload_would_fail",
    10: "backup_old replay_paused slot_missing",
    15: "backup_failing not_checked repository_not_shared repository_unreadable",
    30: "warmup_failing",
    60: "paused rehearsal no_backup backup_untested backup_unknown agent_version_skew "
    "postgres_version_skew postgres_outdated",
    1440: "pending_restart",
}
"""How long the rules of release 0.7 wait for a finding."""


def agent_with(*found: tuple[str, str], of_0_7: str = "") -> Node:
    """Return an agent that has found these kinds and severities on n2. Only the member `of_0_7`
    runs that release."""
    agent = node(primary())
    for name, peer in agent.state.peers.items():
        assert peer.record is not None
        peer.record = replace(peer.record, interval=0.0 if name == of_0_7 else 0.1)
    labels = (FindingLabels(kind=kind, severity=severity, member="n2") for kind, severity in found)
    agent.checks = CheckResults(findings=tuple(labels))
    return agent


def kinds_in(metric: str, agent: Node) -> set[str]:
    return set(re.findall(rf'(?m)^{metric}\{{.*?kind="(\w+)"', metrics.render(agent)))


def exported(kind: str, severity: str, *names: str) -> Series:
    """Return the series with these names that an agent exports if n2 has this finding."""
    text = metrics.render(agent_with((kind, severity)))
    samples = (line.rpartition("} ") for line in text.splitlines())
    return {
        selector.replace('scope="demo",', ""): f"{value}+0x70"
        for selector, _, value in samples
        if selector.partition("{")[0] in names
    }


def finding(kind: str, severity: str = "", values: str = ALWAYS, agent: str = "n1") -> Series:
    severity = severity or KINDS[kind].severity
    labels = f'name="{agent}",member="n2",kind="{kind}",severity="{severity}"'
    return {f"pgregent_finding{{{labels}": values}


def gauge(name: str, values: str = ALWAYS, labels: str = "") -> Series:
    return {f'{name}{{name="n2"{labels}': values}


def check(folder: Path, cases: Mapping[str, Case], *minutes: int) -> None:
    run_promtool(folder, ALERTS, [promtool_test(cases, *minutes)])


def promtool_test(cases: Mapping[str, Case], *minutes: int) -> dict[str, Any]:
    series = {"patroni_primary": ALWAYS}
    for scope, (given, _) in cases.items():
        series |= {f'{key},scope="{scope}"}}': values for key, values in given.items()}
    if any("pgregent_up" in key for key in series):
        series |= {'up{job="pgregent",instance="db2"}': "1 0+0x70", "pgregent_up": ALWAYS}
    samples = [
        {"labels": f'{{scope="{scope}",kind="{kind}",severity="{severity}"}}', "value": 1}
        for scope, (_, alerts) in cases.items()
        for kind, severity in alerts
    ]
    firing = 'count by (scope, kind, severity) (ALERTS{alertstate="firing",scope!=""})'
    return {
        "interval": "1m",
        "input_series": [{"series": key, "values": values} for key, values in series.items()],
        "promql_expr_test": [
            {"expr": firing, "eval_time": f"{at}m", "exp_samples": samples} for at in minutes
        ],
    }


def check_waits(folder: Path, by_minutes: Mapping[int, Mapping[str, Case]]) -> None:
    """Check that the alerts of each case fire after its minutes, and not a minute sooner."""
    for minutes, cases in by_minutes.items():
        test = promtool_test(cases, minutes)
        for series in test["input_series"]:
            series["values"] = series["values"].replace("x70", f"x{minutes}")
        (due,) = test["promql_expr_test"]
        test["promql_expr_test"].append({**due, "eval_time": f"{minutes - 1}m", "exp_samples": []})
        run_promtool(folder, ALERTS, [test], every="1m" if minutes < 60 else "4m")


@pytest.mark.needs("prometheus")
def test_each_kind_raises_one_alert_after_its_time(tmp_path: Path) -> None:
    cases: dict[int, dict[str, Case]] = {}
    for name, kind in KINDS.items():
        if not kind.private:
            severity = "critical" if kind.severity == "critical" else "warning"
            series = exported(name, severity, "pgregent_finding", "pgregent_finding_wait_seconds")
            both = {**series, **finding(name, severity, agent="n3")}
            cases.setdefault(kind.minutes, {})[name] = (both, [(name, severity)])
    cases[5]["notes"] = ({k: v for name in KINDS for k, v in finding(name, NOTE).items()}, [])
    wait = gauge("pgregent_finding_wait_seconds", "420+0x70", ',kind="new"')
    cases[7] = {"of a newer release": ({**finding("new", "unknown"), **wait}, [("new", "warning")])}
    check_waits(tmp_path, cases)


@pytest.mark.needs("prometheus")
def test_the_findings_of_release_0_7_wait_as_long_as_under_its_rules(tmp_path: Path) -> None:
    cases = {
        minutes: {name: (finding(name, "warning"), [(name, "warning")]) for name in names.split()}
        for minutes, names in MINUTES_IN_0_7.items()
    }
    check_waits(tmp_path, cases)


@pytest.mark.needs("prometheus")
@pytest.mark.parametrize("has_texts", [True, False], ids=["this release", "release 0.7"])
def test_an_alert_takes_its_texts_from_the_metrics(tmp_path: Path, has_texts: bool) -> None:
    names = ["pgregent_finding", "pgregent_manual_info", *["pgregent_finding_info"] * has_texts]
    series = exported("invalid_index", "warning", *names)
    manual = manual_url(primary().settings.api_url)
    kind = KINDS["invalid_index"]
    own = {
        "summary": f"main, n2: {kind.summary}",
        "remedy": f"run `pgregent doctor` for the details; {kind.remedy.partition('; see ')[0]}",
        "runbook": f"{manual}/operations#running-migrations",
    }
    general = {
        "summary": "main, n2: invalid_index",
        "remedy": "run `pgregent doctor`",
        "runbook": f"{manual}/monitoring#doctor",
    }
    labels = {"scope": "main", "member": "n2", "kind": "invalid_index", "severity": "warning"}
    alert = {"exp_labels": labels, "exp_annotations": own if has_texts else general}
    test = promtool_test({"main": (series, [])})
    test["alert_rule_test"] = [
        {"eval_time": "5m", "alertname": "PgregentFinding", "exp_alerts": [alert]}
    ]
    run_promtool(tmp_path, ALERTS, [test])


def test_an_agent_exports_only_the_texts_that_an_alert_may_need() -> None:
    agent = agent_with(("dcs_quota", "warning"), ("private", "critical"), ("no_archive", NOTE))
    problem = Problem(kind="slot_lost", text="s3cret")
    agent.state.postgres = replace(agent.state.postgres, problems=(problem,))
    needed = {"dcs_quota", "private", "slot_lost"}
    assert kinds_in("pgregent_finding_info", agent) == DECIDED_BY_RULES | needed
    assert "s3cret" not in metrics.render(agent)


def test_each_kind_that_the_rules_derive_from_other_metrics_has_its_texts() -> None:
    (rule,) = (one for one in rules() if one.get("labels") == {"source": "gauge"})
    derived = set(re.findall(r'"kind", "(\w+)", ""', rule["expr"]))
    assert kinds_in("pgregent_finding_info", agent_with()) == derived


def test_beside_release_0_7_an_agent_exports_the_texts_of_all_public_kinds() -> None:
    public = {name for name, kind in KINDS.items() if not kind.private}
    found = kinds_in("pgregent_finding_info", agent_with(of_0_7="n3"))
    assert found == {"private", *public, *MERGED_INTO}


def test_the_metrics_show_the_ignored_kinds_that_are_public() -> None:
    agent = agent_with()
    agent.ignored_kinds = ("no_key", "paused", "hba_invalid")
    assert kinds_in("pgregent_finding_ignored", agent) == {"paused", "hba_invalid"}


@pytest.mark.needs("prometheus")
def test_a_problem_raises_one_alert_and_none_if_it_is_ignored(tmp_path: Path) -> None:
    cases: dict[str, Case] = {}
    for name in metrics.PROBLEMS:
        alert = [(name, KINDS[name].severity.replace(NOTE, "info"))]
        problem = gauge(f"pgregent_{name}")
        cases[name] = ({**problem, **finding(name)}, alert)
        cases[f"{name} before the regular checks"] = (problem, alert)
        ignored = gauge("pgregent_finding_ignored", labels=f',kind="{name}"')
        cases[f"{name} is ignored"] = ({**problem, **ignored}, [])
    check(tmp_path, cases, 11)


def test_the_rules_name_only_kinds_that_exist() -> None:
    """A misspelt kind would match nothing, without an error."""
    named = re.findall(r'(?:kind=~?|"kind", |kind: )"?([a-z_|]+)\b', ALERTS.read_text())
    kinds = {name for names in named for name in names.split("|")}
    assert kinds - KINDS.keys() - MERGED_INTO.keys() == {"no_news"}


@pytest.mark.needs("prometheus")
def test_causes_that_have_several_findings_or_change(tmp_path: Path) -> None:
    early, late = "1+0x3 stale", "_x3 1+0x70"
    cases: dict[str, Case] = {
        "two unlucky checks during a restart": (
            finding("no_candidate", values="_x4 1+0x4 stale"),
            [],
        ),
        "the first agent is lost": (
            {**finding("dcs_quota", values=early), **finding("dcs_quota", values=late, agent="n3")},
            [("dcs_quota", "warning")],
        ),
        "a disk goes on filling up": (
            {**finding("disk_space", values=early), **finding("disk_space", "critical", late)},
            [("disk_space", "critical")],
        ),
        "a disk has just become critical": (
            {
                **finding("disk_space", values="1+0x6 stale"),
                **finding("disk_space", "critical", "_x7 1+0x70"),
            },
            [("disk_space", "warning")],
        ),
        "a gauge does not hide that its finding is critical": (
            {**gauge("pgregent_wraparound"), **finding("wraparound", "critical")},
            [("wraparound", "warning"), ("wraparound", "critical")],
        ),
        "the checks have not seen a repair yet": (
            {**gauge("pgregent_member_unfit", "1+0x7 0+0x70"), **finding("member_unfit")},
            [],
        ),
        "a finding comes and goes": (finding("dcs_quota", values="1 1 1 1 stale " * 3), []),
        "a lesser case of a critical kind": (
            finding("read_only", "warning"),
            [("read_only", "warning")],
        ),
        "archiving fails": (
            {**gauge("pgregent_archive_failing"), **finding("archive_backlog")},
            [("archive_failing", "warning")],
        ),
        "archiving fails now and then, and falls behind": (
            {**gauge("pgregent_archive_failing", "0 1 1 " * 5), **finding("archive_backlog")},
            [("archive_backlog", "warning")],
        ),
        "a gap that only the repository shows": (
            {**gauge("pgregent_archive_gap", "0+0x70"), **finding("archive_gap")},
            [("archive_gap", "critical")],
        ),
        "a short pause": (
            {**gauge("patroni_is_paused"), **finding("paused"), **finding("no_candidate")},
            [],
        ),
        "an invalid line keeps a file from being loaded": (
            {**finding("invalid_line"), **finding("reload_needed")},
            [("invalid_line", "warning")],
        ),
        "an invalid line does not explain another member's old certificate": (
            {
                **finding("invalid_line"),
                'pgregent_finding{member="n3",kind="reload_needed",severity="warning"': ALWAYS,
            },
            [("invalid_line", "warning"), ("reload_needed", "warning")],
        ),
        "two jobs scrape a pod that has its own label source": (
            {
                f'{name}{{name="n2",job="{job}",pod="p",source="x"{labels}': values
                for job in ("a", "b")
                for name, labels, values in (
                    ("pgregent_finding", ',kind="dcs_quota",severity="warning"', ALWAYS),
                    ("pgregent_finding_wait_seconds", ',kind="dcs_quota"', "300+0x70"),
                    ("pgregent_finding_ignored", ',kind="slot_lost"', ALWAYS),
                    ("pgregent_slot_lost", "", ALWAYS),
                    ("pgregent_backup_test_failed", "", ALWAYS),
                )
            },
            [("dcs_quota", "warning"), ("backup_test_failed", "warning")],
        ),
        "a kind of a newer release": (
            finding("new", "critical"),
            [("new", "critical")],
        ),
        "a dead agent whose target was removed": (
            finding("agent_unreachable"),
            [("agent_unreachable", "warning")],
        ),
        # The alert about the target has no scope.
        "a dead agent whose target is down": (
            {
                **gauge("pgregent_up", "1 stale", ',job="pgregent",instance="db2"'),
                'pgregent_up{name="n1"': ALWAYS,
                **finding("agent_unreachable"),
            },
            [],
        ),
    }
    check(tmp_path, cases, 9, 10)
