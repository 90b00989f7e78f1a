"""Records past damage, such as a gap in the WAL archive, so that it is reported for a day, even
across agent restarts."""

import json
import logging
import threading
import time
from pathlib import Path

from pgregent.adapters.postgres.atomic_files import write_file
from pgregent.core.errors import Refused
from pgregent.core.types.observation import Problem

FILE = "incidents.json"
"""In the state directory. Removing the file clears the reports."""
REPORTED_FOR_S = 86400.0
INCIDENTS_MAX = 10

_LOCK = threading.Lock()
"""At a promotion, several threads add incidents."""

log = logging.getLogger("pgregent")


def add(state_dir: Path, problem: Problem) -> None:
    """Report `problem` from now on. Only the newest INCIDENTS_MAX are kept."""
    with _LOCK:
        others = [entry for entry in _read(state_dir) if entry[0] != problem]
        entries = [*others, (problem, time.time())][-INCIDENTS_MAX:]
        stored = [{"kind": p.kind, "text": p.text, "at": at} for p, at in entries]
        try:
            write_file(state_dir / FILE, json.dumps(stored, indent=1) + "\n")
        except Refused as error:
            log.error("%s (this incident was not recorded: %s)", problem.text, error)


def current(state_dir: Path) -> tuple[Problem, ...]:
    """Return the incidents of the last day, oldest first."""
    return tuple(problem for problem, _ in _read(state_dir))


def _read(state_dir: Path) -> list[tuple[Problem, float]]:
    try:
        entries = json.loads((state_dir / FILE).read_bytes())
        found = [(Problem(str(e["kind"]), str(e["text"])), float(e["at"])) for e in entries]
    except (OSError, ValueError, KeyError, TypeError):
        return []
    return [(problem, at) for problem, at in found if time.time() - at < REPORTED_FOR_S]
