"""The few bytes of PostgreSQL's protocol that an entry point must understand."""

import struct
from dataclasses import dataclass
from enum import Enum

_CANCEL_CODE = 80877102
_SSL_CODE = 80877103
_NEGOTIATION_CODES = (_SSL_CODE, 80877104)  # SSLRequest, GSSENCRequest
_TLS_HANDSHAKE = b"\x16"
_TLS_HEADER_BYTES = 5
_TLS_RECORD_BYTES = 16_384
_CANNOT_CONNECT_NOW = b"C57P03\0"
MAX_STARTUP_BYTES = 10_004  # MAX_STARTUP_PACKET_LENGTH, and the 4 bytes of the length itself
_MAX_MESSAGE_BYTES = 65_536


class Kind(Enum):
    """What a client's packet asks for before its session begins."""

    STARTUP = "StartupMessage"
    NEGOTIATION = "SSLRequest or GSSENCRequest"
    CANCEL = "CancelRequest"
    OPAQUE = "anything else, for instance TLS without an SSLRequest: for the server to judge"


@dataclass(frozen=True, slots=True)
class Packet:
    """A complete packet. `data` is every byte received so far, to be forwarded unchanged."""

    kind: Kind
    data: bytes

    @property
    def cancel_key(self) -> bytes:
        """The process id and secret of a CancelRequest, as in the server's BackendKeyData."""
        return self.data[8:]

    @property
    def begins_tls(self) -> bool:
        """True if the client requests TLS, for a session or for a CancelRequest."""
        return self.data[:1] == _TLS_HANDSHAKE or self.data == struct.pack("!II", 8, _SSL_CODE)


def parse(data: bytes) -> Packet | None:
    """Parse what a client has sent so far. Returns None if the packet is incomplete."""
    if data[:1] == _TLS_HANDSHAKE:
        # A server responds only once it has the complete first TLS record.
        length = int.from_bytes(data[3:_TLS_HEADER_BYTES], "big")
        is_complete = len(data) >= _TLS_HEADER_BYTES + length or length > _TLS_RECORD_BYTES
        return Packet(Kind.OPAQUE, data) if len(data) >= _TLS_HEADER_BYTES and is_complete else None
    if len(data) < 8:
        return None
    length, code = struct.unpack_from("!II", data)
    if not 8 <= length <= MAX_STARTUP_BYTES or len(data) > length:
        # PostgreSQL rejects such a length, and also extra bytes after an SSLRequest.
        return Packet(Kind.OPAQUE, data)
    if len(data) < length:
        return None
    if code == _CANCEL_CODE:
        return Packet(Kind.CANCEL, data)
    return Packet(Kind.NEGOTIATION if code in _NEGOTIATION_CODES else Kind.STARTUP, data)


def error_response(message: str, detail: str) -> bytes:
    """Build a FATAL ErrorResponse. SQLSTATE 57P03 (cannot_connect_now) makes libpq try its next
    host."""
    fields = (("S", "FATAL"), ("V", "FATAL"), ("C", "57P03"), ("M", message), ("D", detail))
    body = b"".join(f"{code}{text}".replace("\0", " ").encode() + b"\0" for code, text in fields)
    return b"E" + struct.pack("!I", len(body) + 5) + body + b"\0"


def is_cannot_connect_now(reply: bytes) -> bool:
    """True if a server's reply is error 57P03, such as "starting up" or "shutting down"."""
    return reply[:1] == b"E" and _CANNOT_CONNECT_NOW in reply


class KeyScanner:
    """Finds BackendKeyData in what a server sends before ReadyForQuery; sets `done` at the end."""

    __slots__ = ("_pending", "done", "key")

    def __init__(self) -> None:
        self._pending = bytearray()
        self.done = False
        self.key: bytes | None = None

    def feed(self, data: bytes) -> None:
        """Scan the next bytes from the server, and set `key` (process id and secret) if found."""
        pending = self._pending
        pending += data
        while len(pending) >= 5 and not self.done:
            kind = chr(pending[0])
            end = 1 + int.from_bytes(pending[1:5], "big")
            if kind in "ZE" or not 5 <= end <= _MAX_MESSAGE_BYTES:
                self.done = True
            elif len(pending) < end:
                return
            elif kind == "K":
                self.key = bytes(pending[5:end])
                self.done = True
            else:
                del pending[:end]
