"""Defines the records of a history: one for each operation that a workload's client tried."""

from dataclasses import dataclass
from typing import Protocol

from pgregent.operations.drill.history import Outcome


class Answered(Protocol):
    """The fields that all records have. Times come from `time.monotonic()` on the clients' machine.

    `node` is the server that acknowledged the operation, and `timeline` is the timeline of its WAL.
    They are "" and None unless the outcome is `ok`.
    """

    @property
    def start(self) -> float: ...
    @property
    def end(self) -> float: ...
    @property
    def outcome(self) -> Outcome: ...
    @property
    def timeline(self) -> int | None: ...
    @property
    def node(self) -> str: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Op:
    """The record of one transaction.

    `start` is when the client sent the decisive statement: COMMIT, or a single SELECT. `end` is
    when it got the answer or gave up. So an `ok` write became visible between `start` and `end`,
    and an `unknown` write after `start` or never.
    """

    client: int
    start: float
    end: float
    outcome: Outcome
    timeline: int | None = None
    node: str = ""
    detail: str = ""
