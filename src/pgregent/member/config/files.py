"""Reads a configuration from one file, or from a directory of files as Patroni does."""

from dataclasses import replace
from pathlib import Path
from typing import Any, cast

from pgregent.core.errors import Refused
from pgregent.member.config.yaml_document import Document, parse_yaml

_FILE_BYTES_MAX = 2 << 20
_SUFFIXES = (".yml", ".yaml")


def read_document(path: Path) -> Document:
    """Read a file, or merge the *.yml and *.yaml files of a directory in the order of their names
    (later files override earlier ones). Raises Refused if a file cannot be read."""
    try:
        return _read_directory(path) if path.is_dir() else parse_yaml(_read_text(path))
    except OSError as error:
        where = error.filename or path
        raise Refused(
            f"could not read configuration file {where}: {error.strerror}", "unreadable_file"
        ) from None


def _read_directory(path: Path) -> Document:
    files = sorted(f for f in path.iterdir() if f.suffix in _SUFFIXES and f.is_file())
    if not files:
        raise Refused(
            f"configuration directory {path} contains no *.yml or *.yaml file", "no_configuration"
        )
    merged = Document()
    values = dict[Any, Any]()
    for file in files:
        part = parse_yaml(_read_text(file))
        merged.lines |= part.lines
        merged.reinterpreted = (merged.reinterpreted - part.lines.keys()) | part.reinterpreted
        merged.files |= dict.fromkeys(part.lines, str(file))
        merged.errors += [replace(found, file=str(file)) for found in part.errors]
        merged.duplicates += [replace(found, file=str(file)) for found in part.duplicates]
        given: Any = part.value
        if isinstance(given, dict):
            values = _merge(values, cast(dict[Any, Any], given))
    merged.value = values
    return merged


def _merge(below: dict[Any, Any], above: dict[Any, Any]) -> dict[Any, Any]:
    """Merge mappings, replace other values. An empty key in `above` removes that in `below`."""
    found = dict(below)
    for key, value in above.items():
        inner = found.get(key)
        if isinstance(inner, dict) and isinstance(value, dict):
            value = _merge(cast(dict[Any, Any], inner), cast(dict[Any, Any], value))
        found[key] = value
    return found


def _read_text(path: Path) -> str:
    if path.stat().st_size > _FILE_BYTES_MAX:
        raise Refused(
            f"{path} is larger than {_FILE_BYTES_MAX >> 20} MB: is it a configuration file?"
        )
    content = path.read_bytes()
    try:
        return content.decode()
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise Refused(
            f"{path}:{line}: not UTF-8 text: save the file as UTF-8", "invalid_yaml"
        ) from None
