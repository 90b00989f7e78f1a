"""Streams this member's routing report to the gates on the applications' hosts.

Each line is a report. An empty line says that the last one still holds. The main loop's heartbeats
cause both, so an agent that is stuck falls silent.
"""

import asyncio
import itertools
import re
import resource
import socket
from collections.abc import Callable

from aiohttp import HttpVersion11, web

from pgregent.common.adapters.listener.connection import mark_stream
from pgregent.common.periodic.runner import Runner
from pgregent.core.codec import encode
from pgregent.core.routing.route_reports import (
    NUMBER_HEADER,
    PATH,
    RouteReport,
    routing_record,
    routing_register,
    urgent_part,
)
from pgregent.core.types.gate_status import GateStatus
from pgregent.core.types.record import Record
from pgregent.member.api.node import Node, is_silent, primary_record
from pgregent.member.api.responses import error_response

MAX_GATES = 500
KEEP_ALIVE_S = 1.0
_DELAY_S = 0.005
"""Lets the effects of the step that made a change start first."""
_WRITES_AT_ONCE = 16
_UNSENT_BYTES = 65_536
_UNACKNOWLEDGED_MS = 15_000
_MAX_CAS = 4
"""A file with more is a general bundle, of which a gate needs only a part."""
_MAX_PRIMARIES = 4
_NAME = re.compile(r"[A-Za-z0-9._:-]{1,80}")
_HEADERS = {"Content-Type": "application/x-ndjson", "Cache-Control": "no-store"}


class RouteStream:
    """The gates have no key, so they get at most half of the agent's file descriptors.

    `on_diversion` is called every second while a gate says that other servers get this standby's
    readers. That only confirms what the agent's own lag suggests, so it needs no key either.
    """

    def __init__(self, node: Node, on_diversion: Callable[[], None]) -> None:
        self._node = node
        self._on_diversion = on_diversion
        self._diverting: set[asyncio.Transport] = set()
        self._limit = min(MAX_GATES, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 2)
        self._gates: dict[asyncio.Transport, asyncio.Event] = {}
        self._known: dict[int, GateStatus] = {}
        """The same gates, by their numbers."""
        self._due = asyncio.Event()
        self._urgent: object = None
        self._due_at = 0.0
        self._line = b""

    @property
    def gates(self) -> tuple[GateStatus, ...]:
        return tuple(self._known.values())

    def routes(self) -> list[web.RouteDef]:
        return [web.get(PATH, self._serve, allow_head=False)]

    def on_heartbeat(self, record: Record) -> None:
        """Schedule a line if one is due. The main loop calls this, so it sends nothing itself."""
        if not self._gates:
            self._urgent = None
            return
        urgent = urgent_part(record)
        now = self._node.state.now
        if urgent != self._urgent or now >= self._due_at:
            self._due_at = now + KEEP_ALIVE_S - record.interval / 2
            self._due.set()
        self._urgent = urgent

    def start(self, runner: Runner) -> None:
        runner.keep_running("sending routes to gates", self.run)

    async def run(self) -> None:
        """Send the lines until cancelled, and then end all streams."""
        try:
            while True:
                await self._due.wait()
                await asyncio.sleep(_DELAY_S)
                self._due.clear()
                if self._diverting:
                    self._on_diversion()
                before = self._line
                self._line = self._encode()
                chunk = _chunk(b"" if self._line == before else self._line)
                for number, transport in enumerate(tuple(self._gates), 1):
                    self._send(transport, chunk)
                    if number % _WRITES_AT_ONCE == 0:
                        await asyncio.sleep(0)
        finally:
            for ended in self._gates.values():
                ended.set()

    def _encode(self) -> bytes:
        node = self._node
        state = self._node.state
        own = state.heartbeats.published
        primary = primary_record(state)
        if own is None or own.register is None:
            return b""
        relayed = None
        if primary is not None and primary.register is not None and not is_silent(state, primary):
            is_current = primary.register.term == own.register.term
            relayed = routing_record(primary) if is_current else None
        register = routing_register(own.register)
        urls = state.durable.api_urls
        records = (own, *(peer.record for peer in state.peers.values() if peer.record))
        identities = tuple(sorted({record.incarnation.base for record in records} - {""}))
        member = routing_record(own)
        upgrade = own.register.committed_upgrade
        return encode(
            RouteReport(
                scope=node.scope,
                register=register,
                member=member,
                api_urls=urls,
                hold_timeout=node.hold_timeout,
                primary=relayed,
                identities=identities,
                trusted_cas=node.trusted_cas if len(node.trusted_cas) <= _MAX_CAS else (),
                former_system_id=upgrade.old_system_id if upgrade else "",
            )
        )

    def _send(self, transport: asyncio.Transport, chunk: bytes) -> None:
        if (ended := self._gates.get(transport)) is None:
            return
        if transport.is_closing() or transport.get_write_buffer_size() > _UNSENT_BYTES:
            ended.set()
        else:
            transport.write(chunk)

    async def _serve(self, request: web.Request) -> web.StreamResponse:
        transport = request.transport
        if transport is None or transport.is_closing() or request.version != HttpVersion11:
            return error_response(400, f"{PATH} needs HTTP/1.1")
        if len(self._gates) >= self._limit:
            refusal = error_response(
                503,
                f"this agent already serves {self._limit} gates, which is its limit; let several "
                "applications share a gate",
                "too_many_gates",
            )
            refusal.force_close()
            return refusal
        # The kernel frees the place of a gate whose host is lost, or that reads nothing.
        sock = transport.get_extra_info("socket")
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _UNACKNOWLEDGED_MS)
        number = next(n for n in itertools.count() if n not in self._known)
        response = web.StreamResponse(headers={**_HEADERS, NUMBER_HEADER: str(number)})
        mark_stream(request)
        self._known[number] = self._status_of(request)
        try:
            await response.prepare(request)
            if not self._gates:
                self._line = self._encode()
            ended = self._gates[transport] = asyncio.Event()
            if "diverts" in request.query:
                self._diverting.add(transport)
            if self._node.alive:
                self._send(transport, _chunk(self._line))
                await ended.wait()
        finally:
            del self._known[number]
            self._gates.pop(transport, None)
            self._diverting.discard(transport)
            transport.abort()
        return response

    def _status_of(self, request: web.Request) -> GateStatus:
        """Return what a gate says of itself. Anyone may subscribe, so only plain names count."""
        address = request.remote or ""
        if not _NAME.fullmatch(name := request.query.get("name", "")):
            return GateStatus(address=address)
        unreachable = request.query.get("unreachable", "").split(",")
        primaries = request.query.get("primaries", "").split(",")
        records = self._node.records.items() if any(unreachable) else ()
        return GateStatus(
            address=address,
            name=name,
            unreachable=tuple(sorted(n for n, r in records if f"{r.host}:{r.port}" in unreachable)),
            lacks_ca="lacks_ca" in request.query,
            has_rival="rival" in request.query,
            primaries=tuple(filter(_NAME.fullmatch, primaries[:_MAX_PRIMARIES])),
        )


def _chunk(line: bytes) -> bytes:
    """Frame a line once for all gates. aiohttp's own writer could wait for a slow one."""
    return b"%x\r\n%b\n\r\n" % (len(line) + 1, line)
