"""Tests the copy of an agent's log, and how much of each log a report takes."""

import json
import logging
import os
import stat
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.member.agent import log_copy
from pgregent.member.agent.log import configure_log, copying_log
from pgregent.member.config.masking import KnownSecrets
from pgregent.member.config.sections.log import Log
from pgregent.operations.report import logs
from tests.rigs.waiting import until

log = logging.getLogger("pgregent")
NONE = KnownSecrets(())


@pytest.fixture(autouse=True)
def as_before() -> Iterator[None]:
    root = logging.getLogger()
    handlers, level = list(root.handlers), root.level
    yield
    configure_log(Log())
    root.handlers[:], root.level = handlers, level


def read(state_dir: Path, since: float = 0, limit: int = 10**6) -> tuple[list[str], list[str]]:
    entries, missing = logs.read_log(replace(logs.AGENT_LOG, limit=limit), state_dir, since, NONE)
    return [entry.text for entry in entries], missing


def write(copy: log_copy.LogCopy, *numbers: object) -> None:
    for number in numbers:
        record = logging.makeLogRecord({"msg": str(number), "levelname": "INFO"})
        record.created = number if isinstance(number, int) else 1
        copy.handle(record)


def test_the_copy_has_the_run_that_crashed_whatever_the_logs_format(tmp_path: Path) -> None:
    section = {"dir": str(tmp_path), "type": "json", "format": ["levelname"], "level": "debug"}
    with pytest.raises(KeyError), copying_log(tmp_path):
        configure_log(Log.model_validate(section))
        log.debug("too detailed")
        log.warning("two\n%s", "lines")
        raise KeyError("the bug")
    log.warning("between the runs")
    with pytest.raises(Refused), copying_log(tmp_path):
        raise Refused("cannot start")
    (start, lines, crash, _, refusal), missing = read(tmp_path)
    assert str(os.getpid()) in start and lines == "two\nlines" and not missing
    assert "Traceback" in crash and "the bug" in crash
    assert "Traceback" not in refusal and "cannot start" in refusal
    assert stat.S_IMODE((tmp_path / log_copy.FILE).stat().st_mode) == 0o600


def test_a_closed_copy_does_not_delay_the_agents_exit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with copying_log(tmp_path):
        handler = logging.getLogger().handlers[-1]
    with monkeypatch.context() as patched:
        patched.setattr("time.sleep", lambda _: pytest.fail("it waits"))
        handler.flush()


def test_a_hung_copy_does_not_hold_up_the_log(tmp_path: Path) -> None:
    """A pipe that nobody has opened stands in for the disk."""
    os.mkfifo(tmp_path / log_copy.FILE)
    with copying_log(tmp_path):
        configure_log(Log.model_validate({"dir": str(tmp_path)}))
        log.info("still logging")
        until("it is logged", lambda: "still logging" in (tmp_path / "pgregent.log").read_text())
        reader = os.open(tmp_path / log_copy.FILE, os.O_RDWR)
    os.close(reader)


def test_entries_wait_while_the_copy_cannot_be_written(tmp_path: Path) -> None:
    copy = log_copy.LogCopy(state_dir := tmp_path / "absent")
    write(copy, *range(log_copy.UNWRITTEN_MAX + 5))
    assert not state_dir.exists()
    state_dir.mkdir()
    write(copy, 1000, 1001)
    *kept, last, dropped, following = read(state_dir)[0]
    assert kept == [str(number) for number in range(6, log_copy.UNWRITTEN_MAX + 5)]
    assert (last, following) == ("1000", "1001") and "dropped 6 " in dropped


def test_a_torn_line_costs_no_other(tmp_path: Path) -> None:
    (tmp_path / log_copy.FILE).write_text('{"ts": 1e99, "level": "", "text": ""}\n[]\n{"ts": 1')
    write(log_copy.LogCopy(tmp_path), 2)
    texts, (missing,) = read(tmp_path)
    assert texts == ["2"] and ": 3 of" in missing


def test_a_long_entry_is_cut_between_words(tmp_path: Path) -> None:
    write(log_copy.LogCopy(tmp_path), "password " * 10_000)
    ((text,), _) = read(tmp_path)
    assert len(text) < log_copy.TEXT_MAX + 20 and set(text.split()[:-1]) == {"password"}


def test_the_copy_is_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_copy, "ROTATE_BYTES", 1000)
    write(log_copy.LogCopy(tmp_path), *range(100))
    assert sum(file.stat().st_size for file in tmp_path.iterdir()) <= 2002
    texts, (cut,) = read(tmp_path)
    assert len(texts) > 24 and texts == [str(n) for n in range(100 - len(texts), 100)]
    assert logs.format_time(int(texts[0])) in cut
    assert read(tmp_path, since=98) == (["98", "99"], [])


