"""What has changed between two versions of a configuration. Values never leave this module."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import cast

from pgregent.common.utilities.key_names import is_plain_key

PAUSE = "pause"
_KEYS_NAMED = 12
_UNNAMED = "(hidden)"


@dataclass(frozen=True, slots=True, kw_only=True)
class ObservedChange:
    event: str
    why: str
    keys: tuple[str, ...]


def changes(before: Mapping[str, object], after: Mapping[str, object]) -> Iterator[ObservedChange]:
    """Yield the events for a change of the dynamic configuration."""
    if bool(before.get(PAUSE)) != bool(after.get(PAUSE)):
        if after.get(PAUSE):
            yield ObservedChange(event="paused", why="automatic failover was paused", keys=(PAUSE,))
        else:
            yield ObservedChange(
                event="unpaused", why="automatic failover was resumed", keys=(PAUSE,)
            )
    if keys := tuple(key for key in changed_keys(before, after) if key != PAUSE):
        why = f"the dynamic configuration has changed: {_named(keys)}"
        yield ObservedChange(event="config", why=why, keys=keys)


def file_changes(
    before: Mapping[str, object], after: Mapping[str, object]
) -> Iterator[ObservedChange]:
    """Yield the event for a reload of a member's own file, if that has changed anything."""
    if keys := tuple(changed_keys(before, after)):
        why = f"the member's file was reloaded with changes: {_named(keys)}"
        yield ObservedChange(event="reload", why=why, keys=keys)


def name_changes(before: Mapping[str, object], after: Mapping[str, object]) -> str:
    """Return the changed keys as text; empty if there are none."""
    return _named(tuple(changed_keys(before, after)))


def changed_keys(before: Mapping[str, object], after: Mapping[str, object]) -> Iterator[str]:
    """Yield the dotted name of each key that was added, removed or changed. A list is one value."""
    for key in sorted({*before, *after}):
        old = before.get(key)
        new = after.get(key)
        if old == new and (key in before) == (key in after):
            continue
        inner = list(changed_keys(_section(old), _section(new)))
        shown = key if is_plain_key(key) else _UNNAMED
        yield from [f"{shown}.{name}" for name in inner] or [shown]


def _section(value: object) -> Mapping[str, object]:
    return cast(Mapping[str, object], value) if isinstance(value, Mapping) else {}


def _named(keys: tuple[str, ...]) -> str:
    rest = len(keys) - _KEYS_NAMED
    return ", ".join(keys[:_KEYS_NAMED]) + (f" and {rest} more" if rest > 0 else "")
