"""Server-sent events for open pages. A browser that reads slowly skips some events."""

import asyncio
import json
from collections.abc import Callable, Mapping
from typing import Any

from aiohttp import web

from pgregent.common.adapters.listener.connection import mark_stream
from pgregent.member.api.server import WRITE_S

MAX_STREAMS = 32
_HEADERS = {
    "Content-Type": "text/event-stream",
    "Cache-Control": "no-store",
    "X-Accel-Buffering": "no",
}


class _Stream:
    """The unsent events for one browser. Only the newest of each kind is kept."""

    def __init__(self, first: Mapping[str, str]) -> None:
        self._unsent = dict(first)
        self._wake = asyncio.Event()
        self._wake.set()

    def put(self, event: str, data: str) -> None:
        self._unsent[event] = data
        self._wake.set()

    def end(self) -> None:
        self._unsent.clear()
        self._wake.set()

    async def take(self) -> bytes:
        """Wait for events; empty at the stream's end."""
        await self._wake.wait()
        self._wake.clear()
        unsent = self._unsent
        self._unsent = {}
        return "".join(f"event: {name}\ndata: {data}\n\n" for name, data in unsent.items()).encode()


class Streams:
    """`first` returns the events that a new page gets at once."""

    def __init__(self, first: Callable[[], Mapping[str, Any]]) -> None:
        self._first = first
        self._open: set[_Stream] = set()
        self._closed = False
        self._last: dict[str, str] = {}

    def __bool__(self) -> bool:
        return bool(self._open)

    def send(self, event: str, data: Any) -> bool:
        """Send the event to all pages. Returns False, and sends nothing, if it is unchanged."""
        text = json.dumps(data)
        if self._last.get(event) == text:
            return False
        self._last[event] = text
        for stream in self._open:
            stream.put(event, text)
        return True

    async def serve(self, request: web.Request) -> web.StreamResponse:
        """Stream events until the page closes or the agent exits. Raises HTTPServiceUnavailable
        (503) if too many pages are open."""
        if len(self._open) >= MAX_STREAMS or self._closed:
            full = f"too many open pages (limit {MAX_STREAMS})"
            why = "the agent is shutting down" if self._closed else full
            raise web.HTTPServiceUnavailable(reason=why)
        response = web.StreamResponse(headers=_HEADERS)
        stream = _Stream({name: json.dumps(data) for name, data in self._first().items()})
        self._open.add(stream)
        mark_stream(request)
        try:
            await response.prepare(request)
            while data := await stream.take():
                async with asyncio.timeout(WRITE_S):
                    await response.write(data)
        except TimeoutError:
            if request.transport is not None:
                request.transport.abort()
        except ConnectionError:
            pass  # The browser has disconnected.
        finally:
            self._open.discard(stream)
        return response

    def close(self) -> None:
        """End all streams and reject new ones."""
        self._closed = True
        for stream in self._open:
            stream.end()
