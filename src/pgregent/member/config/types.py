"""Types of configuration values. The ValueError for a wrong value says what was expected."""

import re
from contextlib import suppress
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any, cast
from urllib.parse import SplitResult, urlsplit

from pydantic import BeforeValidator, PlainValidator

from pgregent.common.utilities.durations import parse_duration
from pgregent.core.types.settings import site_key

Scalar = str | int | float | bool

_BOOLEANS = {"on": True, "yes": True, "true": True, "off": False, "no": False, "false": False}
_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}")
_SIZE = re.compile(r"([0-9]{1,15}) *(|B|kB|MB|GB|TB)")
_UNITS = {"": 1, "B": 1, "kB": 1 << 10, "MB": 1 << 20, "GB": 1 << 30, "TB": 1 << 40}
_DURATION = re.compile(r"[0-9]{1,9} *(|ms|s|min|h|d)")
"""Stricter than the commands' options: agents of an earlier release read the configuration too."""
_VERSION = re.compile(r"([1-9][0-9])\.([0-9]{1,2})")
_SITE_MAX = 100
_ITEMS_MAX = 1000
_ACCESS_LINES_MAX = 12_000
"""This leaves room for generated lines beside 10,000 of the operator."""
_ZOOKEEPER_PORT = 2181
ETCD_PORT = 2379
CONSUL_PORT = 8500
_PERMISSIONS = ("READ", "WRITE", "CREATE", "DELETE", "ADMIN", "ALL")

_INITDB_AUTH = ("auth", "auth-local", "auth-host")
# initdb options that pgregent sets itself, or that would break its guarantees.
_INITDB_RESERVED = frozenset(
    {"pgdata", "pwfile", "pwprompt", "username", "no-sync", "nosync", "sync-only", "no-clean"}
    | {"waldir", "version", "show", *_INITDB_AUTH}
)
_SEGMENT_SIZE = "wal-segsize"
_SEGMENT_MEGABYTES = frozenset(str(1 << bits) for bits in range(11))


@dataclass(frozen=True, slots=True)
class HostPort:
    """A host name, address or (for listening) comma-separated list of them, and a port."""

    host: str
    port: int

    @property
    def is_wildcard(self) -> bool:
        """True if this stands for all addresses of the machine, so clients cannot use it."""
        return any(h.strip() in ("*", "0.0.0.0", "::") for h in self.host.split(","))

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host and "," not in self.host else self.host
        return f"{host}:{self.port}"


def parse_host_port(value: object) -> HostPort:
    """Parse "host:port" or "[v6 address]:port". Raises ValueError."""
    if isinstance(value, HostPort):
        return value
    expected = 'an address and a port from 1 to 65535, as in "127.0.0.1:5432"'
    if not isinstance(value, str):
        raise ValueError(expected)
    host, _, port = value.strip().rpartition(":")
    if not port.isascii() or not port.isdigit() or not 1 <= int(port) <= 65535:
        raise ValueError(expected)
    if "," in host:
        host = ",".join(one.strip().removeprefix("[").removesuffix("]") for one in host.split(","))
    elif host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host and "," not in host:
        raise ValueError(f'{expected}, or "[::1]:5432" for IPv6')
    if not host or any(c.isspace() or c == "/" for c in host):
        raise ValueError(expected)
    return HostPort(host, int(port))


def split_url(value: object) -> SplitResult | None:
    """Return the parts of a URL; None unless it has one host, and a valid port if any."""
    with suppress(ValueError):
        parts = urlsplit(value if isinstance(value, str) else "")
        if parts.hostname and parts.port != 0 and not re.search("[ ,]", parts.hostname):
            return parts
    return None


@dataclass(frozen=True, slots=True)
class DescribedValidator(BeforeValidator):
    """A validator that describes the values it accepts, for the manual."""

    expects: str = ""


def _number(value: object) -> float | int | None:
    if isinstance(value, str):
        try:
            value = float(value) if "." in value else int(value)
        except ValueError:
            return None
    if isinstance(value, bool) or not isinstance(value, int | float):
        return None
    return value


def seconds(low: float, high: float) -> DescribedValidator:
    """Return a validator for a number of seconds from `low` to `high`, inclusive."""

    def check(value: object) -> float:
        number = _number(value)
        if number is None or not low <= number <= high:
            raise ValueError(f"a number of seconds from {low:g} to {high:g}, without a unit")
        return float(number)

    return DescribedValidator(check, expects=f"{low:g} to {high:g} s")


def integer(low: int, high: int) -> DescribedValidator:
    """Return a validator for an integer from `low` to `high`, inclusive."""

    def check(value: object) -> int:
        number = _number(value)
        if number is None or not low <= number <= high or number != int(number):
            raise ValueError(f"an integer from {low} to {high}")
        return int(number)

    return DescribedValidator(check, expects=f"{low} to {high}")


