"""Tests what the event log tells the operator, and its next agent."""

import os
import time
from pathlib import Path

import pytest

from pgregent.core.effects import Announce
from pgregent.core.events import Tick
from pgregent.member.agent import event_log
from pgregent.member.agent.earlier_writes import earlier_stop
from pgregent.member.agent.event_log import MAX_RECENT, EventLog
from pgregent.member.history import event_files
from pgregent.member.history.decisions.changes import changes
from pgregent.member.history.decisions.stop import Cause
from tests.rigs.api.members import EPOCH, NOW, primary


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


def test_an_earlier_kill_is_recorded_by_one_agent_only(tmp_path: Path) -> None:
    path, state = tmp_path / "events.jsonl", primary()
    for now, killed_at in ((110.0, 100.0), (120.0, 100.0), (130.0, 125.0)):
        EventLog(path, "n1", lambda now=now: now).note_kill(state, "why", killed_at)
    events = EventLog(path, "n1", time.time).recent()
    assert [(event["event"], event["ts"]) for event in events] == [("killed", 110), ("killed", 130)]


def test_a_restarted_agent_knows_the_last_events_despite_damaged_lines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(event_files, "_BLOCK_BYTES", 1000)
    path = tmp_path / "events.jsonl"
    log = EventLog(path, "n1", lambda: 5.0)
    log.announce(Announce(event="standby", why="x" * 2000))
    path.write_text(f'{path.read_text()}7\n{{"torn\n')
    log.announce(Announce(event="standby", why="it follows", term=3))
    log.announce(Announce(event="primary", why="it won", term=4, how="failover"))
    common = {"v": 1, "ts": 5.0, "member": "n1"}
    won = {**common, "event": "primary", "why": "it won", "term": 4, "how": "failover"}
    last = ({**common, "event": "standby", "why": "it follows", "term": 3}, {**won, "outage_ms": 0})
    assert log.recent() == EventLog(path, "n1", time.time).recent()
    assert log.recent()[1:] == last


def test_a_large_file_is_rotated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(event_log, "ROTATE_BYTES", 1000)
    log = EventLog(tmp_path / "events.jsonl", "n1", time.time)
    for why in ("short", "x" * 1000, "short"):
        log.announce(Announce(event="standby", why=why))
    lines = {path.name: len(path.read_text().splitlines()) for path in tmp_path.iterdir()}
    assert lines == {"events.old.jsonl": 2, "events.jsonl": 1}


def test_the_history_outlasts_other_events_and_a_rotation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(event_log, "ROTATE_BYTES", 12_000)
    log = EventLog(tmp_path / "events.jsonl", "n1", time.time)
    log.note_changes(primary(), changes({}, {"pause": True}), 7)
    for _ in range(2 * MAX_RECENT):
        log.announce(Announce(event="follow", why="it follows"))
    again = EventLog(tmp_path / "events.jsonl", "n1", time.time)
    assert [event["event"] for event in again.history()] == ["paused"]
    assert len(again.recent()) == MAX_RECENT
    assert len(again.read(1000)) == 2 * MAX_RECENT + 1


def test_the_next_agent_learns_when_writes_last_worked(tmp_path: Path) -> None:
    state = primary()
    log = EventLog(tmp_path / "events.jsonl", "n1", time.time)
    log.observe(state, Tick())
    log.note_exit(state)
    assert earlier_stop(log.recent(), tmp_path, EPOCH - NOW).earliest == pytest.approx(NOW)


def test_after_a_crash_the_last_write_to_the_wal_is_the_bound(tmp_path: Path) -> None:
    (tmp_path / "pg_wal").mkdir()
    for name, at in (("old", 500), ("new", 900)):
        (tmp_path / "pg_wal" / name).touch()
        os.utime(tmp_path / "pg_wal" / name, (at, at))
    stop = earlier_stop([], tmp_path, 1000.0)
    assert (stop.earliest, stop.latest, stop.cause) == (-100, float("inf"), Cause.DOWN)
