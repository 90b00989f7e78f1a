"""Turns agents' records into routes, for the gate and the watchers."""

import asyncio
import contextlib
import signal
import time
from collections.abc import Callable
from dataclasses import replace

from pgregent.common.ports.peers import PeerEvent, PeerMessage
from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.core.codec import HeartbeatDecoder
from pgregent.core.errors import Refused
from pgregent.core.routing.routes import (
    Address,
    Routes,
    TimedRecord,
    replaces,
    route,
    without_server,
)
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register

STALE_AFTER = 3.0
REFRESH_S = 1.0
"""Only silence needs a timer: news changes the routes at once."""
NO_ROUTES = Routes(primary=None, term=0, reason="no agent has been reached yet")


class RouteFeed:
    """Turns agents' records into routes, and passes them to `set_routes`. Read-only sessions go
    to the standbys in `site`, if it has any. With `last`, the routes stay while there is no news;
    see `route`."""

    def __init__(
        self, set_routes: Callable[[Routes], None], site: str = "", *, last: Routes | None = None
    ) -> None:
        self._site = site
        self._set_routes = set_routes
        self._last = last
        self._latest: dict[str, TimedRecord] = {}
        self._newest: Register | None = None
        self._decoders: dict[str, HeartbeatDecoder] = {}

    def forget(self, reason: str = "") -> None:
        """Begin again, with another cluster. This closes the sessions. Until then, clients are told
        the `reason`."""
        self.forget_records()
        routes = replace(NO_ROUTES, reason=reason or NO_ROUTES.reason)
        self._last = self._last and routes
        self._set_routes(routes)

    def forget_records(self) -> None:
        """Let older registers count again. The routes stay until the next `refresh`."""
        self._latest.clear()
        self._newest = None

    def drop_server(self, server: Address) -> None:
        """Stop remembering this server, because its address now belongs to another cluster."""
        if self._last is None or server not in self._last.silent:
            return
        for name, record in self.records().items():
            if (record.host, record.port) == server:
                del self._latest[name]
        self._last = without_server(self._last, server)
        self.refresh()

    def on_peer(self, event: PeerEvent) -> None:
        """Handle an event of the peer channel; a record may change the routes."""
        if isinstance(event, PeerMessage):
            if event.name not in self._decoders:
                self._decoders[event.name] = HeartbeatDecoder(f"a record from {event.name}")
            with contextlib.suppress(Refused):
                record = self._decoders[event.name].decode(event.payload)
                if record.incarnation.name == event.name:
                    self.receive(record, event.received_at)
                    self.refresh()

    def receive(self, record: Record, at: float) -> None:
        """Keep the record if it is the newest; old ones arrive late if this process was frozen."""
        name = record.incarnation.name
        register = record.register
        before = self._latest.get(name)
        # After a silence, accept even an older heartbeat: the sender's clock may have been set
        # back.
        late = before is not None and record.beat < before.record.beat
        if before is None or not late or at - before.at > STALE_AFTER:
            self._latest[name] = TimedRecord(record, at)
        if register is not None:
            self.note_register(register, at)

    def note_register(self, register: Register, at: float) -> None:
        """Remember a newer register, so that no older one decides the routes from now on."""
        if self._is_newer(register, at):
            self._newest = register

    def _is_newer(self, register: Register, now: float) -> bool:
        """Whether the register replaces the newest known one. A new cluster may have been created
        by mistake, so the old one stays while it serves."""
        if (newest := self._newest) is None or register.seq > newest.seq:
            return newest is None or replaces(register, newest)
        heard = self.primary()
        serves = heard is not None and heard.record.serving and now - heard.at <= STALE_AFTER
        is_old = heard is not None and heard.record.incarnation == newest.primary
        return not (serves and is_old) and replaces(register, newest)

    def recent_members(self) -> frozenset[str]:
        """Return the members whose latest record has a register and is not older than
        STALE_AFTER."""
        now = time.monotonic()
        return frozenset(
            name
            for name, heard in self._latest.items()
            if heard.record.register is not None and now - heard.at <= STALE_AFTER
        )

    def records(self) -> dict[str, Record]:
        """Return each member's latest record, however old."""
        return {name: heard.record for name, heard in self._latest.items()}

    def primary(self) -> TimedRecord | None:
        """Return the latest record of the member that the newest register names as the primary."""
        return None if self._newest is None else self._latest.get(self._newest.primary.name)

    def refresh(self) -> Routes:
        """Compute and set the routes from the current records."""
        now = time.monotonic()
        heard = self._latest.values()
        routes = route(heard, now, STALE_AFTER, self._newest, self._site, last=self._last)
        self._last = self._last and routes
        self._set_routes(routes)
        return routes

    async def refresh_until(self, stop: asyncio.Event) -> None:
        """Call `refresh` periodically, so that members that fall silent lose their routes."""
        while not stop.is_set():
            self.refresh()
            await wait_at_most(stop, REFRESH_S)


def stop_signal() -> asyncio.Event:
    """Return an event that is set by SIGTERM and SIGINT."""
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for name in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(name, stop.set)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})  # `up` starts the gate with a mask.
    return stop
