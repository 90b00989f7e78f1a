"""Authenticates peers: a challenge-response over a shared key, and a MAC on every frame.

acceptor -> dialer    challenge   JSON {version, min_version, nonce}
dialer -> acceptor    hello       MAC, JSON {version, min_version, role, from, to, nonce}
acceptor -> dialer    welcome     MAC
afterwards            frame       MAC, payload

Each MAC covers the exact bytes of the challenge and the hello, so both nonces, both names, role
and versions are bound into it, and into the session keys. The dialer authenticates first, so a
client without the key gets only a nonce. Whoever holds a member's key can claim any name; a
watcher's key only opens a subscriber's connection. Payloads are authenticated, not encrypted.
"""

import hmac
import json
import secrets
import struct
from dataclasses import dataclass
from enum import Enum
from typing import Any, cast

from pgregent.core.errors import Refused

VERSION = 1
MIN_VERSION = 1
MAC_BYTES = 32
MAX_HANDSHAKE_BYTES = 2048
_LABEL = b"pgregent peer channel v1"
_DIRECTIONS = (b"dialer to acceptor", b"acceptor to dialer")


class Role(Enum):
    """The role of the dialer: an agent, or a gate or watcher."""

    PEER = "peer"
    SUBSCRIBER = "subscriber"


@dataclass(frozen=True, slots=True, kw_only=True)
class Hello:
    """A dialer's claim: it is `name`, has `role`, and wants to connect to `to`."""

    name: str
    to: str
    role: Role


def derive_key(secret: str, scope: str) -> bytes:
    """Derive the channel's key (32 bytes) from the cluster's secret, as HKDF-SHA256 does. With an
    empty secret anyone can derive the key, so api.access.Access must restrict who connects."""
    extracted = hmac.digest(_LABEL, secret.encode(), "sha256")
    return hmac.digest(extracted, _LABEL + b"\0" + scope.encode() + b"\x01", "sha256")


def make_challenge() -> bytes:
    """Return a new challenge, which a dialer answers to prove that it holds the key."""
    return _encode(version=VERSION, min_version=MIN_VERSION, nonce=secrets.token_hex(32))


def make_hello(key: bytes, hello: Hello, challenge: bytes) -> bytes:
    """Return the response to a challenge. Raises Refused if the versions are incompatible."""
    if len(challenge) > MAX_HANDSHAKE_BYTES:
        raise Refused("the peer's challenge is too long: it is not a pgregent agent")
    _check_version(_decode(challenge))
    body = _encode(
        version=VERSION,
        min_version=MIN_VERSION,
        role=hello.role.value,
        nonce=secrets.token_hex(32),
        **{"from": hello.name, "to": hello.to},
    )
    return _mac(key, b"hello", challenge, body) + body


def is_hello_of(key: bytes, challenge: bytes, frame: bytes) -> bool:
    """Whether the dialer that sent this hello holds the key."""
    mac = frame[:MAC_BYTES]
    body = frame[MAC_BYTES:]
    return hmac.compare_digest(mac, _mac(key, b"hello", challenge, body))


def check_hello(key: bytes, challenge: bytes, frame: bytes) -> Hello:
    """Return what the dialer proved. Raises Refused; nothing is parsed before the MAC is right."""
    if len(frame) > MAX_HANDSHAKE_BYTES or not is_hello_of(key, challenge, frame):
        raise Refused(
            "wrong key: both sides need the same scope and pgregent.key, or the same passwords"
        )
    fields = _decode(frame[MAC_BYTES:])
    _check_version(fields)
    try:
        return Hello(name=str(fields["from"]), to=str(fields["to"]), role=Role(fields["role"]))
    except (KeyError, ValueError) as error:
        raise Refused(f"the peer's hello has no valid from, to or role: {error}") from error


def make_welcome(key: bytes, challenge: bytes, hello: bytes) -> bytes:
    """Return the proof for the dialer that the acceptor holds the key, too."""
    return _mac(key, b"welcome", challenge, hello)


def check_welcome(key: bytes, challenge: bytes, hello: bytes, frame: bytes) -> None:
    """Raise Refused unless the acceptor holds the key."""
    if not hmac.compare_digest(frame, make_welcome(key, challenge, hello)):
        raise Refused("the peer does not hold the cluster's key")


def dialer_session(key: bytes, challenge: bytes, hello: bytes) -> tuple[Direction, Direction]:
    """Return the dialer's direction for sending, and that for receiving."""
    up, down = (Direction(_mac(key, label, challenge, hello)) for label in _DIRECTIONS)
    return up, down


def acceptor_session(key: bytes, challenge: bytes, hello: bytes) -> tuple[Direction, Direction]:
    """Return the acceptor's direction for sending, and that for receiving."""
    up, down = dialer_session(key, challenge, hello)
    return down, up


class Direction:
    """Signs or verifies the frames of one direction. As in TLS, the counter itself is not sent."""

    def __init__(self, key: bytes) -> None:
        self._keyed = hmac.new(key, digestmod="sha256")
        self._counter = 0

    def sign(self, payload: bytes) -> bytes:
        """Return the frame of the next payload."""
        return self._next_mac(payload) + payload

    def verify(self, frame: bytes) -> bytes:
        """Return the payload. Raises Refused for a forged, replayed, reordered or lost frame."""
        mac = frame[:MAC_BYTES]
        payload = frame[MAC_BYTES:]
        if not hmac.compare_digest(mac, self._next_mac(payload)):
            raise Refused(f"frame {self._counter} is forged, replayed or out of order")
        return payload

    def _next_mac(self, payload: bytes) -> bytes:
        """Return `_mac` of the counter's 8 bytes and the payload, with the key already set up."""
        self._counter += 1
        mac = self._keyed.copy()
        mac.update(struct.pack(">IQI", 8, self._counter, len(payload)) + payload)
        return mac.digest()


def _mac(key: bytes, label: bytes, *parts: bytes) -> bytes:
    message = b"".join(len(part).to_bytes(4, "big") + part for part in (label, *parts))
    return hmac.digest(key, message, "sha256")


def _encode(**fields: object) -> bytes:
    return json.dumps(fields).encode()


def _decode(body: bytes) -> dict[str, Any]:
    try:
        fields = json.loads(body)
    except (ValueError, RecursionError) as error:
        raise Refused("the peer's greeting is not JSON: it is not a pgregent agent") from error
    if not isinstance(fields, dict):
        raise Refused("the peer's greeting is not a JSON object: it is not a pgregent agent")
    return cast(dict[str, Any], fields)


def _check_version(theirs: dict[str, Any]) -> None:
    match theirs:
        case {"version": int(version), "min_version": int(minimum)}:
            if min(version, VERSION) < max(minimum, MIN_VERSION):
                raise Refused(
                    f"the peer supports channel versions {minimum} to {version}, this agent "
                    f"{MIN_VERSION} to {VERSION}: upgrade the older one"
                )
        case _:
            raise Refused("the peer's greeting names no version: it is not a pgregent agent")
