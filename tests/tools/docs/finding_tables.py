"""Generates the manual's tables of findings and alerts, and the alerts' addresses of the manual:
`python -m tests.tools.docs.finding_tables`.

A rule in alerts.yml gives its `runbook` as 'docs/PAGE.md#ANCHOR', which this turns into a template.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from pgregent.common.manual.references import REFERENCE, address, in_file
from pgregent.member.health.finding_kinds import BY_SUBJECT, CRITICAL, NOTE, Kind
from tests.tools.docs.config_tables import fill_page

ROOT = Path(__file__).parents[3]
ALERTS = ROOT / "deploy/monitoring/alerts.yml"
PAGE = ROOT / "docs/monitoring.md"
_WITH_AGENT = (
    '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope '
    "| query }}"
)
_URL = "{{ (first .).Labels.url }}"
_IN_TEMPLATE = re.compile(re.escape(_URL) + r"/(?P<page>[a-z-]+)(?:#(?P<anchor>[\w-]+))?")


def files() -> Mapping[Path, str]:
    """Return what each of the two files should contain."""
    alerts = REFERENCE.sub(_template, ALERTS.read_text(encoding="utf-8"))
    (group,) = yaml.safe_load(alerts)["groups"]
    tables = {"kinds": _table(), "alerts": _named_alerts(group["rules"])}
    return {ALERTS: alerts, PAGE: fill_page(PAGE.read_text(encoding="utf-8"), tables)}


def reference_in(runbook: str) -> str:
    """Return the reference to the manual from which a runbook's template was made."""
    found = _IN_TEMPLATE.search(runbook)
    assert found, f"not a reference to the manual: {runbook}"
    return f"docs/{found['page']}.md" + (f"#{found['anchor']}" if found["anchor"] else "")


def _template(reference: re.Match[str]) -> str:
    """Return the template of a section's address. Many alerts have no `instance`, or one that is
    down, so the template asks Prometheus for an agent that answers."""
    page, anchor = reference["page"], reference["anchor"]
    served = address(page, anchor, _URL)
    installed = f"{in_file(page, anchor)} in the folder that `pgregent --help` names"
    return f"{_WITH_AGENT}{served}{{{{ else }}}}{installed}{{{{ end }}}}"


def _table() -> str:
    rows = ["| subject | kinds (**critical**, warning, *note*) |", "|---|---|"]
    for subject, kinds in BY_SUBJECT.items():
        rows.append(f"| {subject} | {', '.join(_cell(*one) for one in kinds.items())} |")
    return "\n".join(rows)


def _named_alerts(rules: list[Any]) -> str:
    """Return the table of the alerts that have a severity and a remedy of their own."""
    rows = ["| alert | severity | first step; the link has details |", "|---|---|---|"]
    for rule in rules:
        if severity := rule.get("labels", {}).get("severity"):
            notes = rule["annotations"]
            link = reference_in(notes["runbook"]).removeprefix("docs/").removeprefix(PAGE.name)
            rows.append(f"| [`{rule['alert']}`]({link}) | {severity} | {notes['remedy']} |")
    return "\n".join(rows)


def _cell(name: str, kind: Kind) -> str:
    marks = {CRITICAL: "**", NOTE: "*"}.get(kind.severity, "")
    return f"{marks}`{name}`{marks}" + (f" ({kind.detail})" if kind.detail else "")


if __name__ == "__main__":
    for path, text in files().items():
        path.write_text(text, encoding="utf-8")
