"""Masks possible passwords in configuration values, so that the values can be displayed."""

import re
from collections.abc import Iterable

HIDDEN = "(hidden)"
"""Contains no space, so that masking a text twice changes nothing."""
_NAME = r"[\w.-]*(?:pass|pwd|secret|token|credential|api[_-]?key)[\w.-]*"
_VALUE = r"""(?:"[^"]*"|'[^']*'|[^\s,;'"]+)"""
_SECRET_NAME = re.compile(f"{_NAME}|authorization", re.IGNORECASE)
_SECRETS = (
    re.compile(rf"({_NAME}[\"']?\s*[=:]\s*){_VALUE}", re.IGNORECASE),
    re.compile(rf"(--{_NAME}\s+){_VALUE}", re.IGNORECASE),
    re.compile(r"(\b(?:bearer|basic)\s+)\S+", re.IGNORECASE),
    re.compile(r"(://[^/\s:@]*:)[^/\s@]+(?=@)"),
    re.compile(r"((?:^|\s)(?:-u|--user|--proxy-user)[\s=]*[^\s:]+:)\S+"),
)
"""Each matches a prefix, then a secret: `password=…`, `--token …`, `https://user:…@host`."""


def is_secret_name(name: str) -> bool:
    """True if a setting of this name probably holds a secret."""
    return name != "password_encryption" and _SECRET_NAME.search(name) is not None


def mask_secrets(text: str, known: Iterable[str]) -> str:
    """Return the text with the `known` secrets, and anything that looks like one, masked."""
    for secret in sorted(filter(None, known), key=len, reverse=True):
        text = text.replace(secret, HIDDEN)
    for pattern in _SECRETS:
        text = pattern.sub(lambda found: found[1] + HIDDEN, text)
    return text
