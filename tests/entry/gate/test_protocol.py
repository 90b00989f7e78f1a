"""The bytes that a gate reads from clients and servers."""

import struct

import pytest

from pgregent.entry.gate.proxy.protocol import (
    KeyScanner,
    Kind,
    Packet,
    error_response,
    is_cannot_connect_now,
)
from tests.entry.gate.stage import SSL_REQUEST, TLS_RECORD, kind, message, startup

GSS_REQUEST = struct.pack("!II", 8, 80877104)
KEY = bytes(range(8))


@pytest.mark.parametrize(
    ("packet", "expected"),
    [
        (startup(), Kind.STARTUP),
        (SSL_REQUEST, Kind.NEGOTIATION),
        (GSS_REQUEST, Kind.NEGOTIATION),
        (struct.pack("!II", 16, 80877102) + KEY, Kind.CANCEL),
        (TLS_RECORD[:3] + struct.pack("!H", 3) + b"abc", Kind.OPAQUE),
    ],
    ids=["startup", "ssl", "gss", "cancel", "tls"],
)
def test_a_packet_is_recognised_with_its_last_byte(packet: bytes, expected: Kind) -> None:
    assert {kind(packet[:size]) for size in range(len(packet))} == {None}
    assert kind(packet) is expected


def test_the_gate_does_not_wait_for_the_rest_of_what_the_server_will_reject() -> None:
    assert kind(b"GET / HTTP/1.1") is Kind.OPAQUE
    assert kind(struct.pack("!II", 7, 196608)) is Kind.OPAQUE
    assert kind(SSL_REQUEST + b"x") is Kind.OPAQUE
    assert kind(TLS_RECORD[:3] + struct.pack("!H", 16_385)) is Kind.OPAQUE
    assert kind(TLS_RECORD[:3] + struct.pack("!H", 16_384)) is None


def test_only_tls_counts_as_tls() -> None:
    packets = (SSL_REQUEST, TLS_RECORD, GSS_REQUEST, startup())
    assert [Packet(Kind.OPAQUE, one).begins_tls for one in packets] == [True, True, False, False]


def test_an_error_is_one_message_whatever_its_text() -> None:
    error = error_response("a\0b", "é")
    assert error == message("E", "SFATAL\0VFATAL\0C57P03\0Ma b\0Dé\0\0".encode())
    assert is_cannot_connect_now(error)
    assert not is_cannot_connect_now(b"N" + error[1:]), "a notice refuses nobody"


@pytest.mark.parametrize(
    ("greeting", "key"),
    [
        (message("R", bytes(4)) + message("I", b"") + message("K", KEY), KEY),
        (message("N", bytes(65_531)) + message("K", KEY), KEY),
        (message("R", bytes(4)) + message("Z", b"I")[:5], None),
        (message("E", b"refused")[:5], None),
        (b"R" + struct.pack("!I", 3), None),
        (b"R" + struct.pack("!I", 65_536), None),
    ],
    ids=["key", "long notice", "no key", "error", "too short", "too long"],
)
def test_the_search_for_the_cancel_key_ends_with_the_greeting(
    greeting: bytes, key: bytes | None
) -> None:
    scanner = KeyScanner()
    scanner.feed(greeting[:-1])
    assert (scanner.done, scanner.key) == (False, None)
    scanner.feed(greeting[-1:])
    assert (scanner.done, scanner.key) == (True, key)
