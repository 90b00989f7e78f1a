"""The base class of the configuration's sections, and the types of their keys."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from types import UnionType
from typing import Annotated, Any, Union, cast, get_args, get_origin

from pydantic import AliasChoices, BaseModel, ConfigDict, SecretStr, model_validator
from pydantic.fields import FieldInfo
from pydantic_core import PydanticCustomError

from pgregent.member.config.types import (
    ABSOLUTE,
    ACCESS_LINES,
    FLAG,
    HOST_PORT,
    LINES,
    NAME,
    SECRET,
    SITE,
    TEXT,
    HostPort,
)
from pgregent.member.config.yaml_document import NO_EFFECT, Keys

RELOADED = sentinel("RELOADED")
"""Marks a key or a section whose changes take effect on a reload. All other keys need a restart of
the agent."""


@dataclass(frozen=True, slots=True)
class Needs:
    """Marks a RELOADED key or section that the agent alone cannot apply. `what` continues the
    sentence "KEY has changed; "."""

    what: str


Flag = Annotated[bool, FLAG]
Text = Annotated[str, TEXT]
Secret = Annotated[SecretStr, SECRET]
Name = Annotated[str, NAME]
Site = Annotated[str, SITE]
Address = Annotated[HostPort, HOST_PORT]
AbsolutePath = Annotated[Path, ABSOLUTE]
Lines = Annotated[tuple[str, ...], LINES]
AccessLines = Annotated[tuple[str, ...], ACCESS_LINES]


class Section(BaseModel):
    """A mapping of known keys. A known key without a value counts as absent."""

    model_config = ConfigDict(frozen=True, extra="forbid", validate_default=False)

    @model_validator(mode="before")
    @classmethod
    def _drop_empty(cls, data: Any) -> Any:
        if not isinstance(data, dict):
            return data
        items = cast(dict[Any, Any], data)
        known = key_names(cls)
        return {k: v for k, v in items.items() if v is not None or k not in known}


def spellings(name: str, info: FieldInfo) -> tuple[str, ...]:
    """Return the names of a field in a file, the current one first."""
    match info.validation_alias:
        case AliasChoices(choices=choices):
            return tuple(c for c in choices if isinstance(c, str))
        case str() as alias:
            return (alias,)
        case _:
            return (name,)


def plain_type(info: FieldInfo) -> Any:
    """Return the field's type; for `T | None`, return T."""
    kind = info.annotation
    if get_origin(kind) in (Union, UnionType):
        kind = next(a for a in get_args(kind) if a is not type(None))
        while get_origin(kind) is Annotated:
            kind = get_args(kind)[0]
    return kind


def section_in(info: FieldInfo) -> type[BaseModel] | None:
    """Return the section model of the field, or None if it is a plain key."""
    kind = plain_type(info)
    return kind if isinstance(kind, type) and issubclass(kind, BaseModel) else None


def needs_restart(info: FieldInfo) -> bool:
    """True if a change has an effect, but only after a restart of the agent."""
    return RELOADED not in info.metadata and not (info.description or "").startswith(NO_EFFECT)


def key_names(section: type[BaseModel]) -> dict[str, type[BaseModel] | None]:
    """Map each key of a section, including older spellings, to its section model or None."""
    return {
        spelling: section_in(info)
        for name, info in section.model_fields.items()
        for spelling in spellings(name, info)
    }


@cache
def all_keys(section: type[BaseModel]) -> Mapping[Keys, FieldInfo]:
    """Return every key and subsection by its path, in schema order, including older spellings."""
    found: dict[Keys, FieldInfo] = {}
    for name, info in section.model_fields.items():
        for spelling in spellings(name, info):
            found[spelling,] = info
            if (inner := section_in(info)) is not None:
                found |= {(spelling, *keys): field for keys, field in all_keys(inner).items()}
    return found


def unknown_keys(section: type[BaseModel], given: object) -> Iterator[Keys]:
    """Yield the path of each key in `given` that the section or its subsections do not know."""
    known = key_names(section)
    for name, value in cast(dict[Any, Any], given).items() if isinstance(given, dict) else ():
        if name not in known:
            yield (name,)
        elif (inner := known[name]) is not None:
            yield from ((name, *keys) for keys in unknown_keys(inner, value))


def config_error(key: str | tuple[str, ...], expected: str) -> PydanticCustomError:
    """Return an error that involves several keys, located at `key` of the raising section."""
    keys = (key,) if isinstance(key, str) else key
    return PydanticCustomError("across_keys", "{expected}", {"keys": keys, "expected": expected})
