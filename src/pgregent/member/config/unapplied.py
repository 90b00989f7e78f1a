"""Names the changed keys that a reload does not apply, by the marks in the schema."""

from collections.abc import Iterator
from typing import cast

from pydantic import BaseModel

from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.sections.base import Needs, needs_restart

_RESTART = Needs("restart the agent to apply it")


def unapplied_changes(started: AgentConfig, before: AgentConfig, after: AgentConfig) -> list[str]:
    """Return what each such key needs. One that needs a restart is named for as long as it differs
    from `started`. The others are named once: the agent cannot see when they are applied."""
    found = {change for change in _changes(started, after) if change[1] is _RESTART}
    found |= {change for change in _changes(before, after) if change[1] is not _RESTART}
    return sorted(f"{key} has changed; {needs.what}" for key, needs in found)


def _changes(before: AgentConfig, after: AgentConfig) -> Iterator[tuple[str, Needs]]:
    old = dict(_leaves(before, "", None))
    new = dict(_leaves(after, "", None))
    return (key for key in old.keys() | new.keys() if old.get(key) != new.get(key))


def _leaves(
    section: BaseModel, prefix: str, inherited: Needs | None
) -> Iterator[tuple[tuple[str, Needs], object]]:
    for name, info in type(section).model_fields.items():
        value = cast(object, getattr(section, name))
        marked = inherited or next((m for m in info.metadata if isinstance(m, Needs)), None)
        if value is None or not (marked or needs_restart(info)):
            continue
        if isinstance(value, BaseModel):
            yield from _leaves(value, f"{prefix}{name}.", marked)
        else:
            yield (f"{prefix}{name}", marked or _RESTART), value
