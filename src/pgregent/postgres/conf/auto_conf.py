"""Reads postgresql.auto.conf (ALTER SYSTEM), and removes the parameters that pgregent manages."""

import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from pgregent.common.utilities.atomic_files import (
    Owner,
    file_errors,
    file_mode,
    remove_file,
    write_file,
)
from pgregent.common.utilities.parameter_names import NOT_ALTERED
from pgregent.postgres.formats.conf_format import AUTO_CONF, REMOVED_HEADER

_SETTING = re.compile(r"\s*([A-Za-z_][\w$.]*)\s*(?:=\s*|\s)(.*)")
_VALUE = re.compile(r"'((?:[^']|'')*)'|([^\s#]+)")


def read_owned_settings(
    data_dir: Path, owned: Collection[str] = NOT_ALTERED
) -> tuple[tuple[str, str], ...]:
    """Return (name, raw value) for each `owned` parameter that ALTER SYSTEM has set. Raises Refused
    if postgresql.auto.conf cannot be read."""
    return tuple(found for _, found in _read_lines(data_dir) if found and found[0] in owned)


def parse_settings(text: str) -> dict[str, str]:
    """Return the settings in a configuration file's text, ignoring included files."""
    found = (_SETTING.fullmatch(line) for line in text.splitlines())
    values = ((f[1].lower(), _VALUE.match(f[2])) for f in found if f)
    return {name: (v[2] or v[1]).replace("''", "'") for name, v in values if v}


def _read_lines(data_dir: Path) -> list[tuple[str, tuple[str, str] | None]]:
    """Return each line of postgresql.auto.conf with the name and raw value that it sets, if any."""
    path = data_dir / AUTO_CONF
    lines: list[str] = []
    with file_errors(f"could not read {path}"), suppress(FileNotFoundError):
        lines = path.read_text(encoding="utf-8", errors="surrogateescape").splitlines(keepends=True)
    found = ((line, _SETTING.fullmatch(line.rstrip("\r\n"))) for line in lines)
    return [(line, (f[1].lower(), f[2].strip()) if f else None) for line, f in found]


def strip_auto_conf(
    data_dir: Path,
    owner: Owner | None = None,
    backup: Path | None = None,
    also: Collection[str] = (),
) -> tuple[tuple[str, str], ...]:
    """Remove NOT_ALTERED and `also` from postgresql.auto.conf, and return (name, raw value)
    for each. The lines are appended to the file `backup`, for the operator.

    Raises Refused if one of the files cannot be read or written.
    """
    stripped = read_owned_settings(data_dir, NOT_ALTERED.union(also))
    if not stripped:
        return ()
    removed = "".join(f"{name} = {value}\n" for name, value in stripped)
    if backup is not None:
        before = backup.read_text("utf-8", "surrogateescape") if backup.exists() else REMOVED_HEADER
        write_file(backup, before + removed)
    lines = [line for line, found in _read_lines(data_dir) if not found or found not in stripped]
    write_file(data_dir / AUTO_CONF, "".join(lines), owner, mode=file_mode(data_dir))
    return stripped


def keep_aside(data_dir: Path, owner: Owner | None, aside: Path, names: Collection[str]) -> None:
    """Move the lines that set `names` from postgresql.auto.conf to the file `aside`. Put its other
    lines back, unless ALTER SYSTEM has set them again. Raises Refused."""
    text = _text_of(aside)
    before = {f[1]: f[2] for f in map(_SETTING.fullmatch, text.splitlines()) if f}
    lines = _read_lines(data_dir)
    present = dict(found for _, found in lines if found)
    moved = {name: value for name, value in (before | present).items() if name in names}
    back = {n: value for n, value in before.items() if n not in names and n not in present}
    if moved:  # A crash must leave each line in at least one file.
        write_file(aside, _as_lines(before | moved))
    if back or present.keys() & names:
        kept = (line.rstrip("\n") + "\n" for line, one in lines if not one or one[0] not in names)
        content = "".join(kept) + _as_lines(back)
        write_file(data_dir / AUTO_CONF, content, owner, mode=file_mode(data_dir))
    if not moved:
        remove_file(aside)


def read_aside(aside: Path) -> dict[str, str]:
    """Return the settings that `keep_aside` has moved to this file. Raises Refused."""
    return parse_settings(_text_of(aside))


def _text_of(aside: Path) -> str:
    with file_errors(f"could not read {aside}"):
        return aside.read_text("utf-8", "surrogateescape") if aside.exists() else ""


def _as_lines(settings: Mapping[str, str]) -> str:
    return "".join(f"{name} = {value}\n" for name, value in settings.items())
