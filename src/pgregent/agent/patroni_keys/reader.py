"""Reads Patroni's keys in the DCS: the cluster's state, and which Patronis and agents are
running."""

import json
from collections.abc import Mapping
from datetime import datetime
from typing import Any, cast

from pgregent.agent.patroni_keys import documents
from pgregent.core.migration.adoption import Ended, PatronisWord
from pgregent.ports.dcs import Versioned

Entries = Mapping[str, Versioned]
"""The keys under <namespace>/<scope>, by their full paths."""


def running(entries: Entries, base: str, *, leader_counts: bool = True) -> tuple[str, ...]:
    """Return the members where Patroni is running: its `leader` and member keys vanish on exit.

    Pass `leader_counts=False` where a pgregent agent may have left the key `leader`.
    """
    above = f"{base}/members/"
    names = {k.removeprefix(above): e.value for k, e in entries.items() if k.startswith(above)}
    theirs = {name for name, value in names.items() if not documents.is_ours(value)}
    if leader_counts and (leader := entries.get(f"{base}/leader")) is not None:
        name = leader.value.decode(errors="replace")
        if name not in names:
            theirs.add(name)
    return tuple(sorted(theirs))


def agents(entries: Entries, base: str) -> tuple[str, ...]:
    """Return the members where a pgregent agent is running: its key vanishes when it exits."""
    above = f"{base}/members/"
    ours = (k for k, e in entries.items() if k.startswith(above) and documents.is_ours(e.value))
    return tuple(sorted(key.removeprefix(above) for key in ours))


def word(entries: Entries, base: str, *, leader_counts: bool = True) -> PatronisWord:
    """Return the cluster's state according to Patroni's keys. Malformed keys count as missing."""
    sync, status = _json(entries, f"{base}/sync"), _json(entries, f"{base}/status")
    told = cast(dict[str, Any], sync) if isinstance(sync, dict) else {}
    end = cast(dict[str, Any], status).get("optime") if isinstance(status, dict) else status
    return PatronisWord(
        running=running(entries, base, leader_counts=leader_counts),
        system_id=_text(entries, f"{base}/initialize"),
        primary=str(told.get("leader") or ""),
        log_end=end if isinstance(end, int) else 0,
        history=tuple(_ended(_json(entries, f"{base}/history"))),
        leader=_text(entries, f"{base}/leader") if leader_counts else "",
    )


def _text(entries: Entries, key: str) -> str:
    entry = entries.get(key)
    return entry.value.decode(errors="replace") if entry is not None else ""


def _json(entries: Entries, key: str) -> Any:
    entry = entries.get(key)
    try:
        return json.loads(entry.value) if entry is not None else None
    except (ValueError, RecursionError):
        return None


def _ended(lines: Any) -> list[Ended]:
    """Parse the key `history`. Each line is [timeline, LSN, reason, time, next primary]; the last
    two exist from Patroni 2.0 on."""
    found: list[Ended] = []
    for line in cast(list[Any], lines) if isinstance(lines, list) else []:
        match line:
            case [int(timeline), int(lsn), str(why), *rest]:
                at, who = [*map(str, rest), "", ""][:2]
                found.append(Ended(timeline, lsn, why, _epoch(at), who))
            case _:
                pass
    return found


def _epoch(text: str) -> float:
    try:
        return datetime.fromisoformat(text).timestamp()
    except ValueError:
        return 0.0
