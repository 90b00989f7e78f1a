"""`pgregent restore` points out a shared archive before the operator confirms."""

import pytest

from pgregent.cli.restore_report import print_plan
from pgregent.common.client.statuses import Statuses
from pgregent.operations.backups.restore.messages import (
    RestorePlan,
)
from pgregent.operations.backups.restore.request import RestoreRequest
from tests.rigs.api.statuses import status_with


@pytest.mark.parametrize(
    ("system_id", "timeline", "remedies"),
    [("1", 3, []), ("2", 3, ["--original-is-gone"]), ("1", 20, ["--timeline 3"])],
)
def test_a_shared_archive_is_pointed_out(
    system_id: str, timeline: int, remedies: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    plan = RestorePlan(request=RestoreRequest(), source="", system_id=system_id, timeline=timeline)
    statuses = Statuses({"n1": status_with(register={"system_id": "1", "term": 3, "seq": 1})})
    print_plan("n1", RestoreRequest(), plan, statuses)
    shown = capsys.readouterr().out
    assert [text for text in ("--original-is-gone", "--timeline 3") if text in shown] == remedies
