"""Tests that a member's problems appear in the status, the metrics, the web page and the output of
commands."""

from dataclasses import replace

import pytest

from pgregent.cli import list as list_command
from pgregent.cli import why
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.status import ProblemStatus, ProcessIds
from pgregent.core.state import State
from pgregent.core.state.peer import Peer
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import ARCHIVE_GAP, SLOT_MISSING
from pgregent.member.api import metrics
from pgregent.member.api.status import status
from pgregent.operations.web_page.view import view
from tests.cli.list_helpers import TARGET
from tests.rigs.api.members import N2, N3, NOW, PRIMARY, STANDBY, node, primary, record

GAP, MISSING = (
    Problem(kind=ARCHIVE_GAP, text="a gap"),
    Problem(kind=SLOT_MISSING, text="no copy of cdc"),
)


def with_problems() -> State:
    """The primary has a problem; so have n2 and the silent n3."""
    state = primary()
    state.postgres = replace(PRIMARY, problems=(GAP,))
    for member, heard_at in ((N2, NOW), (N3, NOW - 60)):
        reported = record(member, STANDBY, problems=(MISSING,))
        state.peers[member.name] = Peer(record=reported, heard_at=heard_at)
    return state


def test_status_and_page_show_the_problems_of_responding_members() -> None:
    members = status(node(with_problems()), ProcessIds).members
    assert members[0].problems == [ProblemStatus(kind="archive_gap", text="a gap")]
    shown = view(node(with_problems()), [], {})["members"]
    assert [member["problems"] for member in shown] == [["a gap"], ["no copy of cdc"], []]


def test_gauges_are_always_there_and_count_only_the_members_own() -> None:
    text = metrics.render(node(with_problems()))
    for kind in metrics.PROBLEMS:
        assert f'pgregent_{kind}{{scope="demo",name="n1"}} {int(kind == ARCHIVE_GAP)}\n' in text


def test_list_and_why_show_them(capsys: pytest.CaptureFixture[str]) -> None:
    statuses = Statuses({"n1": status(node(with_problems()), ProcessIds)})
    list_command._print(TARGET, statuses, "pretty", False)
    for lines in (capsys.readouterr().out.splitlines(), why.explanation_lines(statuses)):
        assert {"critical: n1: a gap", "warning: n2: no copy of cdc"} <= set(lines)
    assert why._summary(statuses)["members"]["n2"]["problems"][0]["kind"] == "slot_missing"
