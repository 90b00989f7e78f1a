"""The keys `slots` (permanent replication slots) and `ignore_slots` (unmanaged ones)."""

import re
from collections.abc import Iterable, Mapping
from typing import Annotated, Any, cast

from pydantic import BeforeValidator

_NAME = re.compile(r"[a-z0-9_]{1,63}")
_MATCHED = ("name", "type", "database", "plugin")
_SLOTS = (
    "slots, as in `barman: {type: physical}` or `cdc: {type: logical, database: shop, plugin: "
    "pgoutput}`"
)
_IGNORED = "a list of slots' properties, as in `- {name: barman, type: physical}`"
SLOTS_KEYS = ("slots", "permanent_slots", "permanent_replication_slots")
"""The names of the section in the dynamic configuration."""
ANY = "*"
"""Stands for every slot; no slot can have this name."""


def _slots(value: object) -> Mapping[str, Mapping[str, str]]:
    """Validate `slots`. As in Patroni, an empty value is a physical slot. Raises ValueError."""
    if not isinstance(value, dict):
        raise ValueError(_SLOTS)
    found: dict[str, Mapping[str, str]] = {}
    for name, about in cast(dict[Any, Any], value).items():
        if not isinstance(name, str) or not _NAME.fullmatch(name):
            raise ValueError(f"{_SLOTS}; a name has 1 to 63 of a-z, 0-9 and _")
        if about and not isinstance(about, dict):
            raise ValueError(f"{name}: found {about!r}, expected {_SLOTS}")
        found[name] = _slot(name, cast(dict[Any, Any], about or {}))
    return found


def _slot(name: str, about: Mapping[Any, Any]) -> Mapping[str, str]:
    """Validate a slot. As in Patroni, one with a database and a plugin is logical by default."""
    logical = {"database", "plugin"} <= about.keys()
    given = {"type": "logical" if logical else "physical", **about}
    known = {"type", "database", "plugin"} if given["type"] == "logical" else {"type"}
    if "cluster_type" in given:
        if given["cluster_type"] not in ("primary", "standby"):
            raise ValueError(
                f"{name}: found {dict(about)}, expected cluster_type primary or standby"
            )
        known.add("cluster_type")
    texts = all(isinstance(v, str) and v for v in given.values())
    if given["type"] not in ("physical", "logical") or given.keys() != known or not texts:
        raise ValueError(f"{name}: found {dict(about)}, expected {_SLOTS}")
    return cast(Mapping[str, str], given)


def physical_slots(slots: Mapping[str, Mapping[str, str]]) -> frozenset[str]:
    return frozenset(name for name, about in slots.items() if about["type"] == "physical")


def _ignored(value: object) -> tuple[Mapping[str, str], ...]:
    """Validate `ignore_slots`. Raises ValueError."""
    if not isinstance(value, list | tuple):
        raise ValueError(_IGNORED)
    found: list[Mapping[str, str]] = []
    for item in cast(Iterable[Any], value):
        matches = cast(dict[Any, Any], item) if isinstance(item, dict) else {}
        valid = matches and all(k in _MATCHED and isinstance(v, str) for k, v in matches.items())
        if not valid or matches.get("type") not in (None, "physical", "logical"):
            raise ValueError(f"{_IGNORED}; the properties are {', '.join(_MATCHED)}")
        found.append(matches)
    return tuple(found)


def ignored_names(ignored: Iterable[Mapping[str, str]]) -> frozenset[str]:
    """Return the names of the physical slots that `ignored` matches; ANY stands for all. An entry
    with a database or a plugin matches none, because only logical slots have these."""
    physical = (m for m in ignored if m.get("type", "physical") == "physical")
    return frozenset(m.get("name", ANY) for m in physical if not {"database", "plugin"} & m.keys())


Slots = Annotated[Mapping[str, Mapping[str, str]], BeforeValidator(_slots)]
Ignored = Annotated[tuple[Mapping[str, str], ...], BeforeValidator(_ignored)]
