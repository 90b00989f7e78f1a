"""Holds clients that have no server yet: tries servers until one answers, or sends an error."""

import asyncio
import logging
import os
import socket
from dataclasses import dataclass

from pgregent.common.ports.time_limits import time_limit
from pgregent.core.routing.routes import Address
from pgregent.entry.connections import dial
from pgregent.entry.gate.proxy import protocol
from pgregent.entry.gate.proxy.protocol import Kind, Packet
from pgregent.entry.gate.proxy.splice import Splice
from pgregent.entry.route_table import Port, RouteTable

log = logging.getLogger("pgregent")

_RETRY_SECONDS = 0.025
_FIRST_PACKET_SECONDS = 60.0  # PostgreSQL's default authentication_timeout
_ERROR_TIMEOUT_SECONDS = 2.0
_REPLY_BYTES = 65_536


def _reason(error: OSError) -> str:
    # uvloop and asyncio word a refusal differently; a failed name look-up has a negative errno.
    number = error.errno or 0
    return os.strerror(number) if number > 0 else str(error)


class HoldTimeout(Exception):
    """The hold timeout passed without an answer from a server."""


@dataclass(slots=True, eq=False, kw_only=True)
class Client:
    """A client from accept to close. `target` is its server, or the one being tried; `term` is the
    term of the routes when `target` was chosen."""

    port: Port
    sock: socket.socket
    server: socket.socket | None = None
    splice: Splice | None = None
    target: Address | None = None
    term: int = 0
    key: bytes | None = None
    tls_server: Address | None = None
    scope: asyncio.Timeout | None = None
    gone: bool = False

    def interrupt(self) -> None:
        """If the client is held, make `Holder.reach` recheck its target and its connection."""
        if self.scope is not None and not self.scope.expired():
            self.scope.reschedule(0)

    def drop_server(self) -> None:
        """Close the connection to the server, if there is one that is not spliced."""
        if self.server is not None:
            self.server.close()
            self.server = None


async def read_packet(client: Client) -> Packet | None:
    """Read the next packet; None at EOF. Raises OSError, including TimeoutError."""
    loop = asyncio.get_running_loop()
    data = b""
    async with asyncio.timeout(_FIRST_PACKET_SECONDS):
        while chunk := await loop.sock_recv(client.sock, protocol.MAX_STARTUP_BYTES):
            data += chunk
            packet = protocol.parse(data)
            if packet is not None:
                return packet
    return None


