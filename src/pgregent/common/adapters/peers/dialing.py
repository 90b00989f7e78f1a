"""Opens the peer channel's connections, and replaces those that have ended or are stuck.

After a network fault, TCP retransmits only after a pause that is as long as the fault was. So the
dialer keeps opening new connections while its own is stuck, and the first that works replaces it.
In the same way, it replaces a connection whose key is about to be revoked.
"""

import asyncio
import math
import random
import ssl
import time
from collections import defaultdict
from collections.abc import Collection
from functools import partial

import aiohttp
from yarl import URL

from pgregent.common.adapters import dns, http
from pgregent.common.adapters.peers import auth, timers
from pgregent.common.adapters.peers.auth import Role
from pgregent.common.adapters.peers.link import Link
from pgregent.common.adapters.peers.links import Links
from pgregent.common.adapters.peers.own_end import OwnEnd
from pgregent.common.adapters.peers.websocket import (
    CLOSE_TIMEOUT_S,
    MAX_FRAME_BYTES,
    PATH,
    PATIENT,
    Ended,
    Wire,
)
from pgregent.common.ports.keyring import better_key, key_for_attempt
from pgregent.common.ports.peers import Evidence
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused


class _Hellos:
    """The hellos sent to one member. That member keeps the connection whose hello it has read last,
    and closes the others, which can look like a crash here."""

    def __init__(self) -> None:
        self.last_sent_at = -math.inf
        self.open = 0
        """How many connections have sent a hello, and have neither become the link nor ended."""
        self.failures = 0
        """How many hellos have failed, which selects the key to try next."""