def size(low: int) -> DescribedValidator:
    """Return a validator for at least `low` bytes, optionally with one of PostgreSQL's units."""

    def check(value: object) -> int:
        found = _SIZE.fullmatch(str(value)) if isinstance(value, str | int) else None
        number = int(found[1]) * _UNITS[found[2]] if found else -1
        if number < low:
            raise ValueError(
                f"at least {low} bytes, as a number or with a unit as in {low >> 10}kB"
            )
        return number

    return DescribedValidator(check, expects=f"from {low >> 10}kB")


def choice(*allowed: str, **aliases: str) -> DescribedValidator:
    """Return a validator for one of `allowed` or of `aliases`. Booleans mean "on" and "off"."""

    def check(value: object) -> str:
        if isinstance(value, bool):
            value = "on" if value else "off"
        word = value.lower() if isinstance(value, str) else ""
        word = aliases.get(word, word)
        if word not in allowed:
            raise ValueError(f"one of {', '.join(allowed)}")
        return word

    return DescribedValidator(check, expects=", ".join(allowed))


def matching(pattern: str, expected: str) -> BeforeValidator:
    """Return a validator for a text, or a number as text, that matches a regular expression."""

    def check(value: object) -> str:
        if type(value) not in (str, int) or not re.fullmatch(pattern, str(value)):
            raise ValueError(expected)
        return str(value)

    return BeforeValidator(check)


def _flag(value: object) -> bool:
    known = _BOOLEANS.get(value.lower()) if isinstance(value, str) else value
    if not isinstance(known, bool):
        raise ValueError("true or false")
    return known


def duration(value: object) -> float:
    """Parse a number of seconds, or a text with a unit, as in 30min. Raises ValueError."""
    found = _DURATION.fullmatch(str(value)) if type(value) in (str, int) else None
    if found is None:
        raise ValueError("a number of seconds, or with a unit as in 30min")
    return parse_duration(found[0])


def version_number(value: object) -> int:
    """Convert a version to server_version_num: "15.4" is 150004. Raises ValueError."""
    found = _VERSION.fullmatch(str(value))
    if found is None:
        raise ValueError("a version as in 15.4")
    return int(found[1]) * 10000 + int(found[2])


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise ValueError("a string (put it in quotes)")
    if not value.strip() or "\0" in value or "\n" in value:
        raise ValueError("a non-empty string of one line")
    return value


def _secret(value: object) -> str:
    """Accept a password of digits, which YAML reads as a number, as Patroni does."""
    return _text(str(value) if type(value) in (int, float) else value)


def _name(value: object) -> str:
    if not isinstance(value, str):
        raise ValueError("a name (put it in quotes)")
    if not _NAME.fullmatch(value):
        raise ValueError("a name of at most 63 letters, digits, '_', '-' and '.'")
    return value


def _site(value: object) -> str:
    text = str(value).strip() if type(value) in (str, int, float) else "?"
    if (text and not site_key(text)) or not text.isprintable() or len(text) > _SITE_MAX:
        raise ValueError(f'a name of at most {_SITE_MAX} characters, in quotes as in "dc1"')
    return text


def _sites(value: object) -> tuple[str, ...]:
    items = value.split(",") if isinstance(value, str) else _items(value, "a list, as in [a, b]")
    return tuple(filter(None, map(_site, items)))


def _namespace(value: object) -> str:
    path = _text(value).strip("/")
    if not path:
        return ""  # The cluster's keys are directly below the root.
    parts = path.split("/")
    if not all(_NAME.fullmatch(part) for part in parts):
        raise ValueError('a path of names, as in "/service"')
    return "/" + "/".join(parts)


def _absolute(value: object) -> str:
    if not isinstance(value, str) or "\n" in value or not PurePosixPath(value).is_absolute():
        raise ValueError("an absolute path")
    return str(PurePosixPath(value))


def parameter_text(value: object) -> str:
    """Return the value as text for postgresql.conf, without quotes. Raises ValueError."""
    match value:
        case bool():
            return "on" if value else "off"
        case int() | float():
            return str(value)
        case str() if "\0" not in value and "\n" not in value:
            return value
        case _:
            raise ValueError("a string of one line, a number or a boolean")


def _scalar(value: object) -> Scalar:
    if not isinstance(value, Scalar) or "\n" in str(value):
        raise ValueError("a string of one line, a number or a boolean")
    return value