class Holder:
    """Obtains a server's first response for each client. Until then the client receives at most a
    "no" to its SSLRequest, so its packet can be tried on one server after another."""

    def __init__(self, *, table: RouteTable, hold_timeout: float, connect_timeout: float) -> None:
        self.held: set[Client] = set()
        self._table = table
        self.hold_timeout = hold_timeout
        self._connect_timeout = connect_timeout
        self._changed = asyncio.Event()
        self.rejected = 0
        self._logged: dict[Port, str] = {}
        """The last cause of a rejection on each port, until a client gets a server again."""
        self._retry_locks = {port: asyncio.Lock() for port in Port}

    def routes_changed(self) -> None:
        """Wake the clients that wait for a server, and interrupt those whose target is outdated."""
        self._changed.set()
        self._changed = asyncio.Event()
        for client in self.held:
            if client.target is not None and not self._fits(client):
                client.interrupt()

    async def reach(self, client: Client, packet: Packet) -> bytes:
        """Send the packet to a suitable server, set `client.server`, and return the response.
        Raises HoldTimeout, or ConnectionResetError if the client disconnects."""
        loop = asyncio.get_running_loop()
        # Even with a hold timeout of 0, a healthy server needs time to respond.
        has_server = self._table.pick(client.port, loop.time()) is not None
        deadline = loop.time() + max(self.hold_timeout, self._connect_timeout * has_server)
        self.held.add(client)
        loop.add_reader(client.sock, self._check_disconnect, client)
        try:
            while not client.gone:
                try:
                    async with asyncio.timeout_at(deadline) as client.scope:
                        answer = await self._exchange(client, packet)
                    if self._fits(client):
                        self._logged.pop(client.port, None)
                        return answer
                except TimeoutError:
                    if loop.time() >= deadline:
                        raise HoldTimeout from None
                client.drop_server()
            raise ConnectionResetError("the client disconnected while waiting for a server")
        finally:
            client.scope = None
            loop.remove_reader(client.sock)
            self.held.discard(client)

    def set_target(self, client: Client, target: Address | None) -> None:
        """Make `target` the client's server, and update the servers' client counts."""
        if client.target is not None:
            self._table.count_client(client.port, client.target, -1)
        if target is not None:
            self._table.count_client(client.port, target, 1)
        client.target = target
        client.term = self._table.routes.term

    def _fits(self, client: Client) -> bool:
        target = client.target
        return target is not None and self._table.may_start(client.port, target, client.term)

    def _check_disconnect(self, client: Client) -> None:
        try:
            client.gone = not client.sock.recv(1, socket.MSG_PEEK)
        except BlockingIOError:
            return
        except OSError:
            client.gone = True
        # Otherwise the loop would keep calling this method for data that arrived early.
        asyncio.get_running_loop().remove_reader(client.sock)
        if client.gone:
            client.interrupt()

    async def _exchange(self, client: Client, packet: Packet) -> bytes:
        """Retry until a server responds; the caller sets the timeout."""
        loop = asyncio.get_running_loop()
        table = self._table
        if client.server is not None and not self._fits(client):
            client.drop_server()
        while True:
            if client.server is None:
                self.set_target(client, table.pick(client.port, loop.time(), packet.begins_tls))
            target = client.target
            if target is None:
                await self._changed.wait()
            elif table.is_failing(target, loop.time()):
                answer = await self._try_serialised(client, target, packet)
                if answer is not None:
                    return answer
            else:
                try:
                    return await self._try_server(client, target, packet)
                except OSError as error:
                    table.record_failure(target, loop.time(), _reason(error))

    async def _try_serialised(
        self, client: Client, target: Address, packet: Packet
    ) -> bytes | None:
        """Try a failing server for one held client at a time, so that a thousand clients do not
        flood it. Returns None if the caller should try again."""
        loop = asyncio.get_running_loop()
        async with self._retry_locks[client.port]:
            if not self._table.is_failing(target, loop.time()):
                return None
            await asyncio.sleep(_RETRY_SECONDS)
            try:
                # The limit keeps one client's silent server or unfinished packet from blocking all.
                async with asyncio.timeout(self._connect_timeout):
                    return await self._try_server(client, target, packet)
            except OSError as error:
                self._table.record_failure(target, loop.time(), _reason(error))
                return None

    async def _try_server(self, client: Client, target: Address, packet: Packet) -> bytes:
        """Try one server once. Raises OSError if it refuses, or closes without a response."""
        loop = asyncio.get_running_loop()
        try:
            if client.server is None:
                client.server = await dial(target, self._connect_timeout)
            await loop.sock_sendall(client.server, packet.data)
            answer = await loop.sock_recv(client.server, _REPLY_BYTES)
            if not answer and packet.kind is not Kind.OPAQUE:
                raise ConnectionResetError("the server closed the connection without a response")
            if packet.kind is Kind.STARTUP and protocol.is_cannot_connect_now(answer):
                raise ConnectionRefusedError("the server is starting up or shutting down")
        except BaseException:
            client.drop_server()
            raise
        self._table.record_success(target)
        if packet.kind is Kind.NEGOTIATION and packet.begins_tls:
            self._table.record_tls_support(target, answer != b"N")
        return answer

    async def send_error(self, client: Client, packet: Packet | None) -> None:
        """Send the client an ErrorResponse that says why it got no server. Raises OSError."""
        loop = asyncio.get_running_loop()
        why = self._table.why_held(client.port)
        self.rejected += 1
        if self._logged.get(client.port) != why:
            self._logged[client.port] = why
            log.warning("rejecting clients of the %s port: %s", client.port.value, why)
        async with asyncio.timeout(time_limit(_ERROR_TIMEOUT_SECONDS)):
            while packet is not None and packet.kind is Kind.NEGOTIATION:
                # libpq shows no error that answers an SSLRequest since its fix of CVE-2024-10977.
                # A client with sslmode=require then reports "server does not support SSL".
                await loop.sock_sendall(client.sock, b"N")
                packet = await read_packet(client)
            if packet is not None and packet.kind is Kind.STARTUP:
                message = f"no {client.port.value} server is available"
                detail = f"The connection was held for {self.hold_timeout:g} s."
                text = f"{message}: {why}"
                await loop.sock_sendall(client.sock, protocol.error_response(text, detail))
