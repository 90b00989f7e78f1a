"""The result of an agent's regular checks, as the metrics show it."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class FindingLabels:
    """A finding without its text. `member` is empty if it concerns the whole cluster."""

    kind: str
    severity: str
    member: str


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckResults:
    """The findings of the last completed checks. Anyone may read them."""

    findings: tuple[FindingLabels, ...] = ()
    valid_until: float = float("-inf")
    """The time on the core's clock by which the next checks are overdue."""
