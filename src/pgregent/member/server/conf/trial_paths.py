"""Turns the paths in a trial start's settings away from the server's own data.

Only an extension or a command knows whether it writes to a path, so this applies to every setting.
"""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from pgregent.common.utilities.atomic_files import make_dir, write_file
from pgregent.member.server.conf.trial_files import data_places
from pgregent.postgres.conf.setting_lines import (
    INCLUDE_DEPTH_MAX,
    INCLUDES,
    format_settings,
    parse_lines,
)
from pgregent.postgres.formats.conf_format import AUTO_CONF, POSTGRESQL_CONF
from pgregent.postgres.instance import Directories

_NEVER_RUN = ("archive_command", "archive_cleanup_command", "restore_command")
"""Their paths are not looked at, because an archive's disk may hang."""
_WORD = re.compile(r"[^\s'\"\\,:;=<>|&()`]+")
"""What may be a path in a list or in a shell command."""


def redirect_settings(dirs: Directories, folder: Path) -> None:
    """Override each setting of the trial in `folder` that names a path in the data directory, the
    WAL or a tablespace in `dirs`. Blocks. Raises OSError, Refused."""
    auto = folder / AUTO_CONF
    settings = dict([*_read_settings(folder / POSTGRESQL_CONF), *_read_settings(auto)])
    paths = _Paths(dirs, folder)
    changed = {name: new for name, old in settings.items() if (new := paths.redirect(old)) != old}
    if changed:
        # Not on the command line: a command may contain a secret.
        write_file(auto, f"{_read(auto)}\n{format_settings(changed)}", dirs.owner, durably=False)


def _read_settings(file: Path, depth: int = 0) -> Iterator[tuple[str, str]]:
    """Yield the names and the values in the order that PostgreSQL reads them."""
    if depth > INCLUDE_DEPTH_MAX:
        return
    for line in parse_lines(_read(file)):
        if line.value is None or line.name in _NEVER_RUN:
            continue
        if line.name == "include_dir":
            for included in sorted((file.parent / line.value).glob("[!.]*.conf")):
                yield from _read_settings(included, depth + 1)
        elif line.name in INCLUDES:
            yield from _read_settings(file.parent / line.value, depth + 1)
        else:
            yield line.name, line.value


def _read(file: Path) -> str:
    try:
        return file.read_text("utf-8", "surrogateescape", newline="")
    except OSError:
        return ""  # PostgreSQL reports that.


class _Paths:
    """Finds the path in the trial's `folder` that stands for one in the server's data."""

    def __init__(self, dirs: Directories, folder: Path) -> None:
        self._dirs = dirs
        self._folder = folder.absolute()
        self._places = data_places(dirs)
        # The longest first. These names may contain spaces, which otherwise end a path.
        names = sorted(map(str, {dirs.data_dir, *self._places}), key=len, reverse=True)
        known = "|".join(map(re.escape, names))
        self._path = re.compile(rf"(?:{known})(?:{_WORD.pattern})?|{_WORD.pattern}")

    def redirect(self, value: str) -> str:
        return self._path.sub(lambda found: self._replace(found[0]), value)

    def _replace(self, word: str) -> str:
        # Any other relative path stays in the trial's directory by itself.
        if not word.startswith("/") and ".." not in word.split("/"):
            return word
        data = self._dirs.data_dir.absolute()
        named = Path(os.path.normpath(data / word))
        real = Path(os.path.realpath(data / word))
        candidates = [(named, data, ""), *((real, *place) for place in self._places.items())]
        for path, place, name in candidates:
            if path.is_relative_to(place):
                stand_in = Path(name) / path.relative_to(place)
                self._make_directories(real, stand_in)
                return f"{self._folder / stand_in}{'/' if word.endswith('/') else ''}"
        return word

    def _make_directories(self, real: Path, stand_in: Path) -> None:
        """Create the stand-in of each directory that a real start would find, even an empty one."""
        if not os.path.isdir(real.parent):
            return
        deepest = stand_in if os.path.isdir(real) else stand_in.parent
        for directory in reversed((deepest, *deepest.parents)):
            if (self._folder / directory).is_symlink():
                return
            with suppress(FileExistsError):
                make_dir(self._folder / directory, self._dirs.owner)