def _hosts(name: str, port: int) -> PlainValidator:
    """Return a validator for a list of hosts, or Patroni's `a:2181,b:2181` (quoted or not)."""
    expected = f"a list of hosts, as in `[{name}1:{port}, {name}2:{port}]`"

    def check(value: object) -> tuple[HostPort, ...]:
        items = cast(list[object], value.split(",") if isinstance(value, str) else value)
        hosts = [_host(item, port, expected) for item in _items(items, expected)]
        if not hosts:
            raise ValueError(expected)
        return tuple(hosts)

    return PlainValidator(check)


def _host(item: object, port: int, expected: str) -> HostPort:
    if not isinstance(item, str):
        raise ValueError(expected)
    text = item.strip().strip("'\"").strip()
    host = parse_host_port(text if re.search(r":\d+$", text) else f"{text}:{port}")
    if split_url(f"//{host}") is None or re.search("[@?#]", host.host):
        raise ValueError(expected)
    if host.is_wildcard:
        raise ValueError(f"{expected}, not a wildcard address")
    return host


def _permissions(value: object) -> tuple[str, ...]:
    expected = f"a list of {', '.join(_PERMISSIONS)}"
    items = _items([value] if isinstance(value, str) else value, expected)
    words = tuple(str(item).upper() for item in items)
    if not words or not all(word in _PERMISSIONS for word in words):
        raise ValueError(expected)
    return words


def _items(value: object, expected: str, most: int = _ITEMS_MAX) -> list[Any]:
    if not isinstance(value, list | tuple):
        raise ValueError(expected)
    items = list(cast(list[Any], value))
    if len(items) > most:
        raise ValueError(f"at most {most} entries")
    return items


def _lines(value: object, *, most: int = _ITEMS_MAX) -> tuple[str, ...]:
    expected = "a list of strings, each of one line"
    items = _items(value, expected, most)
    if not all(isinstance(item, str) and "\n" not in item and "\0" not in item for item in items):
        raise ValueError(expected)
    return tuple(items)


def _initdb(value: object) -> tuple[str, ...]:
    """Turn Patroni's list (`- encoding: UTF8`, `- data-checksums`) into initdb's arguments."""
    expected = "a list of initdb's options, as in `- encoding: UTF8` or `- data-checksums`"
    if isinstance(value, dict):
        value = [{name: text} for name, text in cast(dict[Any, Any], value).items()]
    options: list[str] = []
    for item in _items(value, expected):
        if not isinstance(item, str | dict):
            raise ValueError(expected)
        entries = cast(dict[Any, Any], {item: ""} if isinstance(item, str) else item)
        if len(entries) != 1:
            raise ValueError(expected)
        options.append(_initdb_option(*next(iter(entries.items())), expected))
    return tuple(options)


def _initdb_option(name: object, text: object, expected: str) -> str:
    if not isinstance(name, str) or not re.fullmatch(r"[a-z][a-z-]*", name):
        raise ValueError(expected)
    # initdb accepts any prefix of an option's name.
    own = name not in _INITDB_AUTH and any(full.startswith(name) for full in _INITDB_RESERVED)
    if own:
        raise ValueError(f"initdb's options without {name!r}, which pgregent sets itself")
    if _SEGMENT_SIZE.startswith(name) and str(text) not in _SEGMENT_MEGABYTES:
        raise ValueError(
            f"{name!r} in megabytes, a power of two from 1 to 1024, as in `{name}: 64`"
        )
    if text is False:
        raise ValueError(f"initdb's options without `{name}: false`: leave it out")
    return f"--{name}" if text == "" or text is True else f"--{name}={parameter_text(text)}"


HOST_PORT = PlainValidator(parse_host_port)
HOSTS = _hosts("zoo", _ZOOKEEPER_PORT)
ETCD_HOSTS = _hosts("etcd", ETCD_PORT)
ETCD_HOST = PlainValidator(lambda value: _host(value, ETCD_PORT, "a host, as in `etcd1:2379`"))
CONSUL_HOST = PlainValidator(lambda value: _host(value, CONSUL_PORT, "a host, as in `db1:8500`"))
FLAG = DescribedValidator(_flag, expects="true, false")
DURATION = DescribedValidator(duration, expects="seconds, or with ms, s, min, h, d")
TEXT = BeforeValidator(_text)
SECRET = BeforeValidator(_secret)
NAME = BeforeValidator(_name)
SITE = BeforeValidator(_site)
SITES = BeforeValidator(_sites)
NAMESPACE = BeforeValidator(_namespace)
ABSOLUTE = BeforeValidator(_absolute)
PARAMETER = BeforeValidator(parameter_text)
SCALAR = BeforeValidator(_scalar)
PERMISSIONS = BeforeValidator(_permissions)
LINES = BeforeValidator(_lines)
ACCESS_LINES = BeforeValidator(lambda value: _lines(value, most=_ACCESS_LINES_MAX))
INITDB = BeforeValidator(_initdb)
