"""Generates the findings' alerts and the manual's tables from the definition of the kinds:
`python -m tests.tools.docs.finding_tables`.

Every kind gets an alert, even if a hand-written one on a gauge already has its name. That one is
quicker, but it may not see every case, such as a gap in one repository.
The generated alert is silent while the other fires, so one cause raises one alert. An alert that is
only pending does not count: it may never fire, if its condition comes and goes.

A hand-written rule gives its `runbook` as `docs/PAGE.md#ANCHOR`, which this turns into a template.
"""

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import yaml

from pgregent.common.manual.references import REFERENCE, address, in_file
from pgregent.member.health.finding_kinds import BY_SUBJECT, CRITICAL, KINDS, NOTE, PRIVATE, Kind
from tests.tools.docs.config_tables import fill_page

ROOT = Path(__file__).parents[3]
ALERTS = ROOT / "deploy/monitoring/alerts.yml"
PAGE = ROOT / "docs/monitoring.md"
MARKER = "      # The remaining rules are generated from the kinds of findings.\n"
_RUNBOOK = "docs/monitoring.md#doctor"
_WITH_AGENT = (
    '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope '
    "| query }}"
)
_URL = "{{ (first .).Labels.url }}"
_IN_TEMPLATE = re.compile(re.escape(_URL) + r"/(?P<page>[a-z-]+)(?:#(?P<anchor>[\w-]+))?")
_MINUTES = {"s": 0, "m": 1, "h": 60, "d": 1440}
_FIRING = 'alertstate="firing"'
_SEVERITY_OF_FINDING = "{{ $labels.severity }}"


def alert_name(name: str) -> str:
    """Return the name of the alert that a kind raises."""
    if KINDS[name].private:
        return "PgregentPrivateFinding"
    return f"Pgregent{KINDS[name].alert or name.title().replace('_', '')}"


def written_rules() -> str:
    """Return the part of alerts.yml that is not generated."""
    return ALERTS.read_text(encoding="utf-8").partition(MARKER)[0]


def files() -> Mapping[Path, str]:
    """Return what each of the two files should contain."""
    written = re.sub("(?<=runbook: ).+", lambda found: _runbook(found[0]), written_rules())
    (group,) = yaml.safe_load(written)["groups"]
    return {
        ALERTS: written
        + MARKER
        + "\n".join(_rules({rule["alert"]: rule for rule in group["rules"]})),
        PAGE: fill_page(
            PAGE.read_text(encoding="utf-8"),
            {"kinds": _table(), "alerts": _urgent_alerts(group["rules"])},
        ),
    }


def reference_in(runbook: str) -> str:
    """Return the reference of a runbook, which may be a template already."""
    found = REFERENCE.fullmatch(runbook) or _IN_TEMPLATE.search(runbook)
    assert found, f"not a reference to the manual: {runbook}"
    return f"docs/{found['page']}.md" + (f"#{found['anchor']}" if found["anchor"] else "")


def _runbook(runbook: str) -> str:
    """Return the template of a section's address, in YAML. Many alerts have no `instance`, or one
    that is down, so the template asks Prometheus for an agent that answers."""
    page, _, anchor = reference_in(runbook).removeprefix("docs/").partition(".md")
    anchor = anchor.removeprefix("#")
    served = address(page, anchor, _URL)
    installed = f"{in_file(page, anchor)} in the folder that `pgregent --help` names"
    return f"'{_WITH_AGENT}{served}{{{{ else }}}}{installed}{{{{ end }}}}'"


