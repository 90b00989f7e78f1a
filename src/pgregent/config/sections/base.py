"""The base class of the configuration's sections, and the types of their keys."""

from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from types import UnionType
from typing import Annotated, Any, Union, cast, get_args, get_origin

from pydantic import AliasChoices, BaseModel, ConfigDict, SecretStr, model_validator
from pydantic.fields import FieldInfo
from pydantic_core import PydanticCustomError

from pgregent.config.types import ABSOLUTE, FLAG, HOST_PORT, LINES, NAME, SECRET, TEXT, HostPort
from pgregent.config.yaml_document import Keys

NO_EFFECT = "no effect"
"""The description of a key that is accepted but ignored begins with these words."""

RELOADED = object()
"""Marks a key, or a section of keys, whose changed value a reload puts into force. The other keys
wait for a restart of the agent."""

Flag = Annotated[bool, FLAG]
Text = Annotated[str, TEXT]
Secret = Annotated[SecretStr, SECRET]
Name = Annotated[str, NAME]
Address = Annotated[HostPort, HOST_PORT]
AbsolutePath = Annotated[Path, ABSOLUTE]
Lines = Annotated[tuple[str, ...], LINES]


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
    """The names under which a field is found in a file, the current one first."""
    match info.validation_alias:
        case AliasChoices(choices=choices):
            return tuple(c for c in choices if isinstance(c, str))
        case str() as alias:
            return (alias,)
        case _:
            return (name,)


def plain_type(info: FieldInfo) -> Any:
    """The field's type; of `T | None` the T."""
    kind = info.annotation
    if get_origin(kind) in (Union, UnionType):
        kind = next(a for a in get_args(kind) if a is not type(None))
        while get_origin(kind) is Annotated:
            kind = get_args(kind)[0]
    return kind


def section_in(info: FieldInfo) -> type[BaseModel] | None:
    """The section that the field holds, if it holds one."""
    kind = plain_type(info)
    return kind if isinstance(kind, type) and issubclass(kind, BaseModel) else None


def waits_for_restart(info: FieldInfo) -> bool:
    """Whether a changed value has an effect, and only after a restart of the agent."""
    return RELOADED not in info.metadata and not (info.description or "").startswith(NO_EFFECT)


def key_names(section: type[BaseModel]) -> dict[str, type[BaseModel] | None]:
    """The keys a section knows, other spellings included, each with the section it holds."""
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
    """The paths of the keys in `given` that neither the section nor a section in it knows."""
    known = key_names(section)
    for name, value in cast(dict[Any, Any], given).items() if isinstance(given, dict) else ():
        if name not in known:
            yield (name,)
        elif (inner := known[name]) is not None:
            yield from ((name, *keys) for keys in unknown_keys(inner, value))


def mistake(key: str | tuple[str, ...], expected: str) -> PydanticCustomError:
    """A mistake that concerns several keys; reported at `key` of the section that raises it."""
    keys = (key,) if isinstance(key, str) else key
    return PydanticCustomError("across_keys", "{expected}", {"keys": keys, "expected": expected})
