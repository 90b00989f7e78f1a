"""Reads the address of a DCS server from the configuration."""

from collections.abc import Sequence
from urllib.parse import urlsplit

from pgregent.core.errors import Refused


def addresses(key: str, hosts: Sequence[str], port: int, example: str) -> tuple[str, ...]:
    """Return each host as host:port, with IPv6 addresses in brackets; `port` is the default.

    `key` (of the configuration) and `example` (a host name) are for messages. Raises Refused.
    """
    if not hosts:
        raise Refused(f"{key}: found nothing, expected at least one host:port")
    return tuple(_address(key, host.strip(), port, example) for host in hosts)


def _address(key: str, text: str, port: int, example: str) -> str:
    try:
        parts = urlsplit(f"//{text}")
        host, given = parts.hostname, parts.port or port
    except ValueError:
        host, given, parts = None, port, None
    if not host or not parts or parts.path or parts.username or any(c in text for c in " ,?#"):
        raise Refused(f"{key}: found {text!r}, expected host:port, such as {example}:{port}")
    return f"[{host}]:{given}" if ":" in host else f"{host}:{given}"


def host_of(server: str) -> str:
    """Return the host of a host:port, or of a URL."""
    return urlsplit(server if "//" in server else f"//{server}").hostname or ""
