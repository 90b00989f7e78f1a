"""A client of PgBouncer's admin console, on its Unix-domain socket.

PgBouncer admits the user `pgbouncer` there without a password if the client has PgBouncer's own
user ID. libpq is not used: it cancels a command that is abandoned, and that would undo a PAUSE.
"""

import asyncio
import os
import socket
import struct
from contextlib import ExitStack
from pathlib import Path
from string.templatelib import Template
from typing import LiteralString

Row = dict[str, str]

_STARTUP = struct.pack("!I", 3 << 16) + b"user\0pgbouncer\0database\0pgbouncer\0\0"
_FIELD_BYTES = 18
"""What follows a column's name in a RowDescription."""


class ConsoleError(OSError):
    """PgBouncer has rejected the login or a command."""


class Console:
    """One session. Its methods raise OSError, and have no timeouts."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    @classmethod
    async def open(cls, path: Path) -> Console:
        """Log in. FileNotFoundError and ConnectionRefusedError mean that nobody listens."""
        console = cls(*await asyncio.open_unix_connection(sock=_connect(path)))
        try:
            console._writer.write(struct.pack("!I", len(_STARTUP) + 4) + _STARTUP)
            await console._read_result()
        except BaseException:
            console.close()
            raise
        return console

    def close(self) -> None:
        self._writer.close()

    @property
    def is_lost(self) -> bool:
        """Whether PgBouncer has ended the session."""
        return self._reader.at_eof() or self._reader.exception() is not None

    async def run(self, command: LiteralString | Template) -> list[Row]:
        """Run a command, and return its rows. NULL is returned as an empty string."""
        text = _as_text(command).encode() + b"\0"
        self._writer.write(b"Q" + struct.pack("!I", len(text) + 4) + text)
        return await self._read_result()

    async def _read_result(self) -> list[Row]:
        names: list[str] = []
        rows: list[Row] = []
        error = ""
        while True:
            try:
                kind, length = struct.unpack("!cI", await self._reader.readexactly(5))
                body = await self._reader.readexactly(length - 4)
            except asyncio.IncompleteReadError:
                raise ConnectionResetError(error or "the connection was closed") from None
            match kind:
                case b"R" if any(body):
                    raise ConsoleError(
                        "it asks for a password: run the watcher as PgBouncer's user"
                    )
                case b"T":
                    names = _column_names(body)
                case b"D":
                    rows.append(dict(zip(names, _values(body), strict=True)))
                case b"E":
                    fields = {field[:1]: field[1:] for field in body.split(b"\0")}
                    error = fields.get(b"M", b"error").decode(errors="replace")
                case b"Z" if error:
                    raise ConsoleError(error)
                case b"Z":
                    return rows
                case _:
                    pass


def _connect(path: Path) -> socket.socket:
    """Connect; root does so as the socket's owner."""
    with ExitStack() as undo:
        # A socket's address has at most 107 bytes, and the owner may be unable to walk the path.
        directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY)
        undo.callback(os.close, directory)
        if os.geteuid() == 0:
            os.seteuid(path.stat().st_uid)
            undo.callback(os.seteuid, 0)
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        try:
            sock.connect(f"/proc/self/fd/{directory}/{path.name}")
        except OSError:
            sock.close()
            raise
        return sock


def _as_text(command: str | Template) -> str:
    """Quote a template's values, because the console takes no parameters."""
    if isinstance(command, str):
        return command
    return "".join(part if isinstance(part, str) else _quoted(part.value) for part in command)


def _quoted(value: object) -> str:
    return str(value) if isinstance(value, int) else "'" + str(value).replace("'", "''") + "'"


def _column_names(body: bytes) -> list[str]:
    names: list[str] = []
    rest = body[2:]
    while rest:
        name, _, rest = rest.partition(b"\0")
        names.append(name.decode())
        rest = rest[_FIELD_BYTES:]
    return names


def _values(body: bytes) -> list[str]:
    values: list[str] = []
    at = 2
    while at < len(body):
        length = max(0, struct.unpack_from("!i", body, at)[0])
        values.append(body[at + 4 : at + 4 + length].decode(errors="replace"))
        at += 4 + length
    return values
