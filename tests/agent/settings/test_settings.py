"""Tests that a starting agent creates no files where a configured disk is not mounted."""

from pathlib import Path

import pytest

from pgregent.agent.settings import make_dir
from pgregent.core.errors import Refused


def test_nothing_is_made_where_the_disk_is_not_mounted(tmp_path: Path) -> None:
    """The member would start as a new one, and its state on the disk would be hidden or
    outdated."""
    around = tmp_path / "15"
    with pytest.raises(Refused, match=f"^postgresql.data_dir: {around} ") as refused:
        make_dir(around / "main.pgregent")
    assert refused.value.code == "missing_directory"
    assert not around.exists()
    around.mkdir()
    for _ in range(2):
        make_dir(around / "main.pgregent")
    assert (around / "main.pgregent").stat().st_mode & 0o777 == 0o711
