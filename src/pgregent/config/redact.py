"""Hides what could be a password in the texts of a configuration, so that they can be shown."""

import re
from collections.abc import Iterable

HIDDEN = "(hidden)"
"""Has no blank: what is hidden already stays as it is."""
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
"""What comes before a secret, then the secret: `password=…`, `--token …`, `https://user:…@host`."""


def is_secret_name(name: str) -> bool:
    """Whether what has this name is probably a secret."""
    return name != "password_encryption" and _SECRET_NAME.search(name) is not None


def masked(text: str, known: Iterable[str]) -> str:
    """The text without the `known` secrets, and without what looks like one."""
    for secret in sorted(filter(None, known), key=len, reverse=True):
        text = text.replace(secret, HIDDEN)
    for pattern in _SECRETS:
        text = pattern.sub(lambda found: found[1] + HIDDEN, text)
    return text
