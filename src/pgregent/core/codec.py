"""The core's dataclasses as JSON: in the DCS, on disk and between agents, with a version.

Members of two releases run side by side during an upgrade, and change the same register in turn.

- A new field needs a default, and must be one that older members may ignore without harm. They keep
  unknown fields of a `Stored` class and write them back. A default never changes, since fields that
  have it are left out of the JSON.
- Whatever an older member would misread needs a new format with a higher VERSION: another meaning
  or type, a new value of an enum, a field that nobody may ignore. A member that does not know the
  new format can read neither the DCS nor its peers' records. So the change takes two releases: the
  first one reads both formats and writes the old one, the second one writes the new one. Operators
  upgrade all members to the first of them before any to the second.
"""

import dataclasses
import json
import types
import typing
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum
from functools import cache, lru_cache
from operator import attrgetter
from typing import Any, cast

from pgregent.core.errors import Refused
from pgregent.core.types.register import Position, Register, Stored
lazy from pgregent.core.types.record import Record

VERSION = 1
READABLE = (1, 2)
"""Format 2 has the same content as format 1. Releases up to 0.6 refuse it, so a later release can
lock their agents out by writing it."""

BEAT_FIELDS = ("beat", "heard", "answered_ago")
"""The fields of a Record that change with every heartbeat."""
WAL_FIELDS = ("position", "replay_lsn", "flushed_lsn", "high_water_marks", "reported_wal_ends")
"""The fields of a Record that change when WAL is written."""

_Readers = Mapping[str, tuple[str, Callable[[Any], Any]]]
"""For each JSON key of a dataclass, the field's name and the function that parses its value."""

_SCALARS = frozenset({int, float, bool, str, type(None)})
MALFORMED = (ValueError, KeyError, TypeError, AttributeError)
"""What `from_plain` raises for a value that does not fit its class."""
_NEXT_LINE = b",\n"
_REGISTER_LINE = b'"register":'
_to_json = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode


def encode(value: object) -> bytes:
    """One JSON object {"v": 1, …fields}; fields that have their default are left out."""
    return _to_json({"v": VERSION, **plain(value)}).encode()


def decode[T](cls: type[T], data: bytes, where: str) -> T:
    """Parse the JSON `data` into the dataclass `cls`. If it is corrupt or has an unknown format
    version, raise Refused with a message that names its source, `where`."""
    try:
        fields = json.loads(data)
        version = fields.pop("v")
        if version not in READABLE:
            raise Refused(
                f"{where} has format version {version}, this pgregent reads up to {max(READABLE)}: "
                "use the pgregent that wrote it, or a newer one"
            )
        return from_plain(cls, fields)
    except Refused:
        raise
    except MALFORMED as error:
        raise Refused(
            f"{where} is corrupt ({type(error).__name__}: {error}): it was not written by pgregent "
            "or was damaged; restore it, or move it away"
        ) from error


class HeartbeatEncoder:
    """Encodes one member's heartbeats as JSON. To save CPU time, fields that change together share
    a line, and each line is encoded again only after a change."""

    def __init__(self) -> None:
        apart = (*BEAT_FIELDS, *WAL_FIELDS, "register")
        rest = tuple(name for name, _, _ in _fields(Record) if name not in apart)
        self._groups = [(names, attrgetter(*names)) for names in (BEAT_FIELDS, WAL_FIELDS, rest)]
        self._fields = {name: (key, default) for name, key, default in _fields(Record)}
        self._last: dict[int, tuple[object, bytes]] = {}
        self._register: Register | None = None
        self._register_line = b""

    def encode(self, record: Record) -> bytes:
        if record.register is not self._register:
            # Equal registers may differ in the fields of a newer release.
            self._register = record.register
            self._register_line = _REGISTER_LINE + _to_json(plain(record.register)).encode()
        lines: list[bytes] = []
        for number, (names, values_of) in enumerate(self._groups):
            values = values_of(record)
            last = self._last.get(number)
            if last is None or last[0] != values:
                items = zip((self._fields[name] for name in names), values, strict=True)
                fields = {key: plain(v) for (key, default), v in items if v != default}
                last = self._last[number] = values, _to_json(fields)[1:-1].encode()
            if last[1]:
                lines.append(last[1])
        if record.register is not None:
            lines.append(self._register_line)
        return b'{"v":%d,%b}' % (VERSION, _NEXT_LINE.join(lines))


class HeartbeatDecoder:
    """Decodes one member's JSON heartbeats. To save CPU time, it parses only the lines that differ
    from the previous heartbeat. `where` names the source in error messages."""

    def __init__(self, where: str) -> None:
        self._where = where
        self._lines: dict[bytes, dict[str, Any]] = {}

    def decode(self, data: bytes) -> Record:
        """Parse one heartbeat. Raises Refused if it is corrupt or has an unknown format version."""
        try:
            return self._decode_lines(data)
        except MALFORMED:
            # It may be valid JSON with other line breaks.
            return decode(Record, data, self._where)

    def _decode_lines(self, data: bytes) -> Record:
        if data[:1] != b"{" or data[-1:] != b"}":
            raise ValueError("not an object")
        fields: dict[str, Any] = {}
        lines: dict[bytes, dict[str, Any]] = {}
        for line in data[1:-1].split(_NEXT_LINE):
            if (found := self._lines.get(line)) is None:
                found = (_parse_shared if line.startswith(_REGISTER_LINE) else _parse_line)(line)
            lines[line] = found
            fields.update(found)
        self._lines = lines
        if fields.pop("v") not in READABLE:
            raise ValueError("another version")
        return Record(**fields)


