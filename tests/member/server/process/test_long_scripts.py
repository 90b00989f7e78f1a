"""An operator's script is reported while it runs long. These tests need no server."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from pgregent.member.server.process import long_scripts
from pgregent.postgres.programs import tools

HOUR = 3600


def test_only_the_members_own_script_is_reported_from_its_first_hour_until_it_ends(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = 5 * HOUR
    monkeypatch.setattr(long_scripts, "time", SimpleNamespace(monotonic=lambda: now))
    with (
        pytest.raises(OSError),
        long_scripts.idle_limit(tmp_path, "the tape robot", is_script=True),
    ):
        now += HOUR - 1
        assert not long_scripts.problems(tmp_path)
        now += 1
        with long_scripts.idle_limit(tmp_path, "a later script", is_script=True):
            [problem] = long_scripts.problems(tmp_path)
        assert problem.kind == "script_runs_long" and "the tape robot" in problem.text
        assert not long_scripts.problems(tmp_path / "another member")
        raise OSError
    assert not long_scripts.problems(tmp_path)


@pytest.mark.parametrize(("is_script", "limit"), [(True, None), (False, tools.IDLE_TIMEOUT_S)])
def test_a_known_program_is_killed_without_progress_but_a_script_never(
    tmp_path: Path, is_script: bool, limit: float | None
) -> None:
    with long_scripts.idle_limit(tmp_path, "the command", is_script=is_script) as found:
        assert found == limit
