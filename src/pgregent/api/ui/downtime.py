"""Lists each period of write downtime: who took over, why, and how long each phase took."""

from collections.abc import Iterable
from typing import Any

from pgregent.api.client import Event
from pgregent.api.node import lsn_text
from pgregent.core.types import NOBODY, Register, Term


def outages(register: Register | None, events: Iterable[Event]) -> list[dict[str, Any]]:
    """Return the periods of downtime, newest first: one for each term in the register, with its
    primary's event if known, and one for each restart of a primary within its term."""
    if register is None:
        return []
    appointed = [term for term in register.terms if term.writer != NOBODY]
    opened = [event for event in events if event["event"] == "primary" and event.get("outage_ms")]
    found: list[dict[str, Any]] = []
    for before, term in zip([None, *appointed], appointed, strict=False):
        own = [e for e in opened if (e["term"], e["member"]) == (term.term, term.writer.name)]
        own.sort(key=lambda event: event["ts"])
        if before is not None:
            found.append(_failover(before, term, own.pop(0) if own else {}))
        found += [_restart(term, event) for event in own]
    return sorted(found, key=lambda outage: outage["at"], reverse=True)


def _failover(before: Term, term: Term, event: Event) -> dict[str, Any]:
    return {
        "at": event.get("ts", term.at),
        "from": before.writer.name,
        "to": term.writer.name,
        "why": term.why,
        "ms": event.get("outage_ms"),
        "parts": event.get("parts_ms", {}),
        "term": term.term,
        "start": lsn_text(term.start),
        "ended": term.parent,
        "lossy": term.lossy,
    }


def _restart(term: Term, event: Event) -> dict[str, Any]:
    return {
        "at": event["ts"],
        "from": term.writer.name,
        "to": term.writer.name,
        "why": event["why"],
        "ms": event["outage_ms"],
        "parts": event.get("parts_ms", {}),
        "term": term.term,
    }