@pytest.mark.parametrize("limit", [300, 1000])
def test_the_limit_keeps_the_newest_entries_without_a_gap(tmp_path: Path, limit: int) -> None:
    """With the larger limit, the files are read whole."""
    (tmp_path / log_copy.ROTATED_FILE).write_text('{"ts": 1, "level": "", "text": "old"}\n')
    write(log_copy.LogCopy(tmp_path), *range(10, 30))
    texts, (cut,) = read(tmp_path, since=2, limit=limit)
    assert 2 < len(texts) < 20 and texts == [str(n) for n in range(30 - len(texts), 30)]
    assert logs.format_time(int(texts[0])) in cut


def test_a_missing_copy_is_named_but_missing_events_are_normal(tmp_path: Path) -> None:
    assert len(read(tmp_path)[1]) == 1
    assert logs.read_log(logs.EVENT_LOG, tmp_path, 0, NONE) == ([], [])


def test_links_and_pipes_are_not_read(tmp_path: Path) -> None:
    (tmp_path / "other").write_text('{"ts": 1, "level": "", "text": "private"}\n')
    (tmp_path / log_copy.FILE).symlink_to(tmp_path / "other")
    os.mkfifo(tmp_path / log_copy.ROTATED_FILE)
    texts, missing = read(tmp_path)
    assert not texts and len(missing) == 2
    with pytest.raises(OSError, match="regular file"):
        logs.read_end(tmp_path / "other", 100, owner=os.getuid() + 1)


def server_logs(place: Path, since: float = 0) -> tuple[dict[str, str], list[str]]:
    return logs.read_server_logs(
        data_dir=place, log_file=place / "postgresql.log", since=since, known=NONE
    )


def collect_logs(place: Path, texts: dict[str, str]) -> None:
    """Write a logging collector's files, with the current one last, at the times 1, 2 and so on."""
    (place / "log").mkdir()
    for number, (name, text) in enumerate(texts.items(), 1):
        (place / "log" / name).write_text(text)
        os.utime(place / "log" / name, (number, number))
        (place / "current_logfiles").write_text(f"stderr log/{name}\n")


def test_only_this_servers_files_are_taken_from_the_collectors_directory(tmp_path: Path) -> None:
    names = ("pg-Mon.log", "pg-Tue.log", "other-Tue.log", "pg-Wed.log", "pg-Thu.log")
    collect_logs(tmp_path, {name: name for name in names})
    texts, (missing,) = server_logs(tmp_path, since=2)
    assert list(texts.values()) == ["pg-Thu.log", "pg-Wed.log", "pg-Tue.log"]
    assert str(tmp_path / "postgresql.log") in missing


def test_the_servers_logs_share_one_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logs, "SERVER_LOG_BYTES", 1000)
    lines = "".join(f"the line {number:010}\n" for number in range(100))
    (tmp_path / "postgresql.log").write_text(lines)
    collect_logs(tmp_path, {"2001.log": "a\n", "2002.log": lines, "2003.log": lines[:400]})
    texts, missing = server_logs(tmp_path)
    first, current, earlier = texts.values()
    assert current == lines[:400] and len(missing) == 2
    for cut in (first, earlier):
        assert cut.startswith("the line") and lines.endswith(cut)
    assert 800 < len(first + current + earlier) <= 1000


def test_the_collector_cannot_name_another_users_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Root must not read for PostgreSQL's user what that user cannot."""
    for name in ("postgresql.log", "shadow"):
        (tmp_path / name).write_text(name)
    listed = [tmp_path / "shadow"], os.getuid() + 1
    monkeypatch.setattr(logs, "_collectors_files", lambda *_: listed)
    texts, (missing,) = server_logs(tmp_path)
    assert list(texts.values()) == ["postgresql.log"] and "shadow" in missing


def test_escapes_do_not_exceed_the_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logs, "SERVER_LOG_BYTES", 1000)
    (tmp_path / "postgresql.log").write_text("\1\1\1\1\1\1\1\1\n" * 100 + "last\n")
    texts, (_,) = server_logs(tmp_path)
    assert 500 < len(json.dumps(text := texts["postgresql.log"])) < 1300 and text.endswith("last\n")
    (tmp_path / "postgresql.log").write_text("a line\n" * 100)
    assert server_logs(tmp_path) == ({"postgresql.log": "a line\n" * 100}, [])
