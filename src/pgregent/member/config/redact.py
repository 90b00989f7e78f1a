"""Masks possible passwords in configuration values and logs, so that these can be displayed."""

import re
from collections.abc import Iterable, Iterator

HIDDEN = "(hidden)"
"""Contains no space, so that masking a text twice changes nothing."""
_WORD = r"(?:pass|pwd|secret|token|credential|(?:api|access|account|private)[_-]?key)"
# The repetitions are bounded, so that the time for a long text is proportional to its length.
_NAME_END = rf"{_WORD}[\w.-]{{0,64}}"
_VALUE = r"""("(?:[^"\\]|\\.){0,999}"|'(?:[^'\\]|\\.|''){0,999}'|['"]?[^\s,;'"]+)"""
_SECRET_NAME = re.compile(f"{_WORD}|authorization", re.IGNORECASE)
_SECRETS = (
    re.compile(rf"({_NAME_END}(?<! passwords)[\"']?\s*[=:]\s*){_VALUE}", re.IGNORECASE),
    re.compile(rf"(--[\w.-]{{0,64}}{_NAME_END}\s+){_VALUE}", re.IGNORECASE),
    re.compile(r"(\b(?:bearer|basic)\s+)(\S+)", re.IGNORECASE),
    re.compile(r"(://[^/\s:@]*:)([^/\s]+)(?=@)"),
    re.compile(r"((?:^|\s)(?:-u|--user|--proxy-user)[\s=]*[^\s:]+:)(\S+)"),
)
"""Each matches a prefix, then a secret: `password=…`, `--token …`, `https://user:…@host`."""


def is_secret_name(name: str) -> bool:
    """True if a setting of this name probably holds a secret."""
    return name != "password_encryption" and _SECRET_NAME.search(name) is not None


def apparent_secrets(text: str) -> Iterator[str]:
    """Yield the parts of the text that look like secrets, without their quotes."""
    for pattern in _SECRETS:
        yield from (found[2].strip("'\"") for found in pattern.finditer(text))


def mask_secrets(text: str, known: Iterable[str]) -> str:
    """Return the text with the `known` secrets, and anything that looks like one, masked."""
    for secret in sorted(filter(None, known), key=len, reverse=True):
        text = text.replace(secret, HIDDEN)
    for pattern in _SECRETS:
        text = pattern.sub(lambda found: found[1] + HIDDEN, text)
    return text
