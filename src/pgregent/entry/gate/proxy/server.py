"""pgregent's built-in entry point: clients connect here and reach the primary of the current term.

The gate does not choose the primary: its caller sets the `Routes`. It runs on uvloop or on plain
asyncio, in one event loop; other threads must not call it.
"""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Collection, Coroutine
from dataclasses import dataclass

from pgregent.common.adapters import dns
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.core.routing.routes import Address, Routes
from pgregent.entry.connections import dial, tune, wait_for_response
from pgregent.entry.gate.proxy.hold import Client, Holder, HoldTimeout, read_packet
from pgregent.entry.gate.proxy.protocol import Kind, Packet
from pgregent.entry.gate.proxy.sockets import (
    accept,
    listen,
    listen_addresses,
    raise_descriptor_limit,
)
from pgregent.entry.gate.proxy.splice import Splice
from pgregent.entry.route_table import Port, RouteTable

log = logging.getLogger("pgregent")

_FIRST_HOLD_SECONDS = 30.0
_LOST_STANDBY_SECONDS = 2.0
_ACCEPT_AGAIN_SECONDS = 0.1
_OTHER_DESCRIPTORS = 64
_DESCRIPTORS_PER_SESSION = 2
_SWEEP_SESSIONS = 500
_HAND_OVER_EVERY_SECONDS = 0.005


@dataclass(frozen=True, slots=True, kw_only=True)
class Session:
    """A session between two processes of the gate. `term` is that in which it began."""

    client: socket.socket
    server: socket.socket
    port: Port
    target: Address
    term: int
    has_tls: bool


