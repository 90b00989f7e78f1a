"""Parses Patroni's key `failover`, which requests an immediate or a scheduled switchover."""

import json
from collections.abc import Mapping
from typing import Any, cast

from pgregent.core.errors import Refused
from pgregent.core.events import Switchover
from pgregent.core.state import State
from pgregent.member.agent.patroni_keys import documents
from pgregent.member.api.schedule import (
    MAX_OVERDUE_S,
    ScheduledSwitchover,
    parse_time,
    seconds_since,
)

_EMPTIES = "empty_unlogged_tables"


def due_switchover(state: State, value: bytes) -> Switchover | None:
    """Return the switchover that `value` requests; None if there is none, or it is not due yet.
    Call this on the primary; the core decides whether the switchover is possible. Raises
    Refused."""
    request = _parse(value)
    leader = _name(request, "leader")
    candidate = _name(request, "member")
    if not leader and not candidate:
        return None
    register = state.register
    if register is None:
        raise Refused("there is no primary", "no_primary")
    primary = register.primary.name
    if leader and leader != primary:
        raise Refused(f"leader name does not match: {primary} is the leader", "leader_mismatch")
    if candidate == primary:
        raise Refused(f"{candidate} is already the leader", "already_primary")
    if request.get("scheduled_at") and not _is_due(state, request):
        return None
    return Switchover(
        term=register.term,
        candidate=candidate,
        site="" if candidate else _name(request, "site"),
        empties_unlogged=request.get(_EMPTIES) is True,
    )


def scheduled_switchover(value: bytes) -> ScheduledSwitchover | None:
    """Return the switchover that `value` schedules for a later time; None if it schedules none."""
    try:
        request = _parse(value)
        at = parse_time(request.get("scheduled_at"))
        if at is None or at.tzinfo is None:
            return None
        return ScheduledSwitchover(
            at=at,
            leader=_name(request, "leader"),
            candidate=_name(request, "member"),
            site=_name(request, "site"),
            empties_unlogged=request.get(_EMPTIES) is True,
        )
    except Refused:
        return None


def serialize(switchover: ScheduledSwitchover) -> bytes:
    """Return the value that schedules this switchover."""
    named = {"leader": switchover.leader, "member": switchover.candidate, "site": switchover.site}
    request: dict[str, object] = {key: name for key, name in named.items() if name}
    if switchover.empties_unlogged:
        request[_EMPTIES] = True
    return json.dumps({**request, "scheduled_at": switchover.at.isoformat()}).encode()


def _is_due(state: State, request: Mapping[str, Any]) -> bool:
    """True if the request is due. Raises Refused if its time is invalid or long past."""
    value = request["scheduled_at"]
    at = parse_time(value)
    if at is None or at.tzinfo is None:
        raise Refused(
            f"scheduled_at: found {value!r}, expected a time as in 2030-01-01T03:00+01:00",
            "invalid_time",
        )
    late = seconds_since(at)
    if late < 0 or state.settings.paused:
        return False
    if late > MAX_OVERDUE_S:
        raise Refused(
            f"the switchover was due at {value} and is {late:.0f} s overdue; dropping it",
            "time_in_past",
        )
    return True


def _parse(value: bytes) -> dict[str, Any]:
    text = value.decode(errors="replace").strip()
    found: Any = documents.parse(text or "{}")
    if not isinstance(found, dict):
        raise Refused(f'found {text[:80]!r}, expected {{"leader": "n1", "member": "n2"}}')
    return cast(dict[str, Any], found)


def _name(request: dict[str, Any], key: str) -> str:
    value = request.get(key)
    if value is not None and not isinstance(value, str):
        raise Refused(f"{key}: found {value!r}, expected a name")
    return value or ""
