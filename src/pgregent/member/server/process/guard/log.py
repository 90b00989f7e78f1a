"""The guard's log, which is kept in memory while a server runs."""

import contextlib
import json
import os
import time

from .protocol import VERSION

_FILE_MAX_BYTES = 5_000_000
"""The size above which guard.log is emptied. Each start adds to it, and may fail for months."""
_KEPT_LINES = 100
"""How many of the newest lines are kept until they can be written."""


class Log:
    """Collects JSON lines for the standard error stream, which the agent has made guard.log."""

    def __init__(self) -> None:
        self.lines: list[str] = []

    def add(self, event: str, **fields: object) -> None:
        """Keep a line for the next `flush`."""
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        line = {"version": VERSION, "time": now, "event": event, **fields}
        self.lines.append(json.dumps(line))
        del self.lines[:-_KEPT_LINES]

    def flush(self) -> None:
        """Write the kept lines. Call this only while no server runs, because a write to a frozen
        disk does not return."""
        if not self.lines:
            return
        text = "\n".join(self.lines) + "\n"
        self.lines = []
        with contextlib.suppress(OSError):  # A full disk costs the log, and nothing else.
            if os.fstat(2).st_size > _FILE_MAX_BYTES:
                os.ftruncate(2, 0)
            os.write(2, text.encode())
