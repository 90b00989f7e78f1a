"""Has PgBouncer read its auth_file again when an agent has changed it: it does not notice that."""

from contextlib import closing
from pathlib import Path

from pgregent.common.ports.postgres import AUTH_FILE_MARK
from pgregent.entry.pgbouncer_console import Console


class AuthFile:
    """The auth_file of the PgBouncer at `socket`. One that no agent maintains is left alone."""

    def __init__(self, *, socket: Path, path: Path) -> None:
        self._socket = socket
        self._path = path
        self._loaded = b""

    @classmethod
    async def of(cls, socket: Path) -> AuthFile:
        """Ask PgBouncer for its file. Raises OSError."""
        with closing(await Console.open(socket)) as console:
            settings = {row["key"]: row["value"] for row in await console.run("SHOW CONFIG")}
        return cls(socket=socket, path=Path(settings.get("auth_file", "")))

    async def reload_if_changed(self) -> None:
        """Have PgBouncer load a changed auth file. Not during a pause: RELOAD restores the pool
        size. Raises OSError."""
        try:
            with self._path.open("rb") as file:
                line = next((line for line in file if AUTH_FILE_MARK in line), b"")
        except OSError:
            return
        if line and line != self._loaded:
            with closing(await Console.open(self._socket)) as console:
                await console.run("RELOAD")
            self._loaded = line
