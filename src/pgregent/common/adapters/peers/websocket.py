"""One WebSocket of the peer channel, the same for aiohttp's client and its server."""

import asyncio
import contextlib
import fcntl
import os
import socket
import struct
from typing import Any

import aiohttp
from aiohttp import WSMsgType, web

from pgregent.common.ports.peers import Evidence

PATH = "/pgregent/channel"
"""Where an agent's HTTP port accepts the channel's WebSockets."""
PATIENT = "patient"
"""The query with which a dialer says that it needs no repeated payloads. Release 0.7 lacks it."""
MAX_FRAME_BYTES = 256 * 1024
RECEIVE_BUFFER_BYTES = 128 * 1024
CLOSE_TIMEOUT_S = 0.5
_SIOCOUTQNSD = 0x894B
_TCP_INFO = struct.Struct("2xB145xI")
"""tcpi_retransmits and tcpi_min_rtt (microseconds) of Linux's struct tcp_info."""
_NOT_MEASURED = 0xFFFFFFFF

WebSocket = aiohttp.ClientWebSocketResponse | web.WebSocketResponse


class Ended(Exception):
    """The connection has ended; the message gives the reason for display."""

    def __init__(self, evidence: Evidence, reason: str) -> None:
        super().__init__(reason)
        self.evidence = evidence


class Wire:
    """Sends and receives binary frames, and says why the connection ended."""

    def __init__(self, ws: WebSocket, connection: Any) -> None:
        """Take over `ws`, whose transport's "socket" is `connection`. Raises OSError."""
        if connection is None or connection.fileno() < 0:
            raise ConnectionResetError("the peer closed the connection immediately")
        self._ws = ws
        self._address = str((ws.get_extra_info("peername") or ("",))[0])
        # Duplicate the descriptor: uvloop's socket objects outlive theirs.
        self._socket = socket.socket(fileno=os.dup(connection.fileno()))
        # Limits how many frames, and how old ones, a frozen process finds when it wakes.
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)

    async def send(self, frame: bytes) -> None:
        """Send; waits only while the transport's buffer is full. Raises ConnectionError."""
        await self._ws.send_bytes(frame)

    def unsent_bytes(self) -> int:
        """Return how many bytes the kernel holds back because the peer does not read (Linux)."""
        return struct.unpack("i", fcntl.ioctl(self._socket.fileno(), _SIOCOUTQNSD, bytes(4)))[0]

    def is_backing_off(self) -> bool:
        """Whether the kernel has twice sent the same data again, and still has no answer."""
        return self._tcp_info()[0] >= 2

    def round_trip(self) -> tuple[str, float]:
        """Return the peer's address, and the shortest round trip to its kernel in seconds."""
        microseconds = self._tcp_info()[1]
        return self._address, 0.0 if microseconds == _NOT_MEASURED else microseconds / 1e6

    def _tcp_info(self) -> tuple[int, int]:
        info = self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        return _TCP_INFO.unpack(info.ljust(_TCP_INFO.size, b"\0"))

    async def discard_until_closed(self, timeout_s: float) -> None:
        """Read and drop frames until the connection ends, for at most `timeout_s`."""
        with contextlib.suppress(TimeoutError, Ended):
            async with asyncio.timeout(timeout_s):
                while True:
                    await self.receive(None)

    async def receive(self, timeout_s: float | None) -> bytes:
        """Return the next binary frame. Raises Ended when there is none."""
        try:
            message = await self._ws.receive(timeout_s)
        except TimeoutError:
            raise Ended(Evidence.TIMEOUT, f"silent for {timeout_s:g} s") from None
        match message.type:
            case WSMsgType.BINARY:
                return message.data
            case WSMsgType.CLOSE:
                message_text = "".join(c for c in message.extra or "" if c.isprintable())
                reason = f"the peer closed the connection ({message_text or 'no reason given'})"
                raise Ended(Evidence.PEER_LEFT, reason)
            case WSMsgType.ERROR if isinstance(message.data, aiohttp.WebSocketError):
                raise Ended(Evidence.LOCAL, f"received an invalid frame ({message.data})")
            case WSMsgType.CLOSED | WSMsgType.CLOSING | WSMsgType.ERROR:
                raise Ended(Evidence.PEER_CLOSED, "the peer's kernel closed the connection")
            case _:
                raise Ended(Evidence.LOCAL, "received a frame that is not binary")

    async def close(self, reason: str) -> None:
        """Send a close frame, so that the peer does not suspect a crash, and free the socket.

        Takes at most CLOSE_TIMEOUT_S seconds.
        """
        try:
            with contextlib.suppress(TimeoutError, ConnectionError):
                async with asyncio.timeout(CLOSE_TIMEOUT_S):
                    await self._ws.close(code=1008, message=reason.encode("ascii", "replace")[:120])
        finally:
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)
            self._socket.close()
