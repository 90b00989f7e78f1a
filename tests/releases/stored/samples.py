"""Writes, with a release's own writers, the values that a short run does not store.

PYTHONPATH=RELEASE/src python -P samples.py DIRECTORY
"""

import dataclasses
import importlib
import re
import sys
import types
import typing
from collections.abc import Mapping
from enum import Enum
from functools import cache
from pathlib import Path
from typing import Any

import pgregent

STATE_FILES = {
    "archive-admission.json": "Admission",
    "archiving.json": "ArchiveState",
    "disconnected-consumers.json": "dict[str, Disconnection]",
    "dropped-slot-copies.json": "dict[str, int]",
    "etcd-servers.json": "Learned",
    "logical-slots.json": "Tracked",
    "managed-slots.json": "frozenset[str]",
    "promotion.json": "Promotion",
    "repair.json": "Record",
    "replacement.json": "Replacement",
    "suspect-tablespaces.json": "frozenset[str]",
}
"""Each file's type, as it is called in the module that names the file."""
_PACKAGE = Path(pgregent.__file__).parent
ENUM_VALUES_MAX = 12
_text_of = cache(Path.read_text)


def find_module(*patterns: str) -> Any:
    """Import the module whose source has all these patterns; None if the release has none."""
    for path in sorted(_PACKAGE.rglob("*.py")):
        if all(re.search(pattern, _text_of(path), re.MULTILINE) for pattern in patterns):
            name = path.relative_to(_PACKAGE.parent).with_suffix("")
            return importlib.import_module(".".join(name.parts))
    return None


def kind_of(file: str, name: str) -> Any:
    """Return the type of a state file, by its `name` in the module that saves the file; None if the
    release has no such file."""
    module = _saver_of(file)
    return module and eval(name, vars(module))


def _saver_of(file: str) -> Any:
    return find_module(f'"{file}"', r"state_files\.save")


def sample(kind: Any, number: int) -> Any:
    """Return a value with something in each field. The numbers 0 and 1 give both Boolean values.
    Higher ones go through the enums, and leave out the other optional fields."""
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if dataclasses.is_dataclass(kind):
        hints = typing.get_type_hints(kind)
        fields = (f for f in dataclasses.fields(kind) if number < 2 or _is_essential(f))
        names = (f.name for f in fields if f.name not in ("others", "register"))
        return kind(**{name: sample(hints[name], number) for name in names})
    if origin in (types.UnionType, typing.Union):
        return sample(arguments[0], number)
    if origin in (tuple, list, frozenset):
        return origin([sample(arguments[0], number)])
    if origin is not None and issubclass(origin, Mapping):
        return {"key": sample(arguments[1], number)}
    if issubclass(kind, Enum):
        return list(kind)[number % len(kind)]
    return {bool: number != 1, int: 7, float: 7.5, str: "text", Path: Path("/path")}[kind]


def _is_essential(field: dataclasses.Field[Any]) -> bool:
    is_required = field.default is field.default_factory is dataclasses.MISSING
    return is_required or isinstance(field.default, Enum)


def write_samples(directory: Path) -> None:
    codec = find_module(r"^def encode\(", "^VERSION = ")
    for name in ("Register", "Record", "Durable"):
        module = find_module(rf"^class {name}\b", "^class .*(Stored|Vote)|^class Stage")
        values = (sample(getattr(module, name), n) for n in range(ENUM_VALUES_MAX))
        lines = (codec.encode(value) + b"\n" for value in values)
        (directory / f"{name.lower()}.jsonl").write_bytes(b"".join(dict.fromkeys(lines)))
    for file, name in STATE_FILES.items():
        if kind := kind_of(file, name):
            _saver_of(file).state_files.save(directory / file, sample(kind, 0))
    if module := find_module('^FILE = "incidents.json"'):
        module.add(directory, module.Problem(kind="archive_gap", text="text"))
    if module := find_module("^class KnownPart"):
        (directory / "global").mkdir()
        config = types.SimpleNamespace(data_dir=directory, owner=None)
        part = dataclasses.replace(sample(module.KnownPart, 0), marker="pgsql_tmp.pgregent-7")
        (directory / "disk").mkdir()
        marked = module.create(config, dataclasses.replace(part, location=f"{directory}/disk"))
        module.write_list(config, {"pg_wal": dataclasses.replace(marked, location="/disk")})


if __name__ == "__main__":
    write_samples(Path(sys.argv[1]))
