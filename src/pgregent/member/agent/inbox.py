"""The events that wait for the core."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass

from pgregent.core.codec import HeartbeatDecoder
from pgregent.core.errors import Refused
from pgregent.core.events import Event, PeerClosed, PeerHeard


@dataclass(slots=True)
class _Heartbeat:
    name: str
    payload: bytes


class Inbox:
    """Keeps events in order. Of a peer's heartbeats only the newest is decoded, so an agent that
    has fallen behind has less to do, not more."""

    def __init__(self) -> None:
        self._waiting: list[Event | _Heartbeat] = []
        self._replaceable: dict[str, _Heartbeat] = {}
        self._decoders: dict[str, HeartbeatDecoder] = {}
        self._filled = asyncio.Event()

    def put(self, event: Event) -> None:
        if isinstance(event, PeerClosed):
            # A heartbeat of the next connection must not come before the end of this one.
            self._replaceable.pop(event.name, None)
        self._waiting.append(event)
        self._filled.set()

    def put_heartbeat(self, name: str, payload: bytes) -> None:
        if (earlier := self._replaceable.get(name)) is not None:
            earlier.payload = payload
            return
        self._replaceable[name] = heartbeat = _Heartbeat(name, payload)
        self._waiting.append(heartbeat)
        self._filled.set()

    async def take(self) -> list[Event]:
        """Wait for events, and return all. Unreadable heartbeats are left out."""
        await self._filled.wait()
        self._filled.clear()
        waiting = self._waiting
        self._waiting = []
        self._replaceable = {}
        events: list[Event] = []
        for item in waiting:
            if not isinstance(item, _Heartbeat):
                events.append(item)
                continue
            if item.name not in self._decoders:
                self._decoders[item.name] = HeartbeatDecoder(f"a record from {item.name}")
            with suppress(Refused):
                record = self._decoders[item.name].decode(item.payload)
                if record.incarnation.name == item.name:
                    events.append(PeerHeard(record))
        return events
