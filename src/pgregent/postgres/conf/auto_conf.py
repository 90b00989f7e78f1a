"""Reads postgresql.auto.conf (ALTER SYSTEM), and removes the parameters that pgregent manages."""

from collections.abc import Collection, Iterable
from pathlib import Path

from pgregent.common.utilities.atomic_files import (
    Owner,
    file_errors,
    file_mode,
    remove_file,
    write_file,
)
from pgregent.common.utilities.parameter_names import NOT_ALTERED
from pgregent.postgres.conf.setting_lines import Line, parse_lines, parse_settings
from pgregent.postgres.formats.conf_format import AUTO_CONF, REMOVED_HEADER


def read_owned_settings(data_dir: Path, owned: Collection[str] = NOT_ALTERED) -> dict[str, str]:
    """Return the value of each `owned` parameter that ALTER SYSTEM has set. Raises Refused."""
    # A malformed line counts too, because PostgreSQL reloads nothing until it is removed.
    lines = parse_lines(_read(data_dir / AUTO_CONF))
    return {line.name: line.value or "" for line in lines if line.name in owned}


def malformed_names(data_dir: Path) -> set[str]:
    """Return the parameters that have a malformed line in postgresql.auto.conf. Raises Refused."""
    lines = parse_lines(_read(data_dir / AUTO_CONF))
    return {line.name for line in lines if line.name and line.is_malformed}


def strip_auto_conf(
    data_dir: Path,
    owner: Owner | None = None,
    backup: Path | None = None,
    also: Collection[str] = (),
) -> tuple[str, ...]:
    """Remove NOT_ALTERED and `also` from postgresql.auto.conf, and return the names that it had.
    The lines are appended to the file `backup`, for the operator.

    Raises Refused if one of the files cannot be read or written.
    """
    names = NOT_ALTERED.union(also)
    lines = [*parse_lines(_read(data_dir / AUTO_CONF))]
    removed = [line for line in lines if line.name in names]
    if not removed:
        return ()
    if backup is not None:
        write_file(backup, (_read(backup) or REMOVED_HEADER) + _text(removed))
    _write(data_dir, owner, (line for line in lines if line.name not in names))
    return tuple(_by_name(removed))


def keep_aside(data_dir: Path, owner: Owner | None, aside: Path, names: Collection[str]) -> None:
    """Move the lines that set `names` from postgresql.auto.conf to the file `aside`. Put its other
    lines back, unless ALTER SYSTEM has set them again. Raises Refused."""
    before = _by_name(parse_lines(_read(aside)))
    lines = [*parse_lines(_read(data_dir / AUTO_CONF))]
    present = _by_name(lines)
    moved = {name: line for name, line in (before | present).items() if name in names}
    back = [line for name, line in before.items() if name not in names and name not in present]
    if moved:  # A crash must leave each line in at least one file.
        write_file(aside, _text((before | moved).values()))
    if back or present.keys() & names:
        _write(data_dir, owner, [*(line for line in lines if line.name not in names), *back])
    if not moved:
        remove_file(aside)


def read_aside(aside: Path) -> dict[str, str]:
    """Return the settings that `keep_aside` has moved to this file. Raises Refused."""
    return parse_settings(_read(aside))


def _by_name(lines: Iterable[Line]) -> dict[str, Line]:
    """Return the last line for each parameter."""
    return {line.name: line for line in lines if line.name}


def _read(file: Path) -> str:
    """Return the text of a file; "" if it does not exist."""
    with file_errors(f"could not read {file}"):
        try:
            return file.read_text("utf-8", "surrogateescape", newline="")
        except FileNotFoundError:
            return ""


def _write(data_dir: Path, owner: Owner | None, lines: Iterable[Line]) -> None:
    write_file(data_dir / AUTO_CONF, _text(lines), owner, mode=file_mode(data_dir))


def _text(lines: Iterable[Line]) -> str:
    return "".join(line.text for line in lines)
