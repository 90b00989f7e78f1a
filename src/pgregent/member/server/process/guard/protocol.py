"""The guard's protocol, which agents and guards of different releases have in common.

It consists of JSON lines on the Unix socket guard.sock in the state directory. The first line of
either side is {"version", "min_version"}. A request {"id", "command", …} gets {"id", "ok": true, …}
or {"id", "error"}. Events have "event", and go to every connection. A new connection gets the event
"suspended" too, if the server is suspended. Unknown fields and events are ignored.
"""

import json
lazy from typing import Any

VERSION = 1
"""The newest version of the protocol that this guard speaks."""
MIN_VERSION = 1
"""The oldest version of the protocol that this guard speaks."""
ABILITIES = {"reports_suspension": True, "adapts_watchdog": True, "suspends_commits": True}
"""What the guard's first line says that it can do. Guards of earlier releases lack some of it."""
DURATION_MAX_S = 86400.0
"""The longest timeout or grace period in a request."""
_TIME_MAX_S = 1e12
"""The latest time in a request. It is finite, so that the guard can calculate with it."""


class RequestError(Exception):
    """A rejected request. The text is sent to the client."""


def parse(line: bytes) -> dict[str, Any]:
    """Return the message in a line. Raises RequestError."""
    try:
        message: Any = json.loads(line)
    except (ValueError, RecursionError) as error:
        raise RequestError(f"not a JSON line: {error}") from None
    kind: Any = message.__class__
    if kind is not dict:
        raise RequestError(f"the request must be a JSON object, not {kind.__name__}")
    return message


def field_text(message: dict[str, Any], name: str) -> str:
    """Return a field that is a text, and not empty. Raises RequestError."""
    value = message.get(name)
    if not isinstance(value, str) or not value or "\0" in value:
        raise RequestError(f"{name}: found {value!r}, expected a string")
    return value


def field_seconds(message: dict[str, Any], name: str, highest: float) -> float:
    """Return a field that is a number of seconds, up to `highest`. Raises RequestError."""
    value: Any = message.get(name)
    if type(value) not in (int, float) or not 0 <= value <= highest:  # NaN fails this too.
        raise RequestError(f"{name}: found {value!r}, expected seconds from 0 to {highest:g}")
    return float(value)


def field_time(message: dict[str, Any], name: str) -> float:
    """Return a field that is a time on the guard's clock. Raises RequestError."""
    return field_seconds(message, name, _TIME_MAX_S)


def field_optional_time(message: dict[str, Any], name: str) -> float | None:
    """Return a field that is a time; None if it is null or missing. Raises RequestError."""
    return None if message.get(name) is None else field_time(message, name)


def _is_text(value: Any) -> bool:
    return type(value) is str and "\0" not in value


def field_texts(message: dict[str, Any], name: str) -> list[str]:
    """Return a field that is a list of texts, and not empty. Raises RequestError."""
    values: Any = message.get(name)
    kind: Any = values.__class__
    if kind is not list or not values or not all(map(_is_text, values)):
        raise RequestError(f"{name}: found {kind.__name__}, expected a list of strings")
    return values


def field_environment(message: dict[str, Any]) -> dict[str, str]:
    """Return the field with the server's environment variables. Raises RequestError."""
    values: Any = message.get("env")
    kind: Any = values.__class__
    if kind is not dict or not all(map(_is_text, values.values())):
        raise RequestError("env: expected an object of strings")  # Its content may be secret.
    return values