def _parse_line(line: bytes) -> dict[str, Any]:
    found = json.loads(f"{{{line.decode()}}}")
    if not found:
        raise ValueError("an empty line")
    fields = _read_fields(found, _field_readers(Record))
    if "v" in found:
        fields["v"] = found["v"]
    return fields


_parse_shared = lru_cache(maxsize=4)(_parse_line)
"""A cached parser for the heartbeat's register line, which is mostly the same from all members."""


def from_plain[T](cls: type[T], value: object) -> T:
    """Convert a JSON value to the dataclass `cls`. Raises one of MALFORMED."""
    return cast(T, _reader(cls)(value))


def plain(value: Any) -> Any:
    """JSON-ready form of a dataclass, enum or collection; defaults are left out."""
    if value.__class__ in _SCALARS:
        return value
    if value.__class__ is Position:
        return {"timeline": value.timeline, "lsn": value.lsn}
    if value.__class__ is dict:
        return {key: plain(item) for key, item in value.items()}
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        found: dict[str, Any] = dict(value.others) if isinstance(value, Stored) else {}
        for name, key, default in _fields(type(value)):
            item = getattr(value, name)
            if item != default:
                found[key] = plain(item)
        return found
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, tuple | list):
        return [plain(item) for item in cast(list[Any], value)]
    if isinstance(value, Mapping):
        return {key: plain(item) for key, item in cast(Mapping[str, Any], value).items()}
    return value


@cache
def _fields(cls: type) -> tuple[tuple[str, str, object], ...]:
    """The name, the JSON key and the value that is left out of the JSON, for each field of a
    dataclass except `others`, which holds a newer release's fields."""
    return tuple(
        (f.name, f.metadata.get("key", f.name), _omitted_value(f))
        for f in dataclasses.fields(cls)
        if f.name != "others"
    )


def _omitted_value(declared: dataclasses.Field[Any]) -> object:
    """A mapping is written even if it is empty, as every release has done."""
    return dataclasses.MISSING if type(declared.default) is frozendict else declared.default


@cache
def _reader(kind: Any) -> Callable[[Any], Any]:
    if kind is Position:
        return lambda value: _position(value["timeline"], value["lsn"])
    if dataclasses.is_dataclass(kind):
        return _dataclass_reader(cast(type, kind))
    origin = typing.get_origin(kind)
    arguments = typing.get_args(kind)
    if origin is tuple:
        item = _reader(arguments[0])
        return lambda value: tuple(item(v) for v in value)
    if origin in (types.UnionType, typing.Union):
        inner = _reader(next(a for a in arguments if a is not type(None)))
        return lambda value: None if value is None else inner(value)
    if origin is not None and issubclass(origin, Mapping):
        item = _reader(arguments[1])
        return lambda value: {str(k): item(v) for k, v in value.items()}
    scalar = cast(type[object], kind)
    if issubclass(scalar, Enum):
        return scalar
    return _scalar_reader(scalar)


@lru_cache(maxsize=256, typed=True)
def _position(timeline: object, lsn: object) -> Position:
    """Build a WAL position from JSON values. It is cached because heartbeats repeat positions."""
    return Position(_reader(int)(timeline), _reader(int)(lsn))


def _scalar_reader(kind: type[object]) -> Callable[[Any], Any]:
    allowed = (int, float) if kind is float else kind

    def read(value: Any) -> Any:
        if not isinstance(value, allowed):
            raise TypeError(f"expected {kind.__name__}, found {value!r}")
        return value

    return read


@cache
def _field_readers(cls: type) -> _Readers:
    hints = typing.get_type_hints(cls)
    return {key: (name, _reader(hints[name])) for name, key, _ in _fields(cls)}


def _read_fields(found: Mapping[str, Any], readers: _Readers) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    for key, value in found.items():
        if key in readers:
            name, read = readers[key]
            fields[name] = read(value)
    return fields


def _dataclass_reader(cls: type) -> Callable[[Any], Any]:
    readers = _field_readers(cls)
    keeps = issubclass(cls, Stored)

    def read(fields: Any) -> Any:
        known = _read_fields(fields, readers)
        if keeps and len(known) < len(fields):
            known["others"] = {name: v for name, v in fields.items() if name not in readers}
        return cls(**known)

    return read


@dataclass(frozen=True, slots=True)
class Keys:
    """Where the cluster's values are in the DCS."""

    prefix: str

    @property
    def register(self) -> str:
        """The DCS key of the cluster's shared state, which names the primary."""
        return f"{self.prefix}/register"

    @property
    def members(self) -> str:
        """The prefix of the members' keys."""
        return f"{self.prefix}/members"

    def member(self, name: str) -> str:
        """The DCS key under which the member `name` stores its heartbeat."""
        return f"{self.members}/{name}"
