"""Changes the files of the member on whose host `pgregent equalize` runs. Methods raise Refused.

Root touches a file in a directory of postgres only as postgres, who may have put a link there.
"""

import asyncio
import itertools
import os
import stat
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from psycopg.sql import Identifier

from pgregent.common.utilities.atomic_files import Owner, file_errors, write_file
from pgregent.common.utilities.root_safety import acting_as, editor_of
from pgregent.core.errors import Refused
from pgregent.member.agent.settings import build_server_config
from pgregent.member.config.files import read_document
from pgregent.member.config.load import load
from pgregent.member.config.yaml_edit import with_key
from pgregent.member.server.conf import access_files
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.comparison.edited_records import with_records
from pgregent.postgres.connections import sql
from pgregent.postgres.formats.conf_format import AUTO_CONF, HBA_CONF

_PARAMETERS = ("postgresql", "parameters")
_RESET_S = 10.0


@dataclass(slots=True, kw_only=True)
class OwnFiles:
    """Collects the changes, and then writes them all."""

    path: Path
    """The member's file, or its directory of files."""
    server: ServerConfig
    _before: dict[Path, str] = field(default_factory=dict[Path, str])
    _after: dict[Path, str] = field(default_factory=dict[Path, str])
    _editors: dict[Path, Owner | None] = field(default_factory=dict[Path, Owner | None])
    _resets: list[str] = field(default_factory=list[str])

    @classmethod
    def of(cls, path: Path) -> OwnFiles:
        config = load(path, os.environ).config
        server = build_server_config(config, config.bootstrap.dcs, Path(), None)
        return cls(path=path, server=server)

    def set_parameter(self, name: str, value: str | None, *, is_secret: bool = False) -> Path:
        """Set or remove a parameter in the member's file, and return that file."""
        keys = (*_PARAMETERS, self._spellings().get(name, name))
        return self._set(keys, value, is_secret=is_secret)

    def has_parameter(self, name: str) -> bool:
        return name in self._spellings()

    def _spellings(self) -> dict[str, str]:
        given: dict[str, object] = read_document(self.path).at(_PARAMETERS) or {}
        return {key.lower(): key for key in given}

    def set_lines(self, name: str, lines: Sequence[str], *, is_secret: bool) -> Path:
        """Set or remove pg_hba or pg_ident in the member's file, and return that file."""
        return self._set(("postgresql", name), list(lines) or None, is_secret=is_secret)

    def replace_records(self, name: str, lines: Sequence[str], *, is_secret: bool) -> Path:
        """Give these records to the operator's pg_hba.conf or pg_ident.conf, and return it."""
        file = self.server.conf_dir / f"{name}.conf"
        if file.is_symlink():
            raise Refused(
                f"{file} is a link, so it may be shared: copy the primary's file yourself"
            )
        if file.name == HBA_CONF and not access_files.accepts_agent(self.server, "\n".join(lines)):
            raise Refused(
                f"the primary's {file.name} would lock out the agent of {self.server.name}: add a "
                "line for that agent there"
            )
        self._text(file, is_secret=is_secret)
        with acting_as(self._editors[file]), file_errors("could not read", name_file=True):
            present = access_files.read_lines(self.server, file.name)
            edited = with_records(present, lines, file)
        self._after[file] = "".join(f"{line}\n" for line in edited)
        return file

    def reset_altered(self, name: str) -> None:
        """Undo ALTER SYSTEM, in `run_resets`."""
        self._text(self._altered_file)
        self._resets.append(name)

    @property
    def _altered_file(self) -> Path:
        return self.server.data_dir / AUTO_CONF

    def run_resets(self) -> bool:
        """Leave postgresql.auto.conf to the server, whose lock protects other sessions' changes.
        Return False if there is nothing to reset. Also raises Unavailable."""

        async def reset() -> None:
            async with self.server.local_session() as conn:
                for name in self._resets:
                    statement = t"ALTER SYSTEM RESET {Identifier(*name.split('.')):i}"
                    await sql.fetch(conn, statement, timeout=_RESET_S)

        if self._resets:
            # A login through the socket may depend on the system user.
            is_socket = self.server.local.host.startswith("/")
            with acting_as(self._editors[self._altered_file] if is_socket else None):
                asyncio.run(reset())
        return bool(self._resets)

    def _set(self, keys: tuple[str, ...], value: object, *, is_secret: bool) -> Path:
        files = read_document(self.path).files
        named = Path(files.get(keys) or files.get(keys[:1]) or self.path)
        file = named.resolve()
        self._editors[file] = editor_of(named)
        text = self._text(file, is_secret=is_secret)
        try:
            self._after[file] = with_key(text, keys, value)
        except Refused as refused:
            raise Refused(f"{named}: {refused}; edit the file yourself") from None
        return named

    def _text(self, file: Path, *, is_secret: bool = False) -> str:
        """Return the file's text with the changes so far."""
        editor = self._editors.setdefault(file, editor_of(file))
        with acting_as(editor), file_errors(f"could not read {file}"):
            if is_secret and file.stat().st_mode & stat.S_IROTH:
                raise Refused(
                    f"every user may read {file}, and the new value may be a secret: first run "
                    f"`chmod o-r {file}`"
                )
            if file not in self._before:
                self._before[file] = _read(file)
            if not os.access(file.parent, os.W_OK, effective_ids=True):
                raise Refused(f"could not write to {file.parent}: run this command as its owner")
        return self._after.get(file, self._before[file])

    @property
    def is_concerned(self) -> bool:
        return bool(self._after or self._resets)

    @property
    def changed(self) -> list[Path]:
        return [file for file, text in self._after.items() if text != self._before[file]]

    def write(self) -> list[Path]:
        """Write the changed files. Return the copies of their earlier contents, and of the file
        that `run_resets` will change."""
        for file in self.changed:
            with acting_as(self._editors[file]), file_errors(f"could not read {file}"):
                if _read(file) != self._before[file]:
                    raise Refused(f"{file} has changed in the meantime: run the command again")
        altered = [self._altered_file] if self._resets else []
        copies = [self._save(file) for file in (*self.changed, *altered)]
        for file in self.changed:
            self._replace(file, self._after[file])
        return copies

    def undo(self) -> None:
        for file in self.changed:
            self._replace(file, self._before[file])

    def _replace(self, file: Path, text: str) -> None:
        """Keep the file's mode and, as far as the editor can, its owner."""
        editor = self._editors[file]
        with acting_as(editor), file_errors(f"could not read {file}"):
            status = file.stat()
            may_keep = editor is None or editor.uid == status.st_uid
            owner = Owner(uid=status.st_uid, gid=status.st_gid) if may_keep else None
            write_file(file, text, owner, mode=stat.S_IMODE(status.st_mode))

    def _save(self, file: Path) -> Path:
        """The copies are in the agent's directory, which neither a clone nor a backup includes. The
        copy of a file that only root may read stays beside it."""
        folder = self.server.state_dir
        with file_errors(f"could not read {folder}"):
            is_of_root = folder.lstat().st_uid == 0 and not folder.is_symlink()
        # The directory of an agent that runs as root is closed to postgres.
        editor = None if is_of_root else editor_of(folder / file.name)
        with acting_as(editor):
            is_secret = not os.access(file, os.R_OK, effective_ids=True)
        if is_secret:
            folder = file.parent
            editor = self._editors[file]
        with acting_as(editor):
            names = (folder / f"{file.name}.before-equalize.{n}" for n in itertools.count(1))
            copy = next(name for name in names if not os.path.lexists(name))
            write_file(copy, self._before[file])
        return copy


def _read(file: Path) -> str:
    return file.read_bytes().decode("utf-8", "surrogateescape")
