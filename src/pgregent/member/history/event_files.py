"""Reads an agent's event log: one JSON object per line, in a file and its rotated predecessor."""

import os
from collections.abc import Iterator, Sequence
from itertools import islice
from pathlib import Path
from typing import cast

from pgregent.common.messages.events import LoggedEvent
from pgregent.common.utilities.json_objects import parse_object

ROTATED_SUFFIX = ".old.jsonl"
_BLOCK_BYTES = 1 << 16


def newest_events(path: Path, limit: int, kinds: Sequence[str] = ()) -> list[LoggedEvent]:
    """Return the last `limit` events, oldest first; if `kinds` are given, only those. Blocks."""
    marks = [f'"event": "{kind}"'.encode() for kind in kinds]
    files = (path, path.with_suffix(ROTATED_SUFFIX))
    lines = (line for file in files for line in _lines_backwards(file))
    wanted = (line for line in lines if not marks or any(mark in line for mark in marks))
    # A power cut may have truncated a line.
    events = (event for line in wanted if (event := parse_object(line)) is not None)
    return cast(list[LoggedEvent], list(islice(events, limit))[::-1])


def _lines_backwards(path: Path) -> Iterator[bytes]:
    try:
        with path.open("rb") as file:
            end = file.seek(0, os.SEEK_END)
            first = b""
            while end > 0:
                start = file.seek(max(0, end - _BLOCK_BYTES))
                first, *lines = (file.read(end - start) + first).split(b"\n")
                yield from reversed(lines)
                end = start
            yield first
    except OSError:
        return
