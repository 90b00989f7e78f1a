"""Fetches the events and the records of stalls from all agents in parallel."""

import asyncio
import contextlib
import json
import ssl
from collections.abc import Mapping
from typing import cast

from pgregent.common.messages.events import Event
from pgregent.core import codec
from pgregent.core.errors import Refused
from pgregent.member.api.client import get_json
from pgregent.member.history.decisions.entries import without_copies
from pgregent.member.stalls.decisions.record import Summary

EVENTS_PATH = "/pgregent/events"
STALLS_PATH = "/pgregent/stalls"


async def fetch_events(
    agents: Mapping[str, tuple[str, int]], tls: ssl.SSLContext | None = None
) -> list[Event]:
    """Fetch the recent events and the history of all members, newest first."""
    answers = await asyncio.gather(
        *(get_json(name, agents[name], EVENTS_PATH, tls) for name in agents)
    )
    by_member = (parse_events(name, answer) for name, answer in zip(agents, answers, strict=True))
    return without_copies(event for events in by_member for event in events)


async def fetch_stalls(
    agents: Mapping[str, tuple[str, int]], tls: ssl.SSLContext | None = None
) -> dict[str, Summary]:
    """Fetch the records of stalls from those agents that answer."""
    answers = await asyncio.gather(
        *(get_json(name, agents[name], STALLS_PATH, tls) for name in agents)
    )
    found: dict[str, Summary] = {}
    for name, answer in zip(agents, answers, strict=True):
        with contextlib.suppress(Refused):
            found[name] = codec.decode(Summary, json.dumps(answer).encode(), f"{name}'s stalls")
    return found


def parse_events(member: str, answer: Mapping[str, object]) -> list[Event]:
    """Return the valid events in an agent's response, which may come from another release. Those of
    its history that are older than the others come first."""
    recent = _valid_events(member, answer.get("events"))
    history = _valid_events(member, answer.get("history"))
    return [*(event for event in history if event not in recent), *recent]


def _valid_events(member: str, events: object) -> list[Event]:
    found = cast(list[object], events) if isinstance(events, list) else []
    return [{**event, "member": member} for one in found if (event := _valid_event(one))]


def _valid_event(value: object) -> Event | None:
    if not isinstance(value, dict):
        return None
    event = cast(Event, value)
    expected = (
        (event.get("ts"), int | float),
        (event.get("event"), str),
        (event.get("why"), str),
        (event.get("term"), int),
        (event.get("outage_ms", 0), int),
        (event.get("outage_min_ms", 0), int),
        (event.get("cause", ""), str),
        (event.get("keys", []), list),
        (event.get("config_version", 0), int),
    )
    return event if all(isinstance(found, kind) for found, kind in expected) else None
