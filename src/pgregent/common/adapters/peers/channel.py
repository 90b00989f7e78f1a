"""The peer channel: one authenticated WebSocket per pair of agents, on the agent's HTTP port.

The agent whose name sorts first connects (dials). A gate or watcher joins as a subscriber: it
dials every agent, and does not count as a peer. Subscribers send only poolers' reports and
agents' introductions.

After a network fault, TCP retransmits only after a pause that is as long as the fault was. So the
dialer keeps opening new connections while its own is stuck, and the first that works replaces it.
In the same way, it replaces a connection whose key is about to be revoked.
"""

import asyncio
import contextlib
import math
import random
import ssl
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Generator, Mapping
from functools import partial

import aiohttp
from aiohttp import web
from yarl import URL

from pgregent.common.adapters import dns, http, round_trips
from pgregent.common.adapters.listener.connection import mark_verified
from pgregent.common.adapters.peers import auth
from pgregent.common.adapters.peers.auth import Role
from pgregent.common.adapters.peers.websocket import CLOSE_TIMEOUT_S, MAX_FRAME_BYTES, Ended, Wire
from pgregent.common.ports.keyring import (
    Key,
    accepted,
    accepted_of_watchers,
    better_key,
    key_for_attempt,
    reload_key,
)
from pgregent.common.ports.peers import (
    Evidence,
    OnEvent,
    PeerClosed,
    PeerConnected,
    PeerMessage,
    SubscriberMessage,
)
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Bug, Refused

PATH = "/pgregent/channel"
MAX_PAYLOAD_BYTES = MAX_FRAME_BYTES - auth.MAC_BYTES
MAX_SUBSCRIBERS = 64
CONNECT_S = 2.0
"""For TCP, TLS and the upgrade to a WebSocket: up to four round trips."""
HANDSHAKE_S = 2.0
RETRY_S = (0.1, 0.2)
STUCK_AFTER_S = 0.7
"""Agents publish at least twice a second."""
PATIENT = "patient"
REPEAT_AFTER_S = 0.3
"""Watchers of release 0.7 take a link for stuck after 0.5 s. They dial without the query PATIENT,
and get each payload once more after this time, unless a newer one has followed."""
REDIAL_S = 0.4
"""The interval between attempts that get no answer. They overlap, each for up to CONNECT_S."""
STALLED_S = 10.0
UNSENT_POLL_S = 0.02
# A subscriber may send nothing, so its kernel never learns that the agent's host lost power.
PEER_SILENCE_S = 10.0
SUBSCRIBER_SILENCE_S = 3.0
REVOKED_S = 25.0
"""A peer has about this long to replace a connection whose key is no longer accepted."""


class _Link:
    """One authenticated connection."""

    def __init__(
        self,
        role: Role,
        name: str,
        wire: Wire,
        session: tuple[auth.Direction, auth.Direction],
        *,
        key: bytes,
        find_better_key: Callable[[], bytes | None] = lambda: None,
    ) -> None:
        self.key = key
        self.find_better_key = find_better_key
        self.role = role
        self.name = name
        self.wire = wire
        self.signer, self.verifier = session
        self.unsent = asyncio.Event()
        self.over = asyncio.Event()
        self.reason = ""
        self.received_at = time.monotonic()
        self.needs_repeats = False
        self.sending_since = math.inf
        self.task = asyncio.current_task()
        self._alarm: asyncio.Timeout | None = None

    def note_receipt(self) -> None:
        self.received_at = time.monotonic()
        if self._alarm is not None and not self._alarm.expired():
            self._alarm.reschedule(asyncio.get_running_loop().time() + self.stuck_in())

    async def wait_unless_stuck(self, tasks: Collection[asyncio.Task[None]]) -> None:
        """Wait for the end of the tasks, or until the link may be stuck. Each frame puts that off,
        so a working link causes no wake-ups of its own."""
        alarm = self._alarm = asyncio.timeout(self.stuck_in())
        try:
            with contextlib.suppress(TimeoutError):
                async with alarm:
                    await asyncio.wait(tasks)
        finally:
            if self._alarm is alarm:
                self._alarm = None

    def stuck_in(self) -> float:
        """Return the seconds until it counts as stuck, in either direction; at most 0 if it is."""
        if self.wire.is_backing_off() or self.find_better_key():
            return 0.0
        return self.received_at + STUCK_AFTER_S - time.monotonic()


