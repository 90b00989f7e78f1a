"""Records past damage, such as a gap in the WAL archive, so that it is reported for a day, even
across agent restarts."""

import logging
import threading
import time
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from pgregent.core.errors import Refused
from pgregent.core.types.observation import Problem
from pgregent.utilities import state_files

FILE = "incidents.json"
"""In the state directory. Removing the file clears the reports."""
REPORTED_FOR_S = 86400.0
INCIDENTS_MAX = 10

_LOCK = threading.Lock()
"""At a promotion, several threads add incidents."""

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Incident:
    kind: str
    text: str
    at: float


def add(state_dir: Path, problem: Problem) -> None:
    """Report `problem` from now on. Only the newest INCIDENTS_MAX are kept."""
    with _LOCK:
        others = [
            entry
            for entry in _read(state_dir)
            if Problem(kind=entry.kind, text=entry.text) != problem
        ]
        entries = [*others, _Incident(kind=problem.kind, text=problem.text, at=time.time())]
        try:
            state_files.save(state_dir / FILE, entries[-INCIDENTS_MAX:])
        except Refused as error:
            log.error("%s (this incident was not recorded: %s)", problem.text, error)


def remove(state_dir: Path, kinds: Collection[str], since: float) -> None:
    """Stop reporting the incidents of these kinds since a Unix time. Raises Refused."""
    with _LOCK:
        entries = _read(state_dir)
        kept = [entry for entry in entries if entry.kind not in kinds or entry.at < since]
        if kept != entries:
            state_files.save(state_dir / FILE, kept)


def current(state_dir: Path) -> tuple[Problem, ...]:
    """Return the incidents of the last day, oldest first."""
    return tuple(Problem(kind=entry.kind, text=entry.text) for entry in _read(state_dir))


def _read(state_dir: Path) -> list[_Incident]:
    entries = state_files.load(state_dir / FILE, list[_Incident]) or []
    return [entry for entry in entries if time.time() - entry.at < REPORTED_FOR_S]
