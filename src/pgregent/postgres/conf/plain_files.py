"""Reads the settings and access rules of a server that pgregent does not manage, as PostgreSQL
does. The result names no included file, so it means the same on another host.

`read_setup` gets the files from its caller, and so also suits a server on another host.
"""

import asyncio
import os
import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.core.errors import Refused
from pgregent.postgres.conf import hba, same_cluster
from pgregent.postgres.conf.setting_lines import INCLUDE_DEPTH_MAX, INCLUDES, parse_lines
from pgregent.postgres.formats.conf_format import AUTO_CONF, HBA_CONF, IDENT_CONF, POSTGRESQL_CONF

_LINES_AT_ONCE = 500
_SHORT_OPTIONS = {
    "-B": "shared_buffers",
    "-N": "max_connections",
    "-S": "work_mem",
    "-h": "listen_addresses",
    "-k": "unix_socket_directories",
    "-p": "port",
}
_SWITCHES = {
    "-F": ("fsync", "off"),
    "-e": ("datestyle", "euro"),
    "-i": ("listen_addresses", "*"),
    "-l": ("ssl", "on"),
}


class Files(Protocol):
    """The files of a server's host. Both methods raise Refused, and Unavailable."""

    async def read(self, path: str) -> str | None:
        """Return the file's text; None if it does not exist."""
        ...

    async def names(self, directory: str) -> Sequence[str]:
        """Return the names of the files in the directory."""
        ...


class LocalFiles:
    """The files of this host."""

    async def read(self, path: str) -> str | None:
        return _read_file(Path(path))

    async def names(self, directory: str) -> Sequence[str]:
        with file_errors(f"could not list {directory}"), os.scandir(directory) as entries:
            return [entry.name for entry in entries if not entry.is_dir()]


def _read_file(path: Path) -> str | None:
    with file_errors(f"could not read {path}"):
        try:
            return path.read_text("utf-8", "surrogateescape", newline="")
        except FileNotFoundError:
            return None


