"""A finding of `pgregent doctor`, and the formats of its texts."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from pgregent.member.health.finding_kinds import KINDS, SEVERITIES

DAY = 86400.0
_LISTED = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """One problem that `pgregent doctor` reports. `member` is None if it concerns the whole
    cluster."""

    kind: str
    severity: str
    member: str | None
    text: str
    remedy: str


def finding(
    kind: str, member: str | None, text: str, severity: str = "", remedy: str = ""
) -> Finding:
    """Return a finding; its severity and remedy default to those of its kind. A remedy that does
    not refer to the manual gets its kind's reference."""
    usual = KINDS[kind]
    if remedy and "; see docs/" not in remedy:
        remedy = f"{remedy}; see {usual.remedy.rpartition('; see ')[2]}"
    return Finding(
        kind=kind,
        severity=severity or usual.severity,
        member=member,
        text=text,
        remedy=remedy or usual.remedy,
    )


def worst_first(findings: Iterable[Finding]) -> list[Finding]:
    """Sort the findings by severity, and drop duplicates."""
    return sorted(dict.fromkeys(findings), key=lambda one: SEVERITIES.index(one.severity))


def abridged(findings: Iterable[Finding]) -> Iterator[Finding]:
    """Keep a member's first few findings of each kind and severity, and count the others. There can
    be one for each slot or database."""
    groups: dict[tuple[str, str, str | None], list[Finding]] = {}
    for one in findings:
        groups.setdefault((one.kind, one.severity, one.member), []).append(one)
    for group in groups.values():
        yield from group[:_LISTED]
        if others := group[_LISTED:]:
            text = f"`pgregent doctor` shows {len(others)} more of the kind {others[0].kind}"
            yield replace(others[0], text=text)


def format_duration(seconds: float) -> str:
    if seconds < 3600:
        return f"{seconds:.0f} s" if seconds < 60 else f"{seconds / 60:.0f} min"
    return f"{seconds / DAY:.0f} days" if seconds >= 2 * DAY else f"{seconds / 3600:.0f} h"


def format_expiry(left: float) -> str:
    span = format_duration(abs(left))
    return f"expires in {span}" if left > 0 else f"expired {span} ago"


def format_list(items: Sequence[str]) -> str:
    """Join the first few items, and count the others."""
    more = f" and {len(items) - _LISTED} more" if len(items) > _LISTED else ""
    return ", ".join(items[:_LISTED]) + more
