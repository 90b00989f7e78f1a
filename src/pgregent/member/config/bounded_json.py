"""Parses untrusted JSON within size limits, which bound the cost of all later processing."""

import json
import re
from typing import Any, cast

BYTES_MAX = 1 << 20
DEPTH_MAX = 30
VALUES_MAX = 25_000
TEXT_CHARS_MAX = 8192
DIGITS_MAX = 100

_TOO_DEEP = f"the JSON is nested more than {DEPTH_MAX} levels deep"
_TOO_MANY = f"the JSON has more than {VALUES_MAX} values"
_LONG_NUMBER = re.compile(rf"(?<![0-9])[0-9]{{{DIGITS_MAX + 1}}}")
_TEXT = re.compile(r'"(?:[^"\\]++|\\.)*+"?', re.DOTALL)


class TooLarge(ValueError):
    """The JSON exceeds a limit, which the message names."""


def parse_json(text: str | bytes) -> Any:
    """Parse `text`. Raises TooLarge, or ValueError if it is not valid JSON."""
    if len(text) > BYTES_MAX:
        raise TooLarge(f"the JSON is longer than {BYTES_MAX >> 20} MB")
    if isinstance(text, bytes):
        text = text.decode(json.detect_encoding(text), "surrogatepass")
    # json.loads blocks all other threads and is slow for very many values, so compute a lower bound
    # of their number first. Each value has at most two strings, including its key.
    bare, texts = _TEXT.subn("", text, count=2 * VALUES_MAX + 1)
    if max(texts / 2, bare.count(","), bare.count("[") + bare.count("{")) > VALUES_MAX:
        raise TooLarge(_TOO_MANY)
    if _LONG_NUMBER.search(bare):
        raise TooLarge(f"the JSON has a number of more than {DIGITS_MAX} digits")
    try:
        value: Any = json.loads(text)
    except RecursionError:
        # The depth at which this happens depends on the Python version.
        raise TooLarge(_TOO_DEEP) from None
    level: list[object] = [value]
    values = 0
    for _ in range(DEPTH_MAX + 1):
        values += len(level)
        if values > VALUES_MAX:
            raise TooLarge(_TOO_MANY)
        level = [inner for one in level for inner in _children(one)]
    if level:
        raise TooLarge(_TOO_DEEP)
    return value


def _children(value: object) -> list[object]:
    """Return the items of a list or an object. Raises TooLarge for a long string or key."""
    mapping = cast(dict[str, object], value) if isinstance(value, dict) else {}
    texts = [value] if isinstance(value, str) else mapping
    if any(len(text) > TEXT_CHARS_MAX for text in texts):
        raise TooLarge(f"the JSON has a string of more than {TEXT_CHARS_MAX} characters")
    return cast(list[object], value) if isinstance(value, list) else list(mapping.values())
