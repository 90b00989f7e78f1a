"""Tests which directories of the old version the scenario accepts after `upgrade --finish`."""

from pathlib import Path

import pytest

from tests.scenario.upgrades import may_stay


@pytest.mark.parametrize(
    ("current", "aside", "left", "is_accepted"),
    [
        ("space", None, "PG_18_1", False),
        (None, None, "PG_18_1", False),
        (None, "space", "PG_18_1", True),
        ("pgregent-copy-1", "space", "PG_18_1", True),
        ("pgregent-copy-2", "pgregent-copy-1", "PG_18_1", True),
        ("pgregent-copy-2", "pgregent-copy-1", "pgregent-copy-1/PG_18_1", True),
        ("pgregent-copy-2", "pgregent-copy-1", "pgregent-copy-2/PG_18_1", False),
        ("pgregent-copy-1", "space", "pgsql_tmp.upgrade-old.PG_18_1", False),
    ],
)
def test_only_the_data_from_before_a_clone_may_stay(
    current: str | None, aside: str | None, left: str, is_accepted: bool, tmp_path: Path
) -> None:
    for data, target in (("data", current), ("data.aside-1", aside)):
        if target:
            (tmp_path / data / "pg_tblspc").mkdir(parents=True)
            (tmp_path / data / "pg_tblspc/16384").symlink_to(target)
    assert may_stay(tmp_path, tmp_path / "tablespace" / left) == is_accepted
