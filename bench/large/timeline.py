"""Merges the members' logs into a timeline of one round, which shows where its time went."""

import re
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

_STAMPED = re.compile(r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d[.,]\d{3})(?: [A-Z]+(?= \[))? (.*)")
"""A line of an agent or of PostgreSQL. Both have the local time."""


@contextmanager
def recorded(logs: Iterable[Path], file: Path) -> Generator[None]:
    """Write what the `logs` gain during the block to `file`, with the seconds since its start."""
    sizes = {log: log.stat().st_size for log in logs if log.is_file()}
    began = datetime.now()
    try:
        yield
    finally:
        lines = sorted(
            (line for log, size in sizes.items() for line in _lines_after(log, size)),
            key=lambda line: line[0],
        )
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("".join(f"{(at - began).total_seconds():7.3f} {t}\n" for at, t in lines))


def _lines_after(log: Path, offset: int) -> Iterator[tuple[datetime, str]]:
    source = f"{log.parent.parent.name} {log.stem:<10}"
    with log.open(errors="replace") as file:
        file.seek(offset)
        for found in filter(None, map(_STAMPED.match, file)):
            yield datetime.fromisoformat(found[1]), f"{source} {found[2]}"
