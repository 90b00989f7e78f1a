"""Tests that docs/monitoring.md lists the metrics and events that pgregent has."""

import ast
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from pgregent.core.types.backup_status import BackupStatus
from pgregent.core.types.check_results import CheckResults, FindingLabels
from pgregent.member.agent.earlier_writes import AGENT_STOPPED
from pgregent.member.api import metrics
from pgregent.member.history.decisions.entries import CHANGES, DOWNTIME, Length
from pgregent.member.stalls.decisions.record import Day, StallRecord
from pgregent.member.stalls.recorder import StallRecorder
from tests.rigs.api.members import PRIMARY, STANDBY, node, primary, standby

ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "docs" / "monitoring.md").read_text()
METRIC = re.compile(r"\b(?:patroni|pgregent)_[a-z_]+\b")
ANNOUNCING = {"announce", "Announce", "_append", "own_event", "_event", "_connection_event"}
NAMED_BY_CONSTANTS = {DOWNTIME, AGENT_STOPPED, *CHANGES}


def served() -> set[str]:
    """The metrics of a primary and of a standby of which everything is known."""
    leader, follower = primary(), standby()
    leader.postgres = replace(PRIMARY, started_at=1.0)
    follower.postgres = replace(STANDBY, replayed_at=1.0)
    members = [node(state, server_version=lambda: 150004) for state in (leader, follower)]
    members[0].certificate_expiry = {"restapi.certfile": 1.0}
    members[0].backups = BackupStatus(
        at=1.0,
        uses_pgbackrest=True,
        last_backup=1.0,
        error="",
        last_archived=1.0,
        last_test=1.0,
        last_successful_test=1.0,
    )
    watched = StallRecord(days=(Day(at=1.0, watched={"n1": 1.0}),))
    members[0].stalls = StallRecorder(leader, Path(), watched, epoch=lambda: 2.0)
    members[0].history.last_downtime = 1.0, Length(min_ms=1, max_ms=2)
    members[0].history.last_change_at = 1.0
    members[0].ignored_kinds = ("paused",)
    found = FindingLabels(kind="no_backup", severity="warning", member="")
    members[0].checks = CheckResults(findings=(found,))
    texts = "".join(metrics.render(member) for member in members)
    return {line.split("{")[0] for line in texts.splitlines() if not line.startswith("#")}


def test_the_page_has_the_metrics_that_agents_serve() -> None:
    assert set(METRIC.findall(PAGE)) == served()


def test_each_metric_is_in_a_table() -> None:
    rows = PAGE.partition("## Metrics")[2].splitlines()
    listed = {name for row in rows if row.startswith("|") for name in METRIC.findall(row)}
    assert listed == served()


def announced() -> Iterator[str]:
    """The names of all events in the source."""
    for file in (ROOT / "src").rglob("*.py"):
        for call in ast.walk(ast.parse(file.read_text())):
            match call:
                case ast.Call(ast.Name(id=name) | ast.Attribute(attr=name)) if name in ANNOUNCING:
                    first, *_ = (*call.args, *call.keywords)
                    found = (part for part in ast.walk(first) if isinstance(part, ast.Constant))
                    yield from (str(constant.value) for constant in found)


def test_the_page_has_the_events_that_are_announced() -> None:
    table = PAGE.partition("| event | when |")[2].partition("\n\n")[0]
    first_cells = " ".join(line.split("|")[1] for line in table.splitlines()[2:])
    assert set(re.findall("`([a-z_]+)`", first_cells)) == {*announced(), *NAMED_BY_CONSTANTS}
