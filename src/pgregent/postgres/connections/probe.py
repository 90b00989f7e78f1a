"""Checks that a server is alive, without logging in, by reading its first protocol message."""

import asyncio

from pgregent.common.adapters import dns, round_trips
from pgregent.common.ports.postgres import PROBE_TIMEOUT, Answer
from pgregent.postgres.connections import sql

DNS_TIMEOUT_S = 3.0
_PROTOCOL = 3 << 16
_CANNOT_CONNECT_NOW = b"C57P03\0"
"""The SQLSTATE field of the error "cannot connect now", which is the same in every language."""
OF_DATABASE = ("3D000", "55000", "42501")
"""The database does not exist, accepts no connections, or is not open to this role."""
_HARMLESS = (
    "08",  # what this client has sent, as during authentication
    "28",  # the password, the role, or pg_hba.conf
    *OF_DATABASE,
    "53300",  # too many clients
    "55P03",  # lock_timeout
    "57",  # starting up, shutting down, cancelled or terminated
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


def is_fault(sqlstate: str) -> bool:
    """True if a sound server refuses no session with this code."""
    return not sqlstate.startswith(_HARMLESS)


def fault_in(reply: bytes) -> str:
    """Return the error in this message; empty if there is none, or a harmless refusal."""
    if not reply.startswith(b"E"):
        return ""
    if reply[1:2] != b"\0":
        # No length follows: a postmaster that cannot fork sends bare text, as in protocol 2.
        return reply[1:].decode(errors="replace").strip("\0\n")
    fields = {field[:1]: field[1:] for field in reply[5:].decode(errors="replace").split("\0")}
    return fields.get("M", "") if is_fault(fields.get("C", "")) else ""


async def read_first_message(server: sql.Server, user: str, *, timeout: float) -> bytes:
    """Send a startup packet and return the reply: an authentication request or an error. Raises
    TimeoutError, ConnectionError if the connection is refused, or another OSError."""
    async with asyncio.timeout(timeout):
        if server.host.startswith("/"):
            path = f"{server.host}/.s.PGSQL.{server.port}"
            reader, writer = await asyncio.open_unix_connection(path)
        else:
            reader, writer = await dns.open_connection(server.host, int(server.port))
        try:
            writer.write(_startup_packet(user))
            if not (reply := await reader.read(REPLY_BYTES)):
                raise ConnectionResetError("the server closed the connection without a response")
            return reply
        finally:
            writer.close()


def _startup_packet(user: str) -> bytes:
    texts = ("user", user, "database", sql.MAINTENANCE_DATABASE, "application_name")
    fields = b"".join(text.encode() + b"\0" for text in texts)
    body = _PROTOCOL.to_bytes(4, "big") + fields + b"pgregent probe\0\0"
    return (len(body) + 4).to_bytes(4, "big") + body
