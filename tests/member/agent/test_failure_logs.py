"""Tests that something unreadable is not treated as missing, and that a lasting error is logged
only once."""

import logging
from pathlib import Path
from types import SimpleNamespace

import pytest

from pgregent.common.utilities import state_files
from pgregent.common.utilities.atomic_files import exists, list_dir
from pgregent.core.errors import Refused
from pgregent.entry.watchers.subscriber import UnreachableAgents
from pgregent.member.server.monitor.stopped_server import observe_stopped
from pgregent.member.server.process.guard_client import is_guard_running
from pgregent.postgres.wal.control_file import ControlFile


def test_unreadable_is_not_missing(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / "directory"
    assert not (list_dir(path) or is_guard_running(path) or state_files.load(path, int))
    assert not caplog.records
    path.symlink_to(path)  # Not even root can read it.
    for read in (list_dir, is_guard_running):
        with pytest.raises(Refused):
            read(path)
    with pytest.raises(Refused):
        observe_stopped(SimpleNamespace(data_dir=path), ControlFile())
    with pytest.raises(OSError, match="symbolic links"):
        exists(path)
    for _ in range(2):
        assert state_files.load(path, int) is None
    assert len(caplog.records) == 1


def test_a_watcher_logs_each_reason_once_per_outage(caplog: pytest.LogCaptureFixture) -> None:
    agents = UnreachableAgents()
    with caplog.at_level(logging.WARNING):
        for reason in ("timeout", "no route", "timeout", "no route", "", "timeout"):
            agents.log({"db1": reason} if reason else {})
    assert caplog.messages == ["timeout", "no route", "timeout"]
