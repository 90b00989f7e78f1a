"""Records past damage, such as a gap in the WAL archive, so that it is reported until the operator
clears the report. Each member also keeps the others' incidents; see the package `loss_reports`."""

import logging
import threading
import time
from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.utilities import state_files
from pgregent.core.errors import Refused
from pgregent.core.types.observation import Problem

FILE = "incidents.json"
"""In the state directory."""
INCIDENTS_MAX = 20
"""Of each kind, only this many open incidents are kept, the newest. Heartbeats carry them."""
CLEARED_MAX = 100
"""The same for cleared ones. They are kept, so that no member that was down brings them back."""

_LOCK = threading.Lock()
"""At a promotion, several threads add incidents."""

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True, kw_only=True)
class Incident:
    """Agents send this to each other, so other releases read it."""

    kind: str
    text: str
    at: float
    member: str = ""
    """The member that has noticed it. That member's own file leaves this empty."""
    is_cleared: bool = False

    @property
    def key(self) -> tuple[float, str]:
        return self.at, self.kind


def add(state_dir: Path, problem: Problem) -> None:
    """Report `problem` from now on. It takes the place of an open incident with the same text, so
    that the operator does not clear new damage with an old report."""
    with _LOCK:
        new = Incident(kind=problem.kind, text=problem.text, at=time.time())
        same = (one for one in read(state_dir) if replace(one, at=new.at) == new)
        try:
            _merge(state_dir, [*(replace(one, is_cleared=True) for one in same), new])
        except Refused as error:
            log.error("%s (this incident was not recorded: %s)", problem.text, error)


def remove(state_dir: Path, kinds: Collection[str], since: float) -> None:
    """Stop reporting the incidents of these kinds since a Unix time. Raises Refused."""
    found = (one for one in read(state_dir) if one.kind in kinds and one.at >= since)
    merge(state_dir, [replace(one, is_cleared=True) for one in found])


def merge(state_dir: Path, others: Iterable[Incident]) -> None:
    """Add the incidents that are new, and clear those that are cleared. Raises Refused."""
    with _LOCK:
        _merge(state_dir, others)


def current(state_dir: Path) -> tuple[Problem, ...]:
    """Return the open incidents that this member has noticed, oldest first."""
    own = (one for one in read(state_dir) if not (one.member or one.is_cleared))
    return tuple(Problem(kind=one.kind, text=one.text) for one in own)


def read(state_dir: Path) -> list[Incident]:
    return state_files.load(state_dir / FILE, list[Incident]) or []


def _merge(state_dir: Path, others: Iterable[Incident]) -> None:
    before = read(state_dir)
    known = {one.key: one for one in before}
    for other in others:
        own = known.get(other.key, other)
        known[other.key] = replace(own, is_cleared=own.is_cleared or other.is_cleared)
    counts = Counter[tuple[str, bool]]()
    kept: list[Incident] = []
    for _, one in sorted(known.items(), reverse=True):
        counts[one.kind, one.is_cleared] += 1
        if counts[one.kind, one.is_cleared] <= (CLEARED_MAX if one.is_cleared else INCIDENTS_MAX):
            kept.insert(0, one)
    if kept != before:
        state_files.save(state_dir / FILE, kept)
