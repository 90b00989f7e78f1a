"""Reads Patroni's keys in the DCS: the cluster's state, and which Patronis and agents are
running."""

from collections.abc import Mapping
from datetime import datetime
from typing import Any, cast

from pgregent.agent.patroni_keys import documents
from pgregent.migration.decisions.adoption import EndedTimeline, PatroniState
from pgregent.ports.dcs import Versioned

Entries = Mapping[str, Versioned]
"""The keys under <namespace>/<scope>, by their full paths."""


def running_patronis(entries: Entries, base: str, *, leader_counts: bool = True) -> tuple[str, ...]:
    """Return the members where Patroni is running: its `leader` and member keys vanish on exit.

    Pass `leader_counts=False` where a pgregent agent may have left the key `leader`.
    """
    names = _members(entries, base)
    theirs = {name for name, value in names.items() if not documents.is_from_pgregent(value)}
    if leader_counts and (leader := entries.get(f"{base}/leader")) is not None:
        name = leader.value.decode(errors="replace")
        if name not in names:
            theirs.add(name)
    return tuple(sorted(theirs))


def running_agents(entries: Entries, base: str) -> tuple[str, ...]:
    """Return the members where a pgregent agent is running: its key vanishes when it exits."""
    members = _members(entries, base).items()
    return tuple(sorted(name for name, value in members if documents.is_from_pgregent(value)))


def _members(entries: Entries, base: str) -> dict[str, bytes]:
    prefix = f"{base}/members/"
    return {k.removeprefix(prefix): e.value for k, e in entries.items() if k.startswith(prefix)}


def read_patroni_state(entries: Entries, base: str, *, leader_counts: bool = True) -> PatroniState:
    """Return the cluster's state according to Patroni's keys. Malformed keys count as missing."""
    sync = documents.parse_object(_text(entries, f"{base}/sync"))
    status = documents.parse(_text(entries, f"{base}/status"))
    end = cast(dict[str, Any], status).get("optime") if isinstance(status, dict) else status
    return PatroniState(
        running=running_patronis(entries, base, leader_counts=leader_counts),
        system_id=_text(entries, f"{base}/initialize"),
        primary=str(sync.get("leader") or ""),
        wal_end=end if isinstance(end, int) else 0,
        history=tuple(_parse_history(documents.parse(_text(entries, f"{base}/history")))),
        leader=_text(entries, f"{base}/leader") if leader_counts else "",
    )


def _text(entries: Entries, key: str) -> str:
    entry = entries.get(key)
    return entry.value.decode(errors="replace") if entry is not None else ""


def _parse_history(lines: Any) -> list[EndedTimeline]:
    """Parse the key `history`. Each line is [timeline, LSN, reason, time, next primary]; the last
    two exist from Patroni 2.0 on."""
    found: list[EndedTimeline] = []
    for line in cast(list[Any], lines) if isinstance(lines, list) else []:
        match line:
            case [int(timeline), int(lsn), str(why), *rest]:
                at, who = [*map(str, rest), "", ""][:2]
                found.append(
                    EndedTimeline(
                        timeline=timeline, at_lsn=lsn, why=why, at=_epoch(at), successor=who
                    )
                )
            case _:
                pass
    return found


def _epoch(text: str) -> float:
    try:
        return datetime.fromisoformat(text).timestamp()
    except ValueError:
        return 0.0