class Gate:
    """Serves the read-write and the read-only port. A client waits up to `hold_timeout` seconds for
    a server before it gets an error. `connect_timeout` limits one TCP connection attempt. A peer is
    dead after leaving data unacknowledged for `dead_after` seconds. If `max_sessions` is None, only
    the number of file descriptors limits the sessions. If `hold_timeout` is None, the agents'
    value applies. `pooler_port` is that of the members' PgBouncers."""

    def __init__(
        self,
        *,
        hold_timeout: float | None = None,
        connect_timeout: float = 1.0,
        dead_after: float = 30.0,
        max_sessions: int | None = None,
        pooler_port: int = 0,
    ) -> None:
        self._connect_timeout = connect_timeout
        self._dead_after = dead_after
        self._max_sessions = max_sessions
        # Longer than an attempt takes, so that a silent server still counts as failing after it.
        self._table = RouteTable(failure_seconds=2 * connect_timeout, pooler_port=pooler_port)
        self._own_hold_timeout = hold_timeout
        self._agents_hold_timeout = 0.0
        first_hold = _FIRST_HOLD_SECONDS if hold_timeout is None else hold_timeout
        self._holder = Holder(
            table=self._table, hold_timeout=first_hold, connect_timeout=connect_timeout
        )
        self._probes: dict[tuple[Address, float], asyncio.Task[None]] = {}
        self._clients: set[Client] = set()
        self._keys: dict[bytes, Client] = {}
        self._listeners: dict[socket.socket, Port] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._accepting: list[asyncio.Task[None]] = []
        self._empty = asyncio.Event()

    async def start(
        self,
        rw: Address,
        ro: Address | None,
        *,
        pooled: Address | None = None,
        inherited: Collection[socket.socket] = (),
    ) -> None:
        """Listen on these addresses (port 0: any free one) and serve. `inherited` are the listeners
        of the previous process. Raises Refused."""
        descriptors = raise_descriptor_limit() - _OTHER_DESCRIPTORS
        limit = max(1, descriptors // _DESCRIPTORS_PER_SESSION)
        self._room = asyncio.Semaphore(self._max_sessions or limit)
        try:
            for port, address in ((Port.RW, rw), (Port.RO, ro), (Port.POOLED, pooled)):
                for one in listen_addresses(address) if address is not None else ():
                    self._listeners[await listen(one, inherited)] = port
        except BaseException:
            await self.close()
            raise
        for unused in set(inherited) - self._listeners.keys():
            unused.close()
        for listener, port in self._listeners.items():
            log.info("listening on %s port %d (%s)", *listener.getsockname()[:2], port.value)
            self._accepting.append(self._spawn(self._accept(port, listener)))
        self._spawn(self._sweep())

    async def adopt(self, session: Session) -> None:
        """Continue a session of the previous process."""
        await self._room.acquire()
        client = Client(port=session.port, sock=session.client, server=session.server)
        self._clients.add(client)
        self._holder.set_target(client, session.target)
        client.term = session.term
        if client.port is Port.RW:
            self._table.keep_writers(session.target, session.term)
        with contextlib.suppress(OSError):
            splice = await self._join(client, b"", has_tls=session.has_tls, reads_key=False)
            if not self._table.may_stay(client.port, session.target, session.term):
                splice.abort()

    async def hand_over(self, limit: float) -> list[Session]:
        """Stop accepting, and return the sessions for the next process. New clients wait in the
        listeners' queues. Those that cannot be passed on within `limit` seconds stay: clients
        without a server, and sessions whose client or server does not read."""
        for task in self._accepting:
            task.cancel()
        await asyncio.gather(*self._accepting, return_exceptions=True)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(limit / 2):
                while self.sessions < len(self._clients):  # noqa: ASYNC110
                    await asyncio.sleep(_HAND_OVER_EVERY_SECONDS)
        sessions: list[Session] = []
        deadline = asyncio.get_running_loop().time() + limit
        while self.sessions and asyncio.get_running_loop().time() < deadline:
            for client in tuple(self._clients):
                if client.splice and client.target and (sockets := client.splice.detach()):
                    session = Session(
                        client=sockets[0],
                        server=sockets[1],
                        port=client.port,
                        target=client.target,
                        term=client.term,
                        has_tls=client.tls_server is not None,
                    )
                    sessions.append(session)
                    await asyncio.sleep(0)  # This closes the originals of the copied descriptors.
            await asyncio.sleep(_HAND_OVER_EVERY_SECONDS)
        return sessions

    async def drain(self, limit: float) -> None:
        """Go on serving until there is no session, but for at most `limit` seconds."""
        self._empty.clear()
        if self._clients:
            log.info("waiting up to %g s for %d sessions to end", limit, len(self._clients))
            await wait_at_most(self._empty, limit)

    async def close(self) -> None:
        """Stop listening and end every session at once."""
        tasks = tuple(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for listener in self._listeners:
            listener.close()
        for client in tuple(self._clients):
            if client.splice is not None:
                client.splice.abort()
        self._empty.clear()
        if self._clients:
            await self._empty.wait()

    @property
    def listeners(self) -> list[socket.socket]:
        return list(self._listeners)

    @property
    def routes(self) -> Routes:
        return self._table.routes

    @property
    def rejected(self) -> int:
        """The number of clients that have got no server."""
        return self._holder.rejected

    def set_number(self, number: int) -> None:
        """See `RouteTable.number`."""
        self._table.number = number

    @property
    def sessions(self) -> int:
        """The number of clients that are connected to a server."""
        return sum(client.splice is not None for client in self._clients)

    @property
    def held(self) -> int:
        """The number of clients that are waiting for a server."""
        return len(self._holder.held)

    def suggest_hold_timeout(self, seconds: float) -> None:
        """Hold new clients for as long as the agents say, unless this gate has its own timeout.
        In either case, sessions wait that long for a silent primary."""
        if self._own_hold_timeout is None:
            self._holder.hold_timeout = seconds
        if seconds == self._agents_hold_timeout:
            return
        self._agents_hold_timeout = seconds
        for client in self._clients:
            if client.splice is not None:
                client.splice.tolerate_silent_server(self._tolerated_silence)

    def set_routes(self, routes: Routes) -> None:
        """Use `routes` from now on. Sessions that they do not allow are closed before this method
        returns, and held clients proceed at once. Equal routes change nothing."""
        if routes == self._table.routes:
            return
        if (text := _describe(routes)) != _describe(self._table.routes):
            log.info("%s", text)
        self._table.change(routes)
        for client in tuple(self._clients):
            if client.splice is None or client.target is None:
                continue
            if not self._table.may_stay(client.port, client.target, client.term):
                client.splice.abort()
        self._holder.routes_changed()
        primary = () if routes.primary is None else (routes.primary,)
        dns.prefetch(host for host, _ in (*primary, *routes.standbys))
        self._update_probes()

    def _update_probes(self) -> None:
        wanted = {(server, self._lost_after(server)) for server in self._table.unconfirmed()}
        for probe in self._probes.keys() - wanted:
            self._probes.pop(probe).cancel()
        for probe in wanted - self._probes.keys():
            self._probes[probe] = self._spawn(self._close_sessions_if_lost(*probe))

    def _lost_after(self, server: Address) -> float:
        # While an agent is heard, the gate's own network works, and readers have another server.
        if self._table.routes.heard and not self._table.depends_on_last_primary(server):
            return time_limit(_LOST_STANDBY_SECONDS)
        return self._tolerated_silence

    @property
    def _tolerated_silence(self) -> float:
        """Return the seconds for which a silent primary may still resume with its sessions."""
        return max(self._dead_after, self._holder.hold_timeout, self._agents_hold_timeout)

    async def _close_sessions_if_lost(self, server: Address, limit: float) -> None:
        """Probe a server while it has sessions. No new term may ever come to close them."""
        await asyncio.sleep(self._connect_timeout)
        while True:
            try:
                # A server that is only remembered may get its first session later.
                if self._sessions_on(server):
                    async with asyncio.timeout(limit):
                        await wait_for_response(server, self._connect_timeout)
            except TimeoutError:
                log.warning("closing the sessions on %s:%d: no response for %g s", *server, limit)
                for splice in self._sessions_on(server):
                    splice.abort()
            await asyncio.sleep(limit / 2)

    def _sessions_on(self, server: Address) -> list[Splice]:
        return [c.splice for c in self._clients if c.splice is not None and c.target == server]

    def _spawn(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _accept(self, port: Port, listener: socket.socket) -> None:
        while True:
            try:
                sock = await accept(listener)
            except OSError:
                # Out of descriptors or memory: clients wait in the kernel's backlog meanwhile.
                await asyncio.sleep(_ACCEPT_AGAIN_SECONDS)
                continue
            try:
                await self._room.acquire()
            except BaseException:
                sock.close()
                raise
            client = Client(port=port, sock=sock)
            self._clients.add(client)
            self._spawn(self._serve(client))

    async def _serve(self, client: Client) -> None:
        try:
            tune(client.sock)
            await self._begin(client)
        except OSError:
            pass  # the client disconnected, or sent no startup packet in time
        finally:
            if client.splice is None:
                client.drop_server()
                client.sock.close()
                self._end(client)

    async def _begin(self, client: Client) -> None:
        """Answer the client's first packets, up to the one that begins its session."""
        while (packet := await read_packet(client)) is not None:
            if packet.kind is Kind.CANCEL:
                client.drop_server()
                await self._cancel(client.port, packet)
                return
            try:
                answer = await self._holder.reach(client, packet)
            except HoldTimeout:
                await self._holder.send_error(client, packet)
                return
            if packet.kind is not Kind.NEGOTIATION or answer != b"N":
                is_readable = packet.kind is Kind.STARTUP
                await self._join(client, answer, has_tls=not is_readable, reads_key=is_readable)
                return
            await asyncio.get_running_loop().sock_sendall(client.sock, answer)

    async def _join(
        self, client: Client, answer: bytes, *, has_tls: bool, reads_key: bool
    ) -> Splice:
        assert client.server is not None and client.target is not None
        if client.port is not Port.RW and has_tls:
            client.tls_server = client.target
            self._table.count_tls_session(client.target, 1)

        def remember(key: bytes) -> None:
            client.key = key
            self._keys[key] = client

        client.splice = Splice(
            client=client.sock,
            server=client.server,
            greeting=answer,
            on_end=lambda: self._end(client),
            on_key=remember if reads_key else None,
            drain_seconds=self._dead_after,
        )
        client.splice.tolerate_silent_server(self._tolerated_silence)
        await client.splice.open()
        return client.splice

    def _end(self, client: Client) -> None:
        if client not in self._clients:
            return
        self._clients.remove(client)
        if client.tls_server is not None:
            self._table.count_tls_session(client.tls_server, -1)
        self._holder.set_target(client, None)
        if client.key is not None and self._keys.get(client.key) is client:
            del self._keys[client.key]
        self._room.release()
        if not self._clients:
            self._empty.set()

    async def _cancel(self, port: Port, packet: Packet) -> None:
        """Forward a CancelRequest to the server that issued its key, or to all servers if the key
        was issued under TLS, where the gate cannot read it. Returns when the servers have closed
        the connections: by then they have acted on the request.

        A CancelRequest under TLS looks like a session here: `RouteTable.pick` finds its server.
        """
        holder = self._keys.get(packet.cancel_key)
        if holder is not None and holder.target is not None:
            servers = {holder.target}
        else:
            servers = self._table.servers(port)
        await asyncio.gather(*(self._cancel_at(server, packet.data) for server in servers))

    async def _cancel_at(self, server: Address, request: bytes) -> None:
        loop = asyncio.get_running_loop()
        with contextlib.suppress(OSError):
            sock = await dial(server, time_limit(self._connect_timeout))
            with contextlib.closing(sock):
                async with asyncio.timeout(time_limit(self._connect_timeout)):
                    await loop.sock_sendall(sock, request)
                    await loop.sock_recv(sock, 1)

    async def _sweep(self) -> None:
        while True:
            await asyncio.sleep(self._dead_after / 4)
            for number, client in enumerate(tuple(self._clients)):
                if number % _SWEEP_SESSIONS == 0:
                    await asyncio.sleep(0)
                if client.splice is not None:
                    client.splice.abort_if_dead(self._dead_after)


def _describe(routes: Routes) -> str:
    if routes.primary is None:
        return f"holding new connections: {routes.reason}{routes.lag_note}"
    host, port = routes.primary
    if routes.is_remembered:
        return f"no news of the primary, so clients still go to {host}:{port} (term {routes.term})"
    return f"the primary is {host}:{port} (term {routes.term}){routes.lag_note}"
