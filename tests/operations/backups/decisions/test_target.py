"""PostgreSQL gets the recovery target that the operator has given."""

from datetime import datetime

import pytest

from pgregent.operations.backups.decisions.target import (
    EndOfArchive,
    LsnTarget,
    RecoveryTarget,
    RestorePoint,
    TimeTarget,
    time_of,
)

TIME = datetime.fromisoformat("2026-12-18 17:52:00.25+01:00")
INCLUSIVE = "recovery_target_inclusive"


@pytest.mark.parametrize(
    ("target", "parameters"),
    [
        (EndOfArchive(), {}),
        (
            TimeTarget(TIME),
            {"recovery_target_time": "2026-12-18 16:52:00.250000+00", INCLUSIVE: "on"},
        ),
        (LsnTarget(0x1_0000_0A28), {"recovery_target_lsn": "1/A28", INCLUSIVE: "off"}),
        (LsnTarget(0xA28, inclusive=True), {"recovery_target_lsn": "0/A28", INCLUSIVE: "on"}),
        (RestorePoint("before release"), {"recovery_target_name": "before release"}),
    ],
)
def test_a_target_becomes_postgresqls_parameters(
    target: RecoveryTarget, parameters: dict[str, str]
) -> None:
    assert target.parameters() == parameters


def test_only_a_time_selects_backups_and_timelines_by_their_times() -> None:
    targets = (TimeTarget(TIME), EndOfArchive(), LsnTarget(1), RestorePoint("a"))
    assert [time_of(target) for target in targets] == [TIME, None, None, None]
