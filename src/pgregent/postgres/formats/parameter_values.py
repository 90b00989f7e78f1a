"""Gives each value of a PostgreSQL parameter one spelling, which postgresql.conf accepts."""

import re

from pgregent.common.utilities.booleans import as_shown

_SIZES = {"TB": 1 << 40, "GB": 1 << 30, "MB": 1 << 20, "kB": 1 << 10, "B": 1}
_TIMES = {"d": 86400 * 10**6, "h": 3600 * 10**6, "min": 60 * 10**6, "s": 10**6, "ms": 1000, "us": 1}
_QUANTITY = re.compile(r"\s*([-+]?[0-9]*\.?[0-9]+(?:e[-+]?[0-9]{1,2})?)\s*([A-Za-z]*)\s*")
_DATE_STYLES = {"iso": "ISO", "sql": "SQL", "postgres": "Postgres", "german": "German"}
_DATE_ORDERS = {"ymd": "YMD", "dmy": "DMY", "euro": "DMY", "mdy": "MDY", "us": "MDY", "non": "MDY"}
_ZONES = ("timezone", "log_timezone")
_LISTS = ("_libraries", "search_path", "temp_tablespaces", "log_destination")
_COMMA = re.compile(r'("[^"]*")|\s*,\s*')


def canonical(name: str, text: str, *, kind: str = "string", unit: str = "") -> str:
    """Return the spelling of a value. `name` is in lower case, and `kind` and `unit` are the
    columns vartype and unit of pg_settings."""
    if kind in ("bool", "enum"):
        return as_shown(text.lower())
    if kind in ("integer", "real"):
        return _number(text, unit, is_integer=kind == "integer")
    if name == "datestyle":
        return _date_style(text)
    if name in _ZONES:
        return "UTC" if text.lower() in ("utc", "etc/utc") else text
    if name.endswith(_LISTS) and "." not in name:
        return _COMMA.sub(lambda found: found[1] or ", ", text.strip())
    return text


def split_list(value: str) -> list[str]:
    """Return the names in a parameter that lists libraries or directories."""
    return [name for part in value.split(",") if (name := part.strip().strip('"'))]


def _number(text: str, unit: str, *, is_integer: bool) -> str:
    """Return a number in the largest unit that it is a multiple of."""
    found = _QUANTITY.fullmatch(text)
    base_name = unit.lstrip("0123456789")
    units = _SIZES if base_name in _SIZES else _TIMES
    if found is None or (found[2] and not (unit and found[2] in units)):
        return text
    base = int(unit.removesuffix(base_name) or 1) * units.get(base_name, 1)
    number = float(found[1]) * units.get(found[2], base) / base
    if is_integer:
        number = round(number)
    if not unit or number <= 0:
        return f"{number:.15g}"
    total = round(number * base)
    return next(f"{total // size}{name}" for name, size in units.items() if total % size == 0)


def _date_style(text: str) -> str:
    words = re.findall(r"[a-z]+", text.lower())
    styles = [_DATE_STYLES[word] for word in words if word in _DATE_STYLES]
    orders = [
        order for word in words for key, order in _DATE_ORDERS.items() if word.startswith(key)
    ]
    usual_order = "DMY" if "German" in styles else "MDY"
    return f"{next(iter(styles), 'ISO')}, {next(iter(orders), usual_order)}"