def _rules(written: Mapping[str, Any]) -> Iterator[str]:
    public = {name: kind for name, kind in KINDS.items() if not kind.private}
    delays = {alert_name(name): kind.minutes for name, kind in public.items()}
    for alert, rule in written.items():
        delay = rule.get("for", "0m")
        delays[alert] = max(delays.get(alert, 0), int(delay[:-1]) * _MINUTES[delay[-1]])
    # Prometheus evaluates the rules in this order, so causes come before their effects.
    for name, kind in sorted(public.items(), key=lambda item: len(item[1].explained_by)):
        alert = alert_name(name)
        step, _, runbook = kind.remedy.rpartition("; see ")
        if kind.details_from:
            step = f"run `pgregent {kind.details_from}` for the details; {step}"
        yield _rule(
            alert,
            _conditions(name, kind, delays, has_namesake=alert in written),
            minutes=delays[alert],
            # A warning that becomes critical keeps its labels, or its alert would begin again.
            labels={
                "severity": _SEVERITY_OF_FINDING if kind.severity == CRITICAL else "warning",
                "kind": name,
            },
            summary=kind.summary,
            remedy=step,
            runbook=written[alert]["annotations"]["runbook"] if alert in written else runbook,
        )
    known = "|".join((*public, PRIVATE))
    yield _rule(
        "PgregentFinding",
        [f'max by (scope, member, kind) (pgregent_finding{{severity!="note",kind!~"{known}"}})'],
        minutes=5,
        labels={"severity": "warning"},
        summary="a newer agent reports {{ $labels.kind }}",
        runbook=_RUNBOOK,
    )
    critical = "|".join(name for name, kind in public.items() if kind.severity == CRITICAL)
    selector = f'pgregent_finding{{severity="critical",kind!~"{critical}"}}'
    yield _rule(
        "PgregentFindingCritical",
        [f"max by (scope, member, kind) ({selector})"],
        minutes=5,
        labels={"severity": "critical"},
        summary="{{ $labels.kind }} has become critical",
        runbook=_RUNBOOK,
    )


def _conditions(
    name: str, kind: Kind, delays: Mapping[str, int], *, has_namesake: bool
) -> list[str]:
    by = "scope, member, severity" if kind.severity == CRITICAL else "scope, member"
    found = [f'max by ({by}) (pgregent_finding{{kind="{name}",severity!="note"}})']
    alert = alert_name(name)
    if has_namesake:
        found.append(f'unless on (scope) ALERTS{{alertname="{alert}",kind="",{_FIRING}}}')
    for other in (f"Pgregent{cause}" for cause in kind.explained_by):
        # An alert that waits longer, such as that of a pause, also grants its effects that time.
        state = "" if delays[other] > delays[alert] else f",{_FIRING}"
        found.append(f'unless on (scope) ALERTS{{alertname="{other}"{state}}}')
    if name == "agent_unreachable":
        # A target that is down has no scope, unless its earlier samples tell.
        down = 'up{job="pgregent"} == 0'
        found.append(
            f"unless on (scope) (last_over_time(pgregent_up[1d]) and on (job, instance) {down})"
        )
    return found


def _rule(
    alert: str,
    conditions: list[str],
    *,
    minutes: int,
    labels: Mapping[str, str],
    summary: str,
    remedy: str = "run `pgregent doctor`",
    runbook: str,
) -> str:
    where = "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}"
    pairs = (
        f"{key}: {json.dumps(value) if '{' in value else value}" for key, value in labels.items()
    )
    lines = [
        f"- alert: {alert}",
        "  expr: >-",
        *(f"    {condition}" for condition in conditions),
        f"  for: {minutes}m",
        f"  labels: {{{', '.join(pairs)}}}",
        "  annotations:",
        f"    summary: {json.dumps(f'{where}: {summary}', ensure_ascii=False)}",
        f"    remedy: {json.dumps(remedy, ensure_ascii=False)}",
        f"    runbook: {_runbook(runbook)}",
    ]
    return "".join(f"      {line}\n" for line in lines)


def _table() -> str:
    rows = ["| subject | kinds (**critical**, warning, *note*) |", "|---|---|"]
    for subject, kinds in BY_SUBJECT.items():
        rows.append(f"| {subject} | {', '.join(_cell(*one) for one in kinds.items())} |")
    return "\n".join(rows)


def _urgent_alerts(rules: list[Any]) -> str:
    rows = ["| critical alert | first step; the link has details |", "|---|---|"]
    for rule in sorted(rules, key=lambda rule: rule["alert"]):
        if rule["labels"]["severity"] == CRITICAL:
            notes = rule["annotations"]
            link = reference_in(notes["runbook"]).removeprefix("docs/").removeprefix(PAGE.name)
            rows.append(f"| [`{rule['alert']}`]({link}) | {notes['remedy']} |")
    return "\n".join(rows)


def _cell(name: str, kind: Kind) -> str:
    marks = {CRITICAL: "**", NOTE: "*"}.get(kind.severity, "")
    return f"{marks}`{name}`{marks}" + (f" ({kind.detail})" if kind.detail else "")


if __name__ == "__main__":
    for path, text in files().items():
        path.write_text(text, encoding="utf-8")
