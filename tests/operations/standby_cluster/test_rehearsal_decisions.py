"""Tests for how long a member stays isolated, and what happens to its ALTER SYSTEM settings."""

from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.types.register import REHEARSAL, REPLACEMENT, Promotion
from pgregent.operations.standby_cluster.decisions.rehearsal import (
    Participation,
    is_over,
    participation_in,
)
from pgregent.postgres.conf.auto_conf import keep_aside
from pgregent.postgres.conf.setting_lines import parse_settings
from tests.entry.gate.sites import promoted, standby

STANDBY = standby("b1").register
ANNOUNCED = replace(STANDBY, promotion=Promotion(kind=REHEARSAL, is_confirmed=True))
REHEARSING = promoted("b1", REHEARSAL, confirmed=True).register
DEMOTED = replace(STANDBY, last_term=27)
KNOWN = Participation(first_timeline=26, is_disposable=True)


def test_a_member_that_misses_the_promotion_still_knows_its_timelines() -> None:
    assert participation_in(ANNOUNCED, None, 1, 0.0) == KNOWN
    again = participation_in(replace(ANNOUNCED, last_term=27), None, 1, 0.0)
    assert again == replace(KNOWN, first_timeline=28)


def test_commits_from_before_a_late_rehearsal_are_not_disposable() -> None:
    assert participation_in(REHEARSING, None, 26, 0.0) == replace(KNOWN, is_disposable=False)
    assert participation_in(REHEARSING, KNOWN, 26, 0.0) == KNOWN


def test_a_rehearsal_of_release_6_is_left_alone() -> None:
    assert participation_in(promoted("b1", REHEARSAL).register, None, 26, 0.0) is None


@pytest.mark.parametrize(
    ("own", "of_leader", "expected"),
    [(1, 1, True), (2, 2, True), (27, 1, False), (1, 26, False), (0, 1, False), (1, 0, False)],
)
def test_the_member_and_its_leader_must_be_rewound(
    own: int, of_leader: int, expected: bool
) -> None:
    assert is_over(DEMOTED, KNOWN, own, of_leader) is expected


def test_a_replacement_or_a_withdrawal_ends_the_isolation_at_once() -> None:
    assert is_over(promoted("b1", REPLACEMENT).register, KNOWN, 26, 0)
    assert is_over(STANDBY, KNOWN, 1, 0)
    assert not is_over(ANNOUNCED, KNOWN, 1, 1) and not is_over(REHEARSING, KNOWN, 26, 26)


def test_a_member_that_returns_after_a_later_promotion_must_be_rewound_first() -> None:
    later = promoted("b1", REPLACEMENT, term=28).register
    assert not is_over(later, KNOWN, 26, 28) and is_over(later, KNOWN, 28, 28)


def test_altered_settings_return_unless_they_were_set_again(tmp_path: Path) -> None:
    file, aside = tmp_path / "postgresql.auto.conf", tmp_path / "aside"
    file.write_text("a = 'it''s'\nb = '1'\nc = '1'")
    for _ in range(2):
        keep_aside(tmp_path, None, aside, {"a", "b"})
        assert parse_settings(file.read_text()) == {"c": "1"}
    file.write_text("b = '2'\nc = '1'\n")
    keep_aside(tmp_path, None, aside, ())
    assert parse_settings(file.read_text()) == {"a": "it's", "b": "2", "c": "1"}
    assert not aside.exists()
