"""Asks a server for its first message to a client, which shows without a login that it is alive."""

import asyncio

from pgregent.adapters import dns
from pgregent.adapters.postgres import sql
from pgregent.ports.postgres import Answer

PROBE_TIMEOUT = 0.2
LOOK_UP_S = 3.0
_PROTOCOL = 3 << 16
_CANNOT_CONNECT_NOW = b"C57P03\0"
"""The SQLSTATE field of the error "cannot connect now", which is the same in every language."""
_REPLY_BYTES = 4096


async def probe(server: sql.Server, superuser: sql.Credentials) -> Answer:
    """What the server answers within 200 ms. Every answer shows that it is alive, except the error
    that it is starting up, recovering or shutting down, which counts as a refusal."""
    # An election may wait for the answer. Agents look up the members' names in advance.
    if not server.host.startswith("/"):
        try:
            # The last address of a name that is gone may be another host's by now.
            await dns.addresses(server.host, first_s=LOOK_UP_S, strict=True)
        except OSError:
            return Answer.SILENT
    try:
        word = await first_word(server, superuser.user, timeout=PROBE_TIMEOUT)
    except OSError as error:  # including TimeoutError
        return Answer.REFUSED if isinstance(error, ConnectionError) else Answer.SILENT
    return Answer.REFUSED if cannot_connect_now(word) else Answer.ANSWERED


def cannot_connect_now(word: bytes) -> bool:
    """Whether a server that answers `word` is starting up, recovering or shutting down."""
    return word.startswith(b"E") and _CANNOT_CONNECT_NOW in word


async def first_word(server: sql.Server, user: str, *, timeout: float) -> bytes:
    """The server's first message to a client of this role: how to log in, or an error. Raises
    TimeoutError; ConnectionError if the server's kernel refuses the connection; other OSErrors."""
    async with asyncio.timeout(timeout):
        if server.host.startswith("/"):
            path = f"{server.host}/.s.PGSQL.{server.port}"
            reader, writer = await asyncio.open_unix_connection(path)
        else:
            reader, writer = await dns.open_connection(server.host, int(server.port))
        try:
            writer.write(_startup(user))
            if not (word := await reader.read(_REPLY_BYTES)):
                raise ConnectionResetError("it closed the connection without an answer")
            return word
        finally:
            writer.close()


def _startup(user: str) -> bytes:
    fields = b"".join(
        text.encode() + b"\0"
        for text in ("user", user, "database", sql.MAINTENANCE_DATABASE, "application_name")
    )
    body = _PROTOCOL.to_bytes(4, "big") + fields + b"pgregent probe\0\0"
    return (len(body) + 4).to_bytes(4, "big") + body
