"""Reads JSON that others sent or stored, within limits that bound all later work on it."""

import json
import re
from typing import Any, cast

BYTES_MAX = 1 << 20
DEPTH_MAX = 30
VALUES_MAX = 20_000
TEXT_CHARS_MAX = 8192
DIGITS_MAX = 100

_TOO_DEEP = f"it is nested more than {DEPTH_MAX} levels deep"
_TOO_MANY = f"it has more than {VALUES_MAX} values"
_LONG_NUMBER = re.compile(rf"(?<![0-9])[0-9]{{{DIGITS_MAX + 1}}}")
_TEXT = re.compile(r'"(?:[^"\\]++|\\.)*+"?', re.DOTALL)


class TooLarge(ValueError):
    """The JSON exceeds a limit, which the message names."""


def parse_json(text: str | bytes) -> Any:
    """The value that `text` stands for. Raises TooLarge, and ValueError for what is no JSON."""
    if len(text) > BYTES_MAX:
        raise TooLarge(f"it is longer than {BYTES_MAX >> 20} MB")
    if isinstance(text, bytes):
        text = text.decode(json.detect_encoding(text), "surrogatepass")
    # No other thread runs while json.loads does, and it is slow for very many values. So they are
    # estimated first, from below. Each has at most two texts, its key included.
    bare, texts = _TEXT.subn("", text, count=2 * VALUES_MAX + 1)
    if max(texts / 2, bare.count(","), bare.count("[") + bare.count("{")) > VALUES_MAX:
        raise TooLarge(_TOO_MANY)
    if _LONG_NUMBER.search(bare):
        raise TooLarge(f"it has a number of more than {DIGITS_MAX} digits")
    try:
        value: Any = json.loads(text)
    except RecursionError:
        # Where that happens depends on Python's version.
        raise TooLarge(_TOO_DEEP) from None
    level: list[object] = [value]
    values = 0
    for _ in range(DEPTH_MAX + 1):
        values += len(level)
        if values > VALUES_MAX:
            raise TooLarge(_TOO_MANY)
        level = [inner for one in level for inner in _inside(one)]
    if level:
        raise TooLarge(_TOO_DEEP)
    return value


def _inside(value: object) -> list[object]:
    """The values in a list or an object. Raises TooLarge for a long text or key."""
    mapping = cast(dict[str, object], value) if isinstance(value, dict) else {}
    texts = [value] if isinstance(value, str) else mapping
    if any(len(text) > TEXT_CHARS_MAX for text in texts):
        raise TooLarge(f"it has a text of more than {TEXT_CHARS_MAX} characters")
    return cast(list[object], value) if isinstance(value, list) else list(mapping.values())
