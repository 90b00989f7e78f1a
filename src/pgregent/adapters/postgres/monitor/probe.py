"""Checks that a server is alive, without logging in, by reading its first protocol message."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

from pgregent.adapters import dns, round_trips
from pgregent.adapters.postgres import sql
from pgregent.ports.postgres import PROBE_TIMEOUT, Answer

DNS_TIMEOUT_S = 3.0
_PROTOCOL = 3 << 16
_CANNOT_CONNECT_NOW = b"C57P03\0"
"""The SQLSTATE field of the error "cannot connect now", which is the same in every language."""
_OF_DATABASE = (b"3D000", b"55000", b"42501")
"""The database does not exist, accepts no connections, or is not open to this role."""
_HARMLESS = (
    b"28",  # the password, the role, or pg_hba.conf
    *_OF_DATABASE,
    b"53300",  # too many clients
    b"55P03",  # lock_timeout
    b"57",  # starting up, shutting down, cancelled or terminated
)
"""The SQLSTATE codes and classes with which a sound server refuses a session."""
REPLY_BYTES = 4096


async def probe(server: sql.Server, superuser: sql.Credentials) -> Answer:
    """Probe the server once. Any response shows that it is alive, except the error that it is
    starting up, recovering or shutting down, which counts as a refusal."""
    timeout = PROBE_TIMEOUT
    # An election may wait for the answer. Agents look up the members' names in advance.
    if not server.host.startswith("/"):
        try:
            # The cached address of a removed name may belong to another host by now.
            found = await dns.addresses(server.host, first_s=DNS_TIMEOUT_S, strict=True)
        except OSError:
            return Answer.SILENT
        timeout += 2 * round_trips.seconds_to(found)
    try:
        reply = await read_first_message(server, superuser.user, timeout=timeout)
    except OSError as error:  # including TimeoutError
        return Answer.REFUSED if isinstance(error, ConnectionError) else Answer.SILENT
    return Answer.REFUSED if cannot_connect_now(reply) else Answer.ANSWERED


def cannot_connect_now(reply: bytes) -> bool:
    """True if this first message means starting up, recovering or shutting down."""
    return reply.startswith(b"E") and _CANNOT_CONNECT_NOW in reply


def refuses_database(reply: bytes) -> bool:
    """True if this message refuses a session only for its database."""
    return reply.startswith(b"E") and any(b"\0C%b\0" % code in reply for code in _OF_DATABASE)


def fault_in(reply: bytes) -> str:
    """Return the error in this message; empty if there is none, or a harmless refusal."""
    if not reply.startswith(b"E"):
        return ""
    if reply[1:2] != b"\0":
        # No length follows: a postmaster that cannot fork sends bare text, as in protocol 2.
        return reply[1:].decode(errors="replace").strip("\0\n")
    fields = {field[:1]: field[1:] for field in reply[5:].split(b"\0")}
    is_harmless = fields.get(b"C", b"").startswith(_HARMLESS)
    return "" if is_harmless else fields.get(b"M", b"").decode(errors="replace")


async def read_first_message(server: sql.Server, user: str, *, timeout: float) -> bytes:
    """Send a startup packet and return the reply: an authentication request or an error. Raises
    TimeoutError, ConnectionError if the connection is refused, or another OSError."""
    async with asyncio.timeout(timeout), start_session(server, user) as (_, _, reply):
        return reply


@asynccontextmanager
async def start_session(
    server: sql.Server, user: str, *settings: str, database: str = sql.MAINTENANCE_DATABASE
) -> AsyncGenerator[tuple[asyncio.StreamReader, asyncio.StreamWriter, bytes]]:
    """Send a startup packet, and yield the connection and its first bytes. `settings` are names and
    values in turn. Raises OSError."""
    if server.host.startswith("/"):
        path = f"{server.host}/.s.PGSQL.{server.port}"
        reader, writer = await asyncio.open_unix_connection(path)
    else:
        reader, writer = await dns.open_connection(server.host, int(server.port))
    try:
        writer.write(_startup_packet(user, *settings, database=database))
        if not (reply := await reader.read(REPLY_BYTES)):
            raise ConnectionResetError("the server closed the connection without a response")
        yield reader, writer, reply
    finally:
        writer.close()


def _startup_packet(user: str, *settings: str, database: str = sql.MAINTENANCE_DATABASE) -> bytes:
    texts = ("user", user, "database", database, *settings, "application_name")
    fields = b"".join(text.encode() + b"\0" for text in texts)
    body = _PROTOCOL.to_bytes(4, "big") + fields + b"pgregent probe\0\0"
    return (len(body) + 4).to_bytes(4, "big") + body
