"""Reads the address of a DCS server from the configuration."""

from urllib.parse import urlsplit

from pgregent.core.errors import Refused


def address(key: str, found: str, port: int, example: str) -> str:
    """Return `found` as host:port, with `port` if it names none and IPv6 addresses in brackets.

    `key`, the configuration's key, and `example`, a host, are for messages. Raises Refused.
    """
    try:
        parts = urlsplit(f"//{found}")
        host, given = parts.hostname, parts.port or port
    except ValueError:
        host, given, parts = None, port, None
    if not host or not parts or parts.path or parts.username or any(c in found for c in " ,?#"):
        raise Refused(f"{key}: found {found!r}, expected host:port, such as {example}:{port}")
    return f"[{host}]:{given}" if ":" in host else f"{host}:{given}"


def host_of(server: str) -> str:
    """Return the host in a result of `address`, or in a URL that was made of one."""
    return urlsplit(server if "//" in server else f"//{server}").hostname or ""
