"""Tells the keys of the dynamic configuration that the chart wrote from those that an operator has
set. It uses no I/O."""

import json
from collections.abc import Iterator, Mapping, Set
from typing import Any

Config = Mapping[str, Any]
Key = tuple[str, ...]
"""The path to a value that has no keys of its own. A list is one value."""


def keys_of(config: Config) -> frozenset[Key]:
    return frozenset(_walk(config, ()))


def _walk(section: Config, path: Key) -> Iterator[Key]:
    for name, value in section.items():
        if value and _is_section(value):
            yield from _walk(value, (*path, name))
        else:
            yield (*path, name)


def merged(stored: Config, wanted: Config, written: Set[Key]) -> dict[str, Any]:
    """Return `stored` without the keys that the chart has `written`, and with all of `wanted`."""
    return _overlaid(_without(stored, written, ()), wanted)


def _without(section: Config, keys: Set[Key], path: Key) -> dict[str, Any]:
    """Remove the keys, and sections that become empty: under `slots`, one would define a slot."""
    kept: dict[str, Any] = {}
    for name, value in section.items():
        if value and _is_section(value):
            if rest := _without(value, keys, (*path, name)):
                kept[name] = rest
        elif (*path, name) not in keys:
            kept[name] = value
    return kept


def _overlaid(section: Config, wanted: Config) -> dict[str, Any]:
    result = dict(section)
    for name, value in wanted.items():
        are_sections = _is_section(value) and _is_section(section.get(name))
        result[name] = _overlaid(section[name], value) if are_sections else value
    return result


def _is_section(value: object) -> bool:
    return isinstance(value, dict)


def encode(keys: Set[Key]) -> bytes:
    return json.dumps(sorted(keys)).encode()


def decode(saved: bytes) -> frozenset[Key] | None:
    """Return what `encode` was given; None if `saved` is empty or damaged."""
    try:
        return frozenset(map(tuple, json.loads(saved)))
    except TypeError, ValueError:
        return None
