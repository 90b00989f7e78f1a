"""Converts requests and answers to JSON values and back, by the annotations of their dataclasses.

A request leaves out the fields that have their default, and must have no unknown field. An answer
has all its fields, because scripts and older commands read them, and may have unknown ones.

Sharing the reader of `core/codec.py` was rejected. The two treat nulls, Booleans and unknown fields
differently, and only that one may show a wrong value, so a shared one would be mostly options.
A `Stored` value, such as the register, has the DCS's format in a message too. A TypedDict is passed
on as it is.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import MISSING, Field, field, fields, is_dataclass
from functools import cache
from types import NoneType, UnionType
from typing import Any, Literal, Union, cast, get_args, get_origin, get_type_hints, is_typeddict

from pgregent.common.messages.request import Request
from pgregent.core import codec
from pgregent.core.errors import Bug
from pgregent.core.types.register import Stored

_OMIT_NONE = "omit_none"
_NAMES: Mapping[object, str] = {
    bool: "true or false",
    int: "an integer",
    float: "a number",
    str: "a string",
    list: "a list",
    dict: "an object",
}
_BOOLEANS: Mapping[str, bool] = {
    **dict.fromkeys(("true", "on", "yes", "1"), True),
    **dict.fromkeys(("false", "off", "no", "0"), False),
}
"""Scripts may spell an option's value as they would for Patroni."""


class Malformed(Exception):
    """The JSON does not fit the message's type."""


class UnknownField(Malformed):
    """The request has a field that this release does not know."""


def omitted_if_none() -> Any:
    """Declare a field of an answer that defaults to None, and is then left out of the JSON."""
    return field(default=None, metadata={_OMIT_NONE: True})


def write_request(request: Request[object]) -> dict[str, Any]:
    action = {"action": request.action} if request.action else {}
    return action | _write(request, is_request=True)


def write_answer(answer: object) -> dict[str, Any]:
    return _write(answer, is_request=False)


def read_request[T](kind: type[T], document: Mapping[str, Any]) -> T:
    """Parse a request. Raises Malformed, and whatever the dataclass raises for an invalid value."""
    if getattr(kind, "action", ""):
        document = {key: value for key, value in document.items() if key != "action"}
    return _read(kind, document, "", is_request=True)


def read_answer[T](kind: type[T], document: object) -> T:
    """Parse an answer. Raises Malformed."""
    return _read(kind, document, "", is_request=False)


def _default_of(declared: Field[Any]) -> object:
    """Return a field's default, or MISSING if the field is required."""
    return declared.default if declared.default_factory is MISSING else declared.default_factory()


def _write(value: Any, *, is_request: bool) -> Any:
    if isinstance(value, Stored):
        return codec.plain(value)
    if is_dataclass(value):
        document: dict[str, Any] = {}
        for declared in fields(value):
            item = getattr(value, declared.name)
            may_omit = is_request or _OMIT_NONE in declared.metadata
            if not (may_omit and item == _default_of(declared)):
                document[declared.name] = _write(item, is_request=is_request)
        return document
    if isinstance(value, Mapping):
        items = cast(Mapping[str, Any], value).items()
        return {key: _write(item, is_request=is_request) for key, item in items}
    if isinstance(value, list | tuple):
        return [_write(item, is_request=is_request) for item in cast(Sequence[Any], value)]
    return value


def _read(kind: Any, value: Any, where: str, *, is_request: bool) -> Any:
    """Convert a JSON value to `kind`. `where` is its path in the message, for errors."""
    origin = get_origin(kind)
    arguments = get_args(kind)
    if kind is Any or kind is object:
        return value
    if is_typeddict(kind):
        return _require(dict, value, where)
    if Stored in getattr(kind, "__mro__", ()):
        return _read_stored(kind, value, where)
    if is_dataclass(origin or kind):
        return _read_dataclass(kind, _require(dict, value, where), where, is_request=is_request)
    if origin in (UnionType, Union):
        return _read_union(arguments, value, where, is_request=is_request)
    if origin is Literal:
        if value not in arguments:
            raise Malformed(f"{where}: expected one of {', '.join(arguments)}")
        return value
    if origin in (tuple, list, Sequence):
        items = [
            _read(arguments[0], item, where, is_request=is_request)
            for item in _require(list, value, where)
        ]
        return tuple(items) if origin is tuple else items
    if origin in (dict, Mapping):
        return {
            key: _read(arguments[1], item, where, is_request=is_request)
            for key, item in _require(dict, value, where).items()
        }
    if kind is bool and isinstance(value, str | int):
        value = _BOOLEANS.get(str(value).lower())
    return _require(kind, value, where)


def _read_stored(kind: type[Stored], value: object, where: str) -> Stored:
    try:
        return codec.from_plain(kind, value)
    except codec.MALFORMED:
        raise Malformed(f"{where}: expected the format that the DCS stores") from None


def _read_union(kinds: tuple[Any, ...], value: Any, where: str, *, is_request: bool) -> Any:
    """Read the value as the first of these types that it fits."""
    if value is None and NoneType in kinds:
        return None
    *others, last = (kind for kind in kinds if kind is not NoneType)
    for kind in others:
        with suppress(Malformed):
            return _read(kind, value, where, is_request=is_request)
    return _read(last, value, where, is_request=is_request)


def _read_dataclass(kind: Any, document: dict[str, Any], where: str, *, is_request: bool) -> Any:
    hints = _hints(kind)
    kind = get_origin(kind) or kind
    prefix = f"{where}." if where else ""
    unknown = document.keys() - {declared.name for declared in fields(kind)}
    if is_request and unknown:
        raise UnknownField(f"unknown field {prefix + min(unknown)[:100]!r}")
    values: dict[str, Any] = {}
    for declared in fields(kind):
        name = declared.name
        if document.get(name) is not None or _default_of(declared) is MISSING:
            hint = hints[name]
            values[name] = _read(hint, document.get(name), prefix + name, is_request=is_request)
    return kind(**values)


def _require(kind: Any, value: object, where: str) -> Any:
    if kind not in _NAMES:
        raise Bug(f"{where}: a message cannot have the type {kind}")
    # With isinstance, true and false would count as integers.
    if type(value) is kind or (kind is float and type(value) is int):
        return value
    # The value is not shown, because it may contain a password.
    raise Malformed(f"{where or 'the body'}: expected {_NAMES[kind]}")


@cache
def _hints(kind: Any) -> dict[str, Any]:
    """Return the types of a dataclass's fields. A generic dataclass may have one type variable,
    within types such as `T | None`."""
    return {
        name: hint[get_args(kind)] if getattr(hint, "__parameters__", ()) else hint
        for name, hint in get_type_hints(get_origin(kind) or kind).items()
    }
