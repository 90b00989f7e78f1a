"""Each finding raises an alert, and one cause raises only one. All of alerts.yml is evaluated.

Each case is a cluster with its own scope, so that one run of promtool tests them all.
"""

from collections.abc import Mapping
from pathlib import Path

import pytest

from pgregent.member.api.metrics import PROBLEMS
from pgregent.member.health.finding_kinds import KINDS, NOTE
from tests.monitoring.alerts_helpers import ALERTS, run_promtool
from tests.tools.docs.finding_tables import alert_name

ALWAYS = "1+0x70"
Series = Mapping[str, str]
"""The values at each minute. A selector lacks its scope, and its closing brace."""
Case = tuple[Series, list[tuple[str, str]]]
"""The series, and the name and severity of each alert that fires."""


def finding(kind: str, severity: str = "", values: str = ALWAYS, agent: str = "n1") -> Series:
    severity = severity or KINDS[kind].severity
    labels = f'name="{agent}",member="n2",kind="{kind}",severity="{severity}"'
    return {f"pgregent_finding{{{labels}": values}


def gauge(name: str, values: str = ALWAYS, labels: str = "") -> Series:
    return {f'{name}{{name="n2"{labels}': values}


def check(folder: Path, cases: Mapping[str, Case], *minutes: int) -> None:
    series = {"patroni_primary": ALWAYS}
    for scope, (given, _) in cases.items():
        series |= {f'{key},scope="{scope}"}}': values for key, values in given.items()}
    if any("pgregent_up" in key for key in series):
        series |= {'up{job="pgregent",instance="db2"}': "1 0+0x70", "pgregent_up": ALWAYS}
    samples = [
        {"labels": f'{{scope="{scope}",alertname="{alert}",severity="{severity}"}}', "value": 1}
        for scope, (_, alerts) in cases.items()
        for alert, severity in alerts
    ]
    firing = 'count by (scope, alertname, severity) (ALERTS{alertstate="firing",scope!=""})'
    case = {
        "interval": "1m",
        "input_series": [{"series": key, "values": values} for key, values in series.items()],
        "promql_expr_test": [
            {"expr": firing, "eval_time": f"{at}m", "exp_samples": samples} for at in minutes
        ],
    }
    run_promtool(folder, ALERTS, [case])


@pytest.mark.needs("prometheus")
def test_each_kind_raises_its_alert_unless_it_is_a_note(tmp_path: Path) -> None:
    cases: dict[str, Case] = {}
    for name, kind in KINDS.items():
        if not kind.private and name != "pending_restart":  # That alert waits for a day.
            severity = "critical" if kind.severity == "critical" else "warning"
            both = {**finding(name, severity), **finding(name, severity, agent="n3")}
            cases[name] = (both, [(alert_name(name), severity)])
    cases["notes"] = ({k: v for name in KINDS for k, v in finding(name, NOTE).items()}, [])
    check(tmp_path, cases, 60)


@pytest.mark.needs("prometheus")
def test_a_problem_raises_one_alert_and_none_if_it_is_ignored(tmp_path: Path) -> None:
    cases: dict[str, Case] = {}
    for name in PROBLEMS:
        alert = [(alert_name(name), KINDS[name].severity.replace(NOTE, "info"))]
        problem = gauge(f"pgregent_{name}")
        cases[name] = ({**problem, **finding(name)}, alert)
        cases[f"{name} before the regular checks"] = (problem, alert)
        ignored = gauge("pgregent_finding_ignored", labels=f',kind="{name}"')
        cases[f"{name} is ignored"] = ({**problem, **ignored}, [])
    check(tmp_path, cases, 11)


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
            [("PgregentDcsQuota", "warning")],
        ),
        "a disk goes on filling up": (
            {**finding("disk_space", values=early), **finding("disk_space", "critical", late)},
            [("PgregentDiskFillsUp", "warning"), ("PgregentFindingCritical", "critical")],
        ),
        "a lesser case of a critical kind": (
            finding("read_only", "warning"),
            [("PgregentReadOnly", "warning")],
        ),
        "archiving fails": (
            {**gauge("pgregent_archive_failing"), **finding("archive_backlog")},
            [("PgregentArchiveFailing", "warning")],
        ),
        "archiving fails now and then, and falls behind": (
            {**gauge("pgregent_archive_failing", "0 1 1 " * 5), **finding("archive_backlog")},
            [("PgregentArchiveBacklog", "warning")],
        ),
        "a gap that only the repository shows": (
            {**gauge("pgregent_archive_gap", "0+0x70"), **finding("archive_gap")},
            [("PgregentArchiveGap", "critical")],
        ),
        "a short pause": (
            {**gauge("patroni_is_paused"), **finding("paused"), **finding("no_candidate")},
            [],
        ),
        "a kind of a newer release": (
            finding("new", "critical"),
            [("PgregentFinding", "warning"), ("PgregentFindingCritical", "critical")],
        ),
        "a dead agent whose target was removed": (
            finding("agent_unreachable"),
            [("PgregentAgentDown", "warning")],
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
