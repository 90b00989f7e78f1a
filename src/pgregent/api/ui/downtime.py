"""Lists each period of write downtime: who took over, why, and how long each phase took."""

from collections.abc import Iterable
from typing import Any

from pgregent.api.client import Event
from pgregent.api.node import format_lsn
from pgregent.core.types.register import NOBODY, Register, Term


def downtimes(register: Register | None, events: Iterable[Event]) -> list[dict[str, Any]]:
    """Return the periods of downtime, newest first: one for each term in the register, with its
    primary's event if known, and one for each restart of a primary within its term."""
    if register is None:
        return []
    terms = [term for term in register.terms if term.primary != NOBODY]
    primary_events = [e for e in events if e["event"] == "primary" and e.get("outage_ms")]
    periods: list[dict[str, Any]] = []
    for before, term in zip([None, *terms], terms, strict=False):
        own = [
            e for e in primary_events if (e["term"], e["member"]) == (term.term, term.primary.name)
        ]
        own.sort(key=lambda event: event["ts"])
        if before is not None:
            periods.append(_failover(before, term, own.pop(0) if own else {}))
        periods += [_restart(term, event) for event in own]
    return sorted(periods, key=lambda outage: outage["at"], reverse=True)


def _failover(before: Term, term: Term, event: Event) -> dict[str, Any]:
    return {
        "at": event.get("ts", term.at),
        "from": before.primary.name,
        "to": term.primary.name,
        "why": term.why,
        "ms": event.get("outage_ms"),
        "parts": event.get("parts_ms", {}),
        "term": term.term,
        "start": format_lsn(term.start),
        "ended": term.parent,
        "lossy": term.lossy,
    }


def _restart(term: Term, event: Event) -> dict[str, Any]:
    return {
        "at": event["ts"],
        "from": term.primary.name,
        "to": term.primary.name,
        "why": event["why"],
        "ms": event["outage_ms"],
        "parts": event.get("parts_ms", {}),
        "term": term.term,
    }