class Dialer:
    """Keeps a link with each member that this end dials. With `tls`, their ports use TLS."""

    def __init__(self, own: OwnEnd, links: Links, tls: ssl.SSLContext | None) -> None:
        self._own = own
        self._links = links
        self._tls = tls
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._hellos: defaultdict[str, _Hellos] = defaultdict(_Hellos)
        self._session: aiohttp.ClientSession | None = None

    def start(self) -> None:
        """Begin to dial."""
        connector = http.connector(self._tls, force_close=True)
        trace = aiohttp.TraceConfig()
        trace.on_request_redirect.append(_refuse_redirect)
        self._session = aiohttp.ClientSession(
            connector=connector, cookie_jar=aiohttp.DummyCookieJar(), trace_configs=[trace]
        )
        self.dial_peers()

    async def close(self, others: Collection[asyncio.Task[object]]) -> None:
        """Stop dialing. The dialers' tasks and the `others` get about a second to end."""
        session = self._session
        self._session = None
        tasks = [*others, *self._tasks.values()]
        for task in self._tasks.values():
            task.cancel()
        self._tasks.clear()
        if tasks:
            await asyncio.wait(tasks, timeout=2 * CLOSE_TIMEOUT_S)
        if session is not None:
            await session.close()

    def forget(self, name: str) -> None:
        """Forget the hellos to a former member."""
        self._hellos.pop(name, None)

    def dial_peers(self) -> None:
        """Begin to dial each member that this end should dial, and does not yet."""
        if self._session is None:
            return
        for name in self._own.peers:
            if self._own.dials(name) and name not in self._tasks:
                dialer = asyncio.create_task(self._dial_forever(self._session, name))
                dialer.add_done_callback(_report)
                self._tasks[name] = dialer

    def drop(self, name: str, reason: str) -> None:
        """End the link with a member, and stop dialing it."""
        if link := self._links.of_peer(name):
            self._links.end(link, Evidence.LOCAL, reason)
        if dialer := self._tasks.pop(name, None):
            dialer.cancel()

    async def _dial_forever(self, session: aiohttp.ClientSession, name: str) -> None:
        """Dial a member whenever there is no working link with it."""
        host, port = self._own.peers[name]

        async def attempt() -> None:
            if reason := await self._dial(session, name, host, port):
                self._links.why_absent[name] = f"{name} at {host}:{port}: {reason}"

        running: set[asyncio.Task[None]] = set()
        async with asyncio.TaskGroup() as group:
            while True:
                if (link := self._working_link(name)) is None:
                    running.add(group.create_task(attempt()))
                    await asyncio.wait(running, timeout=timers.REDIAL_S)
                elif running:  # After a change of address, the link can be the previous dialer's.
                    await link.wait_unless_stuck(running)
                running = {task for task in running if not task.done()}
                if not running:
                    await asyncio.sleep(random.uniform(*timers.RETRY_S))

    def _working_link(self, name: str) -> Link | None:
        """Return the link with a member, unless it is stuck."""
        link = self._links.of_peer(name)
        return link if link is not None and link.stuck_in() > 0 else None

    async def _dial(self, session: aiohttp.ClientSession, name: str, host: str, port: int) -> str:
        """Open a connection and run it to its end. Return why it ended; "" if it was not needed."""
        scheme = "http" if self._tls is None else "https"
        await dns.resolve_first([host])
        began = time.monotonic()
        try:
            async with asyncio.timeout(_attempt_limit(timers.CONNECT_S)):
                ws = await session.ws_connect(
                    URL.build(scheme=scheme, host=host, port=port, path=PATH, query_string=PATIENT),
                    # Type checkers do not see the parameters of ClientWSTimeout.
                    timeout=aiohttp.ClientWSTimeout(ws_close=CLOSE_TIMEOUT_S),  # pyright: ignore
                    autoping=False,
                    autoclose=False,
                    max_msg_size=MAX_FRAME_BYTES + 1,
                )
        except TimeoutError:
            return f"no answer within {_attempt_limit(timers.CONNECT_S):g} s"
        except (aiohttp.ClientError, OSError, ValueError) as error:
            return f"could not connect ({error})"
        try:
            wire = Wire(ws, ws.get_extra_info("socket"))
        except OSError as error:
            await ws.close()
            return f"could not connect ({error})"
        reason = f"{self._own.name} closed the connection"
        try:
            if (link := await self._handshake(name, wire, began)) is None:
                return ""
            reason = await self._links.serve(link)
        except (Ended, Refused, ConnectionError) as error:
            reason = str(error)
        finally:
            await wire.close(reason)
        return reason

    async def _handshake(self, name: str, wire: Wire, began: float) -> Link | None:
        """Prove the key to a member, and return the new link; None if another connection makes this
        one unnecessary. Raises Ended and Refused."""
        hellos = self._hellos[name]
        challenge = await wire.receive(_attempt_limit(timers.HANDSHAKE_S))
        present = self._links.of_peer(name)
        failures = hellos.failures
        own = self._own
        key = (present and present.find_better_key()) or await key_for_attempt(own.key, failures)
        hello = auth.make_hello(key, auth.Hello(name=own.name, to=name, role=own.role), challenge)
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
            patience_s = timers.HANDSHAKE_S + timers.PEER_SILENCE_S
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
        better = partial(better_key, own.key, key, name)
        return Link(
            Role.PEER,
            name,
            wire,
            session,
            key=key,
            find_better_key=better,
            is_being_replaced=lambda: hellos.open > 0,
        )


def _attempt_limit(seconds: float) -> float:
    """Return the time limit for one step of an attempt."""
    # Attempts overlap, and each holds a socket, so the timeout factor has a limit.
    return min(time_limit(seconds), timers.PEER_SILENCE_S)


async def _refuse_redirect(*_: object) -> None:
    """Fail an attempt whose answer is a redirect."""
    raise aiohttp.ClientError("the peer answered with a redirect: it is not a pgregent agent")


def _report(task: asyncio.Task[None]) -> None:
    """Pass the error that has ended a dialer's task to the loop's handler."""
    if not task.cancelled() and (error := task.exception()):
        context = {"message": "the peer channel stopped dialing", "exception": error}
        task.get_loop().call_exception_handler(context)
