"""The copy of the agent's log in the state directory, from which `pgregent report` reads.

The log itself may go to a journal, a container's output or a file, in any format. The copy has the
same place and format everywhere: one JSON object per line, with `ts`, `level` and `text`. An
error also has its agent's `pid`.
"""

import json
import logging
import os
from collections import deque
from contextlib import suppress
from pathlib import Path

FILE = "log.jsonl"
ROTATED_FILE = "log.old.jsonl"
ROTATE_BYTES = 1_000_000
TEXT_MAX = 16_000
"""The number of characters that are kept of one entry."""
UNWRITTEN_MAX = 200
_FLAGS = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC


class LogCopy(logging.Handler):
    """Appends to the copy, and never raises an error. While the disk is full or the directory is
    missing, the newest entries wait in memory for the next one. The file is open only for a moment,
    so it keeps no disk from being unmounted. Only one thread may use this handler."""

    def __init__(self, state_dir: Path) -> None:
        super().__init__()
        self._state_dir = state_dir
        self._unwritten = deque[bytes]()
        self._dropped = 0
        self._may_be_torn = True
        """Whether the file may end within a line, after a crash or on a full disk."""

    def handle(self, record: logging.LogRecord) -> bool:
        """Write without the handler's lock, for which Python would wait at its exit."""
        if len(self._unwritten) == UNWRITTEN_MAX:
            self._unwritten.popleft()
            self._dropped += 1
        self._unwritten.append(_line(record.created, record.levelname, self.format(record)))
        with suppress(OSError):
            while self._unwritten:
                self._write_line(self._unwritten[0])
                self._unwritten.popleft()
            if self._dropped:
                text = f"dropped {self._dropped} log lines: could not write {FILE}"
                self._write_line(_line(record.created, "WARNING", text))
                self._dropped = 0
        return True

    def _write_line(self, line: bytes) -> None:
        path = self._state_dir / FILE
        with suppress(FileNotFoundError):
            if path.lstat().st_size + len(line) > ROTATE_BYTES:
                path.replace(self._state_dir / ROTATED_FILE)
        with open(os.open(path, _FLAGS, 0o600), "ab") as file:
            separator = b"\n" if self._may_be_torn else b""
            self._may_be_torn = True
            file.write(separator + line)
        self._may_be_torn = False


def _line(at: float, level: str, text: str) -> bytes:
    if len(text) > TEXT_MAX:
        # A part of a password would not be recognized and removed, so no word is cut.
        text = f"{text[:TEXT_MAX].rpartition(' ')[0]} (truncated)"
    entry: dict[str, object] = {"ts": round(at, 3), "level": level, "text": text}
    if level == "ERROR":
        entry["pid"] = os.getpid()
    return json.dumps(entry).encode() + b"\n"