class _Hellos:
    """The hellos sent to one member. It keeps the connection whose hello it has read last, and
    closes the others, which can look like a crash here."""

    def __init__(self) -> None:
        self.last_sent_at = -math.inf
        self.open = 0
        """How many connections have sent a hello, and have neither become the link nor ended."""
        self.failures = 0
        """Selects which key to try next."""


class PeerChannel:
    """See ports.peers.Peers. `me` is this agent's name, `key` comes from auth.derive_key; with
    `tls` it dials agents whose port uses TLS."""

    def __init__(
        self,
        me: str,
        key: Key,
        on_event: OnEvent,
        *,
        subscriber: bool = False,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        self._me = me
        self._tls = tls
        self._key = key
        self._on_event = on_event
        self._role = Role.SUBSCRIBER if subscriber else Role.PEER
        self._silence_s = SUBSCRIBER_SILENCE_S if subscriber else PEER_SILENCE_S
        self._peers: dict[str, tuple[str, int]] = {}
        self._links: dict[tuple[Role, str], _Link] = {}
        self._dialers: dict[str, asyncio.Task[None]] = {}
        self._unauthenticated: set[asyncio.Transport] = set()
        self._why: dict[str, str] = {}
        self._last_refusal = ""
        self._hellos: defaultdict[str, _Hellos] = defaultdict(_Hellos)
        self._latest: bytes | None = None
        self._delivered: dict[str, bytes] = {}
        """Each peer's last payload. Every new connection begins with the peer's latest one."""
        self._session: aiohttp.ClientSession | None = None

    def routes(self) -> list[web.RouteDef]:
        """Return what the agent's web application mounts (aiohttp's server)."""
        return [web.get(PATH, self._accept)]

    def publish(self, payload: bytes, skipped: Collection[str] = ()) -> None:
        if self._role is Role.SUBSCRIBER:
            raise Bug("a subscriber of the peer channel does not publish")
        if len(payload) > MAX_PAYLOAD_BYTES:
            raise Bug(f"a payload of {len(payload)} bytes; at most {MAX_PAYLOAD_BYTES} fit")
        self._latest = payload
        for link in self._links.values():
            if link.name not in skipped or link.role is Role.SUBSCRIBER:
                link.unsent.set()
            if link.needs_repeats:
                asyncio.get_running_loop().call_later(REPEAT_AFTER_S, self._repeat, link, payload)

    def _repeat(self, link: _Link, payload: bytes) -> None:
        if payload is self._latest:
            link.unsent.set()

    def report(self, payload: bytes, to: Collection[str]) -> None:
        """As a subscriber, send `payload` to those of these agents that are connected now."""
        self._latest = payload
        for link in self._links.values():
            if link.name in to:
                link.unsent.set()

    def set_peers(self, peers: Mapping[str, tuple[str, int]]) -> None:
        """See ports.peers.Peers. An entry for this agent itself is ignored."""
        before = self._peers
        self._peers = {n: a for n, a in peers.items() if n != self._me}
        for name in before.keys() - self._peers.keys():
            self._drop(name, f"{name} is no longer a member")
            self._why.pop(name, None)
            self._hellos.pop(name, None)
            self._delivered.pop(name, None)
            if self._role is Role.PEER:
                round_trips.forget(name)
        for name in before.keys() & self._peers.keys():
            if self._dials(name) and before[name] != self._peers[name]:
                self._drop(name, f"the address of {name} changed")
        self._start_dialers()

    def reasons(self) -> Mapping[str, str]:
        """Tell for each peer that is not connected why, in one sentence."""
        absent = [n for n in self._peers if (Role.PEER, n) not in self._links]
        return {name: self._why_absent(name) for name in absent}

    async def start(self) -> None:
        """Begin to dial; before this, nothing is sent or accepted."""
        connector = http.connector(self._tls, force_close=True)
        trace = aiohttp.TraceConfig()
        trace.on_request_redirect.append(_refuse_redirect)
        self._session = aiohttp.ClientSession(
            connector=connector, cookie_jar=aiohttp.DummyCookieJar(), trace_configs=[trace]
        )
        self._start_dialers()

    async def close(self) -> None:
        """Say goodbye to every peer and free everything, within about a second."""
        session = self._session
        self._session = None
        if session is None:
            return
        tasks = [link.task for link in self._links.values() if link.task]
        tasks += self._dialers.values()
        for link in list(self._links.values()):
            self._end(link, Evidence.LOCAL, f"{self._me} is stopping")
        for dialer in self._dialers.values():
            dialer.cancel()
        self._dialers.clear()
        for transport in list(self._unauthenticated):
            transport.abort()
        if tasks:
            await asyncio.wait(tasks, timeout=2 * CLOSE_TIMEOUT_S)
        await session.close()

    # Dialing

    def _dials(self, name: str) -> bool:
        return self._role is Role.SUBSCRIBER or self._me < name

    def _start_dialers(self) -> None:
        if self._session is None:
            return
        for name in self._peers:
            if self._dials(name) and name not in self._dialers:
                dialer = asyncio.create_task(self._dial_forever(self._session, name))
                dialer.add_done_callback(_report)
                self._dialers[name] = dialer

    def _drop(self, name: str, reason: str) -> None:
        if link := self._links.get((Role.PEER, name)):
            self._end(link, Evidence.LOCAL, reason)
        if dialer := self._dialers.pop(name, None):
            dialer.cancel()

    async def _dial_forever(self, session: aiohttp.ClientSession, name: str) -> None:
        host, port = self._peers[name]

        async def attempt() -> None:
            if reason := await self._dial(session, name, host, port):
                self._why[name] = f"{name} at {host}:{port}: {reason}"

        running: set[asyncio.Task[None]] = set()
        async with asyncio.TaskGroup() as group:
            while True:
                if (link := self._working_link(name)) is None:
                    running.add(group.create_task(attempt()))
                    await asyncio.wait(running, timeout=REDIAL_S)
                elif running:  # After a change of address, the link can be the previous dialer's.
                    await link.wait_unless_stuck(running)
                running = {task for task in running if not task.done()}
                if not running:
                    await asyncio.sleep(random.uniform(*RETRY_S))

    def _working_link(self, name: str) -> _Link | None:
        link = self._links.get((Role.PEER, name))
        return link if link is not None and link.stuck_in() > 0 else None

    async def _dial(self, session: aiohttp.ClientSession, name: str, host: str, port: int) -> str:
        """Open a connection and run it to its end. Return why it ended; "" if it was not needed."""
        scheme = "http" if self._tls is None else "https"
        await dns.resolve_first([host])
        began = time.monotonic()
        try:
            async with asyncio.timeout(_attempt_limit(CONNECT_S)):
                ws = await session.ws_connect(
                    URL.build(scheme=scheme, host=host, port=port, path=PATH, query_string=PATIENT),
                    # Type checkers do not see the parameters of ClientWSTimeout.
                    timeout=aiohttp.ClientWSTimeout(ws_close=CLOSE_TIMEOUT_S),  # pyright: ignore
                    autoping=False,
                    autoclose=False,
                    max_msg_size=MAX_FRAME_BYTES + 1,
                )
        except TimeoutError:
            return f"no answer within {_attempt_limit(CONNECT_S):g} s"
        except (aiohttp.ClientError, OSError, ValueError) as error:
            return f"could not connect ({error})"
        try:
            wire = Wire(ws, ws.get_extra_info("socket"))
        except OSError as error:
            await ws.close()
            return f"could not connect ({error})"
        reason = f"{self._me} closed the connection"
        try:
            if (link := await self._handshake(name, wire, began)) is None:
                return ""
            reason = await self._serve(link)
        except (Ended, Refused, ConnectionError) as error:
            reason = str(error)
        finally:
            await wire.close(reason)
        return reason

    async def _handshake(self, name: str, wire: Wire, began: float) -> _Link | None:
        """Return the new link; None if another connection makes this one unnecessary."""
        hellos = self._hellos[name]
        challenge = await wire.receive(_attempt_limit(HANDSHAKE_S))
        present = self._links.get((Role.PEER, name))
        failures = hellos.failures
        key = (present and present.find_better_key()) or await key_for_attempt(self._key, failures)
        hello = auth.make_hello(key, auth.Hello(name=self._me, to=name, role=self._role), challenge)
        # A hello from before this attempt has had two round trips for its welcome. Later ones have
        # not, and overtaking them could go on forever.
        if self._working_link(name) is not None or hellos.last_sent_at > began:
            return None
        hellos.last_sent_at = sent_at = time.monotonic()
        hellos.open += 1
        try:
            await wire.send(hello)
            # The member may use this connection from now on, and would take a reset for a crash.
            # So it stays open until the member closes it, or has given up on it.
            patience_s = HANDSHAKE_S + PEER_SILENCE_S
            auth.check_welcome(key, challenge, hello, await wire.receive(patience_s))
            if hellos.last_sent_at != sent_at:
                await wire.discard_until_closed(patience_s)
                return None
        except Ended, Refused:
            if hellos.last_sent_at == sent_at:
                hellos.failures = failures + 1
            raise
        finally:
            hellos.open -= 1
        session = auth.dialer_session(key, challenge, hello)
        better = partial(better_key, self._key, key, name)
        return _Link(Role.PEER, name, wire, session, key=key, find_better_key=better)

    # Accepting

    async def _accept(self, request: web.Request) -> web.StreamResponse:
        if self._session is None:
            raise web.HTTPServiceUnavailable(text="the agent is starting or stopping\n")
        ws = web.WebSocketResponse(
            timeout=CLOSE_TIMEOUT_S,
            autoping=False,
            autoclose=False,
            compress=False,
            max_msg_size=MAX_FRAME_BYTES + 1,
        )
        try:
            await ws.prepare(request)
            transport = request.transport
            if transport is None:
                raise ConnectionResetError
            wire = Wire(ws, transport.get_extra_info("socket"))
        except OSError:
            return web.Response(status=400)  # The peer has hung up, and will not read this.
        reason = f"{self._me} closed the connection"
        try:
            with self._track_unauthenticated(transport):
                link = await self._authenticate(wire)
            mark_verified(request)
            link.needs_repeats = link.role is Role.SUBSCRIBER and PATIENT not in request.query
            reason = await self._serve(link)
        except Refused as error:
            reason = str(error)
            self._last_refusal = f"a connection from {request.remote} was rejected: {reason}"
        except (Ended, ConnectionError) as error:
            reason = str(error)
        finally:
            await wire.close(reason)
        return ws

    @contextlib.contextmanager
    def _track_unauthenticated(self, transport: asyncio.Transport) -> Generator[None]:
        self._unauthenticated.add(transport)
        try:
            yield
        finally:
            self._unauthenticated.discard(transport)

    async def _authenticate(self, wire: Wire) -> _Link:
        challenge = auth.make_challenge()
        await wire.send(challenge)
        frame = await wire.receive(HANDSHAKE_S)
        holds = partial(auth.is_hello_of, challenge=challenge, frame=frame)
        if not any(map(holds, accepted_of_watchers(self._key))):
            await reload_key(self._key)
        key = next(filter(holds, accepted_of_watchers(self._key)), accepted(self._key)[0])
        hello = auth.check_hello(key, challenge, frame)
        if hello.role is Role.PEER and key not in accepted(self._key):
            raise Refused("wrong key: a member also needs the superuser's password of the others")
        self._check_claim(hello)
        await wire.send(auth.make_welcome(key, challenge, frame))
        session = auth.acceptor_session(key, challenge, frame)
        return _Link(hello.role, hello.name, wire, session, key=key)

    def _check_claim(self, hello: auth.Hello) -> None:
        if hello.to != self._me:
            raise Refused(f"this is {self._me}, not {hello.to}: correct the address of {hello.to}")
        if hello.role is Role.SUBSCRIBER:
            known = sum(role is Role.SUBSCRIBER for role, _ in self._links)
            if known >= MAX_SUBSCRIBERS and (hello.role, hello.name) not in self._links:
                raise Refused(f"{known} subscribers are connected already")
        elif hello.name not in self._peers:
            raise Refused(f"{hello.name} is not a member known to {self._me}")
        elif self._dials(hello.name):
            raise Refused(f"{self._me} connects to {hello.name}, not the other way round")

    # An authenticated connection

    async def _serve(self, link: _Link) -> str:
        """Run the connection to its end; return why it ended."""
        if self._session is None:
            raise Refused(f"{self._me} is stopping")
        key = (link.role, link.name)
        if older := self._links.get(key):
            self._end(older, Evidence.LOCAL, f"replaced by a newer connection of {link.name}")
        self._links[key] = link
        if link.role is Role.PEER:
            round_trips.note(link.name, *link.wire.round_trip())
            self._on_event(PeerConnected(link.name))
        if self._latest is not None and self._role is Role.PEER:
            link.unsent.set()
        over = asyncio.create_task(link.over.wait())
        works = (self._receive(link), self._send(link), self._end_when_stalled(link))
        tasks = [asyncio.create_task(work) for work in works]
        try:
            done, _ = await asyncio.wait([over, *tasks], return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
        finally:
            self._end(link, Evidence.LOCAL, f"{self._me} closed the connection")
            for task in (over, *tasks):
                task.cancel()
            await asyncio.wait([over, *tasks])
        return link.reason

    def _end(self, link: _Link, evidence: Evidence, reason: str) -> None:
        if link.over.is_set():
            return
        link.over.set()
        link.reason = reason
        del self._links[link.role, link.name]
        if link.role is Role.PEER:
            self._why[link.name] = reason
            if evidence is not Evidence.LOCAL:
                self._delivered.pop(link.name, None)
            self._on_event(PeerClosed(name=link.name, evidence=evidence, reason=reason))

    async def _receive(self, link: _Link) -> None:
        try:
            # Otherwise redialing a peer that has stopped publishing would make it look alive.
            repeated = self._delivered.get(link.name)
            while True:
                payload = link.verifier.verify(await link.wire.receive(None))
                if link.over.is_set():
                    return  # Its successor may have delivered newer payloads.
                link.note_receipt()
                if link.role is Role.SUBSCRIBER:
                    is_member = link.key in accepted(self._key)
                    self._on_event(SubscriberMessage(link.name, payload, is_member))
                elif payload != repeated:
                    self._delivered[link.name] = payload
                    repeated = None
                    self._on_event(PeerMessage(link.name, payload, link.received_at))
        except Ended as end:
            self._end(link, self._evidence_of(link, end), str(end))
        except Refused as refusal:
            self._end(link, Evidence.LOCAL, str(refusal))

    def _evidence_of(self, link: _Link, end: Ended) -> Evidence:
        """Return what the end of a link says about the peer. A live one also closes a connection
        that it has replaced, or given up on. If its close frame is lost, only its kernel's reset
        arrives."""
        if link.name in self._hellos and self._hellos[link.name].open:
            return Evidence.LOCAL
        is_given_up = time.monotonic() - link.received_at > 0.8 * PEER_SILENCE_S
        if is_given_up and end.evidence is Evidence.PEER_CLOSED:
            return Evidence.TIMEOUT
        return end.evidence

    async def _send(self, link: _Link) -> None:
        try:
            while True:
                await link.unsent.wait()
                link.sending_since = time.monotonic()
                while link.wire.unsent_bytes():  # noqa: ASYNC110 (there is no event for it)
                    await asyncio.sleep(UNSENT_POLL_S)
                link.unsent.clear()
                await link.wire.send(link.signer.sign(self._latest or b""))
                link.sending_since = math.inf
        except ConnectionError:
            # The peer's last frame may still be unread: let the receiver report the reason.
            await link.over.wait()

    async def _end_when_stalled(self, link: _Link) -> None:
        """End a link on which nothing comes or nothing leaves, or a peer's whose key is revoked. A
        timeout for each frame would cost as much as the frame."""
        silence_s = self._silence_s if link.role is Role.PEER else math.inf
        accepted_at = time.monotonic()
        while True:
            now = time.monotonic()
            if link.role is Role.SUBSCRIBER or link.key in accepted(self._key):
                accepted_at = now
            elif now - accepted_at > REVOKED_S:
                return self._end(link, Evidence.LOCAL, "the connection's key was revoked")
            to_receive = link.received_at + silence_s - now
            to_send = min(link.sending_since, now) + STALLED_S - now
            if to_receive <= 0:
                return self._end(link, Evidence.TIMEOUT, f"silent for {silence_s:g} s")
            if to_send <= 0:
                why = f"nothing could be sent for {STALLED_S:g} s"
                return self._end(link, Evidence.TIMEOUT, why)
            await asyncio.sleep(min(to_receive, to_send))

    def _why_absent(self, name: str) -> str:
        if self._dials(name):
            return self._why.get(name, f"{name} has not been reached yet")
        sentence = self._why.get(name) or f"{name} has not connected to {self._me} yet"
        return f"{sentence} ({self._last_refusal})" if self._last_refusal else sentence


def _attempt_limit(seconds: float) -> float:
    """Apply the timeout factor only up to a limit: attempts overlap, and each holds a socket."""
    return min(time_limit(seconds), PEER_SILENCE_S)


async def _refuse_redirect(*_: object) -> None:
    raise aiohttp.ClientError("the peer answered with a redirect: it is not a pgregent agent")


def _report(task: asyncio.Task[None]) -> None:
    if not task.cancelled() and (error := task.exception()):
        context = {"message": "the peer channel stopped dialing", "exception": error}
        task.get_loop().call_exception_handler(context)
