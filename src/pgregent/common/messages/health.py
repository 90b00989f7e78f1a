"""The cluster's health, as the status and the web page's data have it. Times are Unix times."""

from typing import TypedDict


class Fact(TypedDict):
    """Something that keeps the cluster from being healthy."""

    level: str
    """`critical`, `warning`, `unknown`, or `planned` if running work explains it."""
    kind: str
    text: str
    members: list[str]
    """The members to mark; empty if it concerns the whole cluster."""
    remedy: str
    checked_at: float | None
    """When the checks found this; None if it is known from the heartbeats, and so is live."""


class PlannedWork(TypedDict):
    kind: str
    """One of core.types.operation_kinds, or `pause`."""
    text: str
    members: list[str]
    at: str | None
    """The time for which the work is scheduled, in ISO 8601; None if it is running."""


class Health(TypedDict):
    level: str
    """`critical`, `warning`, `unknown`, `planned` or `ok`: the worst of the facts and the work."""
    headline: str
    facts: list[Fact]
    """The worst comes first."""
    planned: list[PlannedWork]
    checked_at: float | None
    """When the checks of `pgregent doctor` last ran; None if there is no result."""


class CheckedFinding(TypedDict):
    kind: str
    severity: str
    member: str | None
    text: str
    remedy: str


class Checks(TypedDict):
    """What an agent's last checks add to the heartbeats. Anyone may read it."""

    at: float
    ago: float
    is_overdue: bool
    findings: list[CheckedFinding]
    ignored: list[str]
    """The kinds of findings that all members ignore."""
    delayed: list[str]
    """The standbys that lag on purpose, and are never promoted."""
    archive_readers: list[str]
    """The members that are not meant to stream."""
