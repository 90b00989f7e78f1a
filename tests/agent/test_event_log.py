"""The event log tells the operator what a kept directory contains."""

import time
from pathlib import Path

import pytest

from pgregent.agent.event_log import EventLog


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("main.aside-1", "old data directory"),
        ("main.lost-wal-1", "pg_waldump"),
        ("main.before-repair-1", "your own files"),
    ],
)
def test_each_kind_of_kept_directory_is_described(tmp_path: Path, name: str, content: str) -> None:
    EventLog(tmp_path / "events.jsonl", "n1", time.time).set_aside(tmp_path / name, 7)
    [event] = EventLog(tmp_path / "events.jsonl", "n1", time.time).recent()
    assert (event["event"], event.get("path")) == ("set_aside", str(tmp_path / name))
    assert content in event["why"]
