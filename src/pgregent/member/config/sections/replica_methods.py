"""Patroni's `create_replica_methods`: pg_basebackup, and custom commands."""

import shlex
from collections.abc import Collection, Mapping
from typing import Annotated, Any, cast

from pydantic import PlainValidator

from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.member.config.yaml_document import Document, Keys

KEY = "create_replica_methods"
_OWN: Keys = ("postgresql",)
_SHARED: Keys = ("bootstrap", "dcs", "postgresql")
_BASEBACKUP = "basebackup"
_STANDARD_PARAMS = ("scope", "role", "datadir", "connstring")
"""The parameters that every command gets, unless `no_params` is set."""
_CONTROL_KEYS = ("no_params", "no_leader", "keep_data")
"""The keys that Patroni leaves out of a command's parameters where `no_params` is set."""


def inline_sections(document: Document) -> None:
    """Pair each method's name with its section, such as `postgresql.pgbackrest`."""
    key = (*_OWN, KEY)
    for section in (_OWN, _SHARED):
        older = (*section, "create_replica_method")
        if document.has(older) and not document.has(key):
            document.move(older, key)
    given = document.at(key)
    if isinstance(given, str | list | dict):
        names = cast(list[Any], [given] if isinstance(given, str) else list(cast(Any, given)))
        document.put(key, [(name, _take_section(document, name)) for name in names], like=key)


def _take_section(document: Document, name: object) -> object:
    if not isinstance(name, str) or name == _BASEBACKUP:
        return None
    shared = document.pop((*_SHARED, name))
    return document.pop((*_OWN, name)) or shared


def remove_replica_methods(document: Document) -> None:
    """Remove the methods from a dynamic configuration that Patroni wrote."""
    if document.has((*_OWN, KEY)):
        document.ignore((*_OWN, KEY), "each member sets this in its own file")


def _methods(value: object) -> tuple[ReplicaMethod, ...]:
    if not isinstance(value, list):
        raise ValueError("a list of methods, as in `[pgbackrest, basebackup]`")
    return tuple(_method(*pair) for pair in cast(list[tuple[object, object]], value))


def _method(name: object, section: object) -> ReplicaMethod:
    """Parse one method as Patroni does. Without a section, the name is the command."""
    if not isinstance(name, str) or not name.strip():
        raise ValueError("names of methods, as in `[pgbackrest, basebackup]`")
    if name == _BASEBACKUP:
        return ReplicaMethod(name=name)
    expected = f"a section postgresql.{name} with `command: /a/script` and the script's parameters"
    if not isinstance(section, dict | None):
        raise ValueError(expected)
    options = {**cast(dict[object, object], section or {})}
    command = options.pop("command", name)
    with_params = not options.get("no_params")
    try:
        words = command_arguments(
            command, options, left_out=_STANDARD_PARAMS if with_params else _CONTROL_KEYS
        )
    except ValueError as error:
        raise ValueError(f"{expected} ({error})") from None
    return ReplicaMethod(
        name=name,
        command=words,
        gets_parameters=with_params,
        no_leader=bool(options.get("no_leader")),
        keep_data=bool(options.get("keep_data")),
    )


def command_arguments(
    command: object, options: Mapping[object, object], *, left_out: Collection[str]
) -> tuple[str, ...]:
    """Split a command into arguments, and append the other keys of its section as `--key=value`.
    Raises ValueError."""
    if not isinstance(command, str):
        raise ValueError("the command is not a string")
    try:
        words = shlex.split(command)
    except ValueError as error:
        raise ValueError(str(error).lower()) from None
    if not words or "\0" in command:
        raise ValueError("the command is empty or has a NUL byte")
    return (*words, *(f"--{key}={text}" for key, text in options.items() if key not in left_out))


Methods = Annotated[tuple[ReplicaMethod, ...], PlainValidator(_methods)]