@dataclass(frozen=True, slots=True, kw_only=True)
class Setup:
    """What a server's files and its command line say."""

    settings: Mapping[str, str] = frozendict()
    """The value that counts for each parameter that is set, by its name in lower case."""
    hba: tuple[str, ...] = ()
    ident: tuple[str, ...] = ()
    """The records, one on each line and without comments."""
    files: tuple[str, ...] = ()
    """The paths of all files that were read."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """How a server is started."""

    data_dir: str
    directory: str
    """The argument of -D: the default place of the configuration files."""
    options: Mapping[str, str] = frozendict()
    """The settings on the command line."""

    @property
    def config_file(self) -> str:
        return self.options.get("config_file", posixpath.join(self.directory, POSTGRESQL_CONF))


async def read_setup(files: Files, start: Start) -> Setup:
    """Return what the files and the command line of a server say. Raises Refused."""
    reader = _Reader(files)
    settings = await reader.settings(start.config_file)
    settings |= await reader.settings(posixpath.join(start.data_dir, AUTO_CONF), is_optional=True)
    settings |= start.options
    folder = start.directory
    hba_file = settings.get("hba_file", posixpath.join(folder, HBA_CONF))
    rules = await reader.records(hba_file)
    ident_file = settings.get("ident_file", posixpath.join(folder, IDENT_CONF))
    maps = await reader.records(ident_file, is_optional=True)
    return Setup(
        settings=settings,
        hba=_plain_records(rules, hba_file),
        ident=_plain_records(maps, ident_file),
        files=tuple(reader.paths),
    )


async def read_records(files: Files, path: str, *, is_optional: bool = False) -> list[str]:
    """Return the records of pg_hba.conf or pg_ident.conf, each as a line that names no other file.
    Raises Refused."""
    return await _Reader(files).records(path, is_optional=is_optional)


def expand_lines(lines: Iterable[str], file: Path) -> list[str]:
    """Like `read_records`, for these lines of a file on this host. Blocks, and so does not work in
    an event loop. Raises Refused."""
    return asyncio.run(_Reader(LocalFiles()).records_in(lines, str(file), 0))


def parse_start(opts: str, data_dir: str) -> Start:
    """Parse the text of postmaster.opts."""
    directory = data_dir
    words = iter(re.findall(r' "(.*?)"(?= "|$)', opts.strip()))
    found: dict[str, str] = {}
    for word in words:
        option = word[:2]
        if word in _SWITCHES:
            found.update([_SWITCHES[word]])
        elif option in ("-c", "--"):
            name, _, value = (word[2:] or next(words, "")).partition("=")
            found[name.replace("-", "_").lower()] = value
        elif option in _SHORT_OPTIONS:
            found[_SHORT_OPTIONS[option]] = word[2:] or next(words, "")
        elif option == "-D" and (folder := word[2:] or next(words, "")).startswith("/"):
            directory = folder
    return Start(data_dir=data_dir, directory=directory, options=found)


class _Reader:
    def __init__(self, files: Files) -> None:
        self._files = files
        self.paths: list[str] = []

    async def settings(
        self, path: str, depth: int = 0, *, is_optional: bool = False
    ) -> dict[str, str]:
        found: dict[str, str] = {}
        for number, line in enumerate(parse_lines(await self._read(path, depth, is_optional)), 1):
            if line.is_malformed:
                raise Refused(f"{path}, line {number}: expected NAME = VALUE: correct the line")
            if line.value is None:
                continue
            if line.name not in INCLUDES:
                found[line.name] = line.value
                continue
            for file in await self._included(line.name, line.value, path):
                found |= await self.settings(file, depth + 1, is_optional=line.name != "include")
        return found

    async def records(self, path: str, depth: int = 0, *, is_optional: bool = False) -> list[str]:
        text = await self._read(path, depth, is_optional)
        return await self.records_in(hba.split_lines(text), path, depth)

    async def records_in(self, lines: Iterable[str], path: str, depth: int) -> list[str]:
        """Return the records in these lines of the file `path`, with those that they include. A
        line that names no file keeps its spelling and its comment."""
        found: list[str] = []
        for number, line in enumerate(same_cluster.collapse(hba.join_continuations(lines)), 1):
            if number % _LINES_AT_ONCE == 0:
                await asyncio.sleep(0)  # An agent reads its upstream's file on its event loop.
            if not (fields := hba.parse_record(line)):
                continue
            word = fields[0][0].text
            if len(fields) == 2 and word in INCLUDES:
                for file in await self._included(word, fields[1][0].text, path):
                    found += await self.records(file, depth + 1, is_optional=word != "include")
                continue
            expanded = tuple([await self._expand(one, path, depth) for one in fields])
            if expanded == fields:
                found.append(hba.trim(line))
            elif all(expanded[: hba.method_index(fields) + 1]):
                # An empty file of options adds none, but an empty list of names applies to nobody.
                found.append(hba.format_record(tuple(filter(None, expanded))))
        return found

    async def _expand(self, tokens: hba.Field, path: str, depth: int) -> hba.Field:
        """Replace each `@file` with the names in that file."""
        found: list[hba.Token] = []
        for token in tokens:
            if not (name := token.name_after("@")):
                found.append(token)
                continue
            file = _beside(path, name)
            text = await self._read(file, depth + 1, is_optional=False)
            for fields in hba.parse_records(hba.split_lines(text)):
                for one in fields:
                    found += await self._expand(one, file, depth + 1)
        return tuple(found)

    async def _included(self, directive: str, name: str, path: str) -> list[str]:
        place = _beside(path, name)
        if directive != "include_dir":
            return [place]
        names = sorted(await self._files.names(place))
        return [f"{place}/{one}" for one in names if one.endswith(".conf") and one[0] != "."]

    async def _read(self, path: str, depth: int, is_optional: bool) -> str:
        if depth > INCLUDE_DEPTH_MAX:
            raise Refused(f"{path} includes itself, or is nested too deeply: correct the file")
        text = await self._files.read(path)
        if text is None and not is_optional:
            raise Refused(
                f"{path} does not exist, but the server's configuration needs it: create the file, "
                "or remove the line that names it",
                "missing_file",
            )
        if text is not None:
            self.paths.append(path)
        return text or ""


def _beside(path: str, name: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(path), name))


def _plain_records(lines: Iterable[str], path: str) -> tuple[str, ...]:
    records = tuple(hba.format_record(hba.parse_record(line)) for line in lines)
    if any(re.search("[\udc80-\udcff]", record) for record in records):
        raise Refused(
            f"{path}, or a file that it names, has a record that is not UTF-8 text: save the file "
            "as UTF-8"
        )
    return records
