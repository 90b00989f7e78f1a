"""Changes the files of the member on whose host `pgregent equalize` runs. Methods raise Refused."""

import itertools
import os
import stat
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from pgregent.agent.settings import build_server_config
from pgregent.comparison.edited_records import with_records
from pgregent.config.files import read_document
from pgregent.config.load import load
from pgregent.config.yaml_edit import with_key
from pgregent.core.errors import Refused
from pgregent.postgres.conf import access_files, auto_conf
from pgregent.postgres.formats.conf_format import AUTO_CONF, HBA_CONF
from pgregent.postgres.server_config import ServerConfig
from pgregent.utilities.atomic_files import Owner, file_errors, write_file

_PARAMETERS = ("postgresql", "parameters")


@dataclass(slots=True, kw_only=True)
class OwnFiles:
    """Collects the changes, and then writes them all."""

    path: Path
    """The member's file, or its directory of files."""
    server: ServerConfig
    _before: dict[Path, str] = field(default_factory=dict[Path, str])
    _after: dict[Path, str] = field(default_factory=dict[Path, str])

    @classmethod
    def of(cls, path: Path) -> "OwnFiles":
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
        with file_errors("could not read", name_file=True):
            present = access_files.read_lines(self.server, file.name)
            edited = with_records(present, lines, file)
        self._after[file] = "".join(f"{line}\n" for line in edited)
        return file

    def reset_altered(self, name: str) -> Path:
        """Undo ALTER SYSTEM, and return its file."""
        file = self.server.data_dir / AUTO_CONF
        self._after[file] = auto_conf.without_setting(self._text(file), name)
        return file

    def _set(self, keys: tuple[str, ...], value: object, *, is_secret: bool) -> Path:
        files = read_document(self.path).files
        named = Path(files.get(keys) or files.get(keys[:1]) or self.path)
        file = named.resolve()
        text = self._text(file, is_secret=is_secret)
        try:
            self._after[file] = with_key(text, keys, value)
        except Refused as refused:
            raise Refused(f"{named}: {refused}; edit the file yourself") from None
        return named

    def _text(self, file: Path, *, is_secret: bool = False) -> str:
        """Return the file's text with the changes so far."""
        with file_errors(f"could not read {file}"):
            if is_secret and file.stat().st_mode & stat.S_IROTH:
                raise Refused(
                    f"every user may read {file}, and the primary's value may be a secret: first "
                    f"run `chmod o-r {file}`"
                )
            if file not in self._before:
                self._before[file] = file.read_bytes().decode("utf-8", "surrogateescape")
        if not os.access(file.parent, os.W_OK):
            raise Refused(
                f"could not write to {file.parent}: run this command as its owner or root"
            )
        return self._after.get(file, self._before[file])

    @property
    def is_concerned(self) -> bool:
        return bool(self._after)

    def write(self) -> list[Path]:
        """Write the changed files, and return the copies of their earlier contents."""
        changed = {file: text for file, text in self._after.items() if text != self._before[file]}
        for file in changed:
            with file_errors(f"could not read {file}"):
                if file.read_bytes().decode("utf-8", "surrogateescape") != self._before[file]:
                    raise Refused(f"{file} has changed in the meantime: run the command again")
        copies = [self._save(file) for file in changed]
        for file, text in changed.items():
            _write_like(file, file, text)
        return copies

    def undo(self) -> None:
        for file in self._after:
            _write_like(file, file, self._before[file])

    def _save(self, file: Path) -> Path:
        """The copies are in the agent's directory, which neither a clone nor a backup includes."""
        folder = self.server.state_dir
        names = (folder / f"{file.name}.before-equalize.{n}" for n in itertools.count(1))
        copy = next(name for name in names if not os.path.lexists(name))
        _write_like(file, copy, self._before[file])
        return copy


def _write_like(model: Path, file: Path, text: str) -> None:
    """Write a file with the owner and the mode of `model`."""
    with file_errors(f"could not read {model}"):
        status = model.stat()
    owner = Owner(uid=status.st_uid, gid=status.st_gid)
    write_file(file, text, owner, mode=stat.S_IMODE(status.st_mode))
