"""Reads the state of a Patroni cluster from its keys in the DCS."""

from datetime import datetime
from typing import Any, cast

from pgregent.member.agent.patroni_keys import documents
from pgregent.member.agent.patroni_keys.reader import Entries, running_patronis
from pgregent.setup.adoption.decisions.adoption import EndedTimeline, PatroniState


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
