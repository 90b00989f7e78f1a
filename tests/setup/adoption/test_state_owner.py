"""The state directory that `adopt` and `release` create."""

from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.setup.adoption.state_owner import make_state_dir


def test_no_state_directory_is_made_while_the_owner_of_the_data_is_unknown(tmp_path: Path) -> None:
    """A later attempt would take the directory for one that the operator has prepared."""
    data_dir = tmp_path / "data"
    data_dir.symlink_to(data_dir)
    with pytest.raises(Refused):
        make_state_dir(tmp_path / "state", data_dir)
    assert not (tmp_path / "state").exists()
