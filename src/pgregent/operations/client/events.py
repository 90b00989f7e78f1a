"""Fetches the events and the records of stalls from all agents in parallel."""

import contextlib
import json
import ssl
from collections.abc import Mapping

from pgregent.common.client.client import TIMEOUT_S, Address, Client
from pgregent.common.messages.events import EVENTS_PATH, STALLS_PATH, Event, parse_events
from pgregent.core import codec
from pgregent.core.errors import Refused
from pgregent.member.history.decisions.entries import without_copies
from pgregent.member.stalls.decisions.record import Summary


async def fetch_events(
    agents: Mapping[str, Address], tls: ssl.SSLContext | None = None
) -> list[Event]:
    """Fetch the recent events and the history of all members, newest first."""
    documents = await Client(tls=tls).get_all(agents, EVENTS_PATH, TIMEOUT_S)
    by_member = (parse_events(name, answer) for name, answer in documents.answers.items())
    return without_copies(event for events in by_member for event in events)


async def fetch_stalls(
    agents: Mapping[str, Address], tls: ssl.SSLContext | None = None
) -> dict[str, Summary]:
    """Fetch the records of stalls from those agents that answer."""
    documents = await Client(tls=tls).get_all(agents, STALLS_PATH, TIMEOUT_S)
    found: dict[str, Summary] = {}
    for name, answer in documents.answers.items():
        with contextlib.suppress(Refused):
            found[name] = codec.decode(Summary, json.dumps(answer).encode(), f"{name}'s stalls")
    return found
