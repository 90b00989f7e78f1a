"""Tests that a real child process of `up` inherits no settings from the environment."""

import json
import sys
from pathlib import Path

import pytest

from pgregent.common.ports.time_limits import FACTOR_VARIABLE
from pgregent.setup.up.event_log import Event
from pgregent.setup.up.supervise import ProcessSpec, Supervised

SETTINGS = ("PATRONI_NAME", "PATRONI_POSTGRESQL_LISTEN", "PGREGENT_SCOPE", "PGREGENT_CONFIG_FILE")
PRINT_ENVIRONMENT = "import json, os, sys; json.dump(dict(os.environ), sys.stdout); sys.exit(2)"


async def test_settings_in_the_environment_are_not_inherited(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise all agents would have the same name and listen on the same port."""
    for name in SETTINGS:
        monkeypatch.setenv(name, "meant for one")
    monkeypatch.setenv("LANG_OF_THE_USER", "kept")
    monkeypatch.setenv(FACTOR_VARIABLE, "3")
    log = tmp_path / "log"
    argv = (sys.executable, "-c", PRINT_ENVIRONMENT)
    events: list[Event] = []
    process = Supervised(
        spec=ProcessSpec(name="agent n1", argv=argv, log=log, lock=tmp_path / "lock"),
        emit=events.append,
    )
    await process.run()
    inherited = json.loads(log.read_text())
    assert inherited["LANG_OF_THE_USER"] == "kept"
    assert inherited[FACTOR_VARIABLE] == "3"
    assert "PATH" in inherited
    assert not inherited.keys() & set(SETTINGS)
