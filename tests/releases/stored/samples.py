"""Writes, with a release's own writers, the values that a short run does not store.

PYTHONPATH=RELEASE/src python -P samples.py DIRECTORY
"""

import dataclasses
import importlib
import json
import re
import sys
import tempfile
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
    "rehearsal.json": "Participation",
    "repair.json": "RepairRecord",
    "replacement.json": "Replacement",
    "second-sites.json": "list[list[str]]",
    "subscription-check.json": "DueCheck",
    "suspect-tablespaces.json": "frozenset[str]",
}
"""Each file's type, as it is called in the module that names the file."""
_EARLIER_NAMES = {"RepairRecord": "Record", "DirectoryPlan": "Plan"}
"""What 0.7 and earlier releases call some of these types."""
_DYNAMIC = {
    "asynchronous_subscriptions": ["fast"],
    "former_standby_cluster": {"host": "db1,db2", "port": "5432", "primary_slot_name": "second"},
    "slots": {"barman": {"type": "physical", "cluster_type": "primary"}},
}
"""Dynamic keys that the run does not set."""
_KEYS_OF_SERVER = {
    "bootstrap": {"existing_server": {"accept_changes": []}},
    "postgresql": {
        "listen": "192.0.2.1,localhost:5432",
        "connect_address": "192.0.2.1:5432",
        "parameters": {"unix_socket_directories": "/var/run/postgresql"},
    },
}
"""What `install` records of an existing server."""
_KEYS_OF_UPSTREAM = {
    "bootstrap": {"dcs": {"postgresql": {"parameters": {"max_connections": "300"}}}},
    "postgresql": {"parameters": {"shared_buffers": "1GB"}},
    "pg_hba": ["host shop shop 192.0.2.0/24 scram-sha-256"],
}
"""What `install` records of a second site's upstream."""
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
    if not hasattr(module, name):
        name = _EARLIER_NAMES.get(name, name)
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
    _write_keys(directory)
    _write_second_site(directory)
    _write_conversion(directory)


def _write_keys(directory: Path) -> None:
    if module := find_module('"watcher.key"', r"^def save_keys\("):
        module.save_keys(directory, module.AgentKeys(member=b"m" * 32, watcher=b"w" * 32))


def _write_second_site(directory: Path) -> None:
    """Write what an installation, a rehearsal, a planned switch and a replacement store."""
    if module := find_module('installed/upstream.json"'):
        module.RECORD = directory / module.RECORD.name
        module.record(_KEYS_OF_UPSTREAM)
    if module := find_module('"alter-system.rehearsal.conf"'):
        with tempfile.TemporaryDirectory() as data_dir:
            Path(data_dir, "postgresql.auto.conf").write_text("archive_command = 'cp %p /a/%f'\n")
            aside = directory / module._ALTERED_FILE
            module.auto_conf.keep_aside(Path(data_dir), None, aside, {"archive_command"})
    if module := find_module('^RECORD = "cluster_switch"'):
        keys = _DYNAMIC | {module.RECORD: dataclasses.asdict(sample(module.Record, 0))}
        parsed = find_module(r"^def parse_stored\(").parse_stored(json.dumps(keys), "a sample")
        assert not parsed.warnings, parsed.warnings
        text = find_module(r"^def document\(dcs").document(parsed.dcs)
        (directory / "dynamic.json").write_text(text)
    if module := find_module(r"^def record_text\(record: OwnerRecord"):
        text = module.record_text(sample(module.OwnerRecord, 0))
        (directory / "pgregent-owner.json").write_text(text)


def _write_conversion(directory: Path) -> None:
    if module := find_module('"plain-server.json"'):
        folders = dict.fromkeys(("data_dir", "conf_dir", "state_dir"), directory)
        module.save(sample(module.Handover, 0), types.SimpleNamespace(owner=None, **folders))
    if module := find_module('installed/existing-server.json"'):
        (directory / module.RECORD.name).write_text(json.dumps(_KEYS_OF_SERVER))
    if module := find_module('"proxies.json"'):
        choice = module.Choice(proxies="closed", shows_certificate=True, certified=("db1",))
        (directory / module.RECORD.name).write_text(choice.model_dump_json())


if __name__ == "__main__":
    write_samples(Path(sys.argv[1]))
