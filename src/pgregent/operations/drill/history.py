"""The history of a drill: one record for each insert that a client attempted."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

Outcome = Literal["ok", "fail", "unknown"]
"""`ok`: acknowledged without a warning. `fail`: definitely not committed. `unknown`: in doubt."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    """One insert of one key. `path` is the entry point, or the member that was contacted directly.

    `start` and `end` are time.monotonic() seconds. `timeline` and `node` identify the server that
    acknowledged the insert; they are None and "" unless it is `ok`. `detail` is the error.
    """

    key: int
    path: str
    start: float
    end: float
    outcome: Outcome
    timeline: int | None = None
    detail: str = ""
    node: str = ""


def acknowledged(history: Iterable[Attempt]) -> list[Attempt]:
    """Return the acknowledged attempts in the order of their acknowledgement."""
    return sorted((a for a in history if a.outcome == "ok"), key=lambda a: a.end)
