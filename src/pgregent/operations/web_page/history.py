"""The page's history and events."""

from collections.abc import Sequence
from typing import Any

from pgregent.common.messages.events import Event
from pgregent.common.messages.status import HistoryEntry
from pgregent.core.types.register import Register
from pgregent.member.api.node import format_lsn
from pgregent.member.history.decisions.entries import Entry, entries

MAX_EVENTS = 60
MAX_ENTRIES = 100


def newest(events: Sequence[Event], limit: int = MAX_EVENTS) -> dict[str, Any]:
    """Return the first `limit` events, and whether there may be older ones."""
    return {"list": events[:limit], "is_cut": len(events) >= limit}


def history(
    register: Register | None, terms: Sequence[HistoryEntry], events: Sequence[Event]
) -> dict[str, Any]:
    """Return the periods without writes and the changes, newest first."""
    found = entries(terms, events)
    lossy = {term.term for term in register.terms if term.lossy} if register else set[int]()
    starts = {
        term.term: {
            "lsn": format_lsn(term.ended_lsn),
            "parent": term.ended_timeline,
            "lossy": term.term in lossy,
        }
        for term in terms
    }
    shown = [
        {**_entry(entry), "start": starts[entry.term] if entry.previous else None}
        for entry in found[:MAX_ENTRIES]
    ]
    return {"list": shown, "is_cut": len(found) > MAX_ENTRIES}


def _entry(entry: Entry) -> dict[str, Any]:
    length = entry.length
    return {
        "at": entry.at,
        "kind": entry.kind,
        "term": entry.term,
        "from": entry.previous,
        "to": entry.member,
        "why": entry.why,
        "cause": entry.cause,
        "planned": entry.is_planned,
        "ms": length.max_ms if length else None,
        "length": str(length) if length else "",
        "exact": length is not None and length.is_exact,
        "parts": entry.parts_ms,
    }
