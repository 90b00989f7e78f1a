"""Removes secrets from free text: logs, errors and the agents' explanations."""

import json
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, cast
from urllib.parse import quote, unquote

from pgregent.member.config.redact import HIDDEN, mask_secrets
from pgregent.member.config.shown_values import is_harmless_parameter

_DISTINCT_LENGTH = 10
"""A shorter secret, such as `postgres`, is not looked for within longer words."""
_MARKERS = frozenset({"pass", "passwd", "password", "secret", "token"})
"""These words show where other secrets are, so they stay even if one of them is a password."""
_QUOTATIONS = (
    # pgregent quotes an invalid configuration.
    re.compile(r"(not valid YAML: ).*"),
    re.compile(r'(: found )"(?:[^"\\]|\\.){0,400}"'),
    # PostgreSQL quotes commands, connection strings and statements.
    re.compile(r'(command was: |_command "|\bcommand "|connection string syntax: ).*'),
    re.compile(r"""(\bpassword\s+)(?:[EU]&?)?['$].*""", re.IGNORECASE),
    re.compile(r"(Connection matched .{0,300}?line \d+: ).*"),
    # It also quotes the parts of an invalid line of pg_hba.conf.
    re.compile(r"(name=value format: |option name: |parse (?:LDAP URL|RADIUS secret list) ).*"),
    re.compile(r"()(?:SCRAM-SHA-256\$\d+:\S+|\bmd5[0-9a-f]{32}\b)"),
)
"""Each matches a prefix, and then a text that may have a secret that the configuration no longer
has, or never had."""
_PARAMETER = re.compile(r'(parameter "([\w.]+)"(?: changed to|:) ")(.*)')


class KnownSecrets:
    """Finds these secrets in a text, also where they are escaped."""

    def __init__(self, secrets: Iterable[str]) -> None:
        forms = {form for secret in secrets for form in _spellings(secret) if form.strip()}
        self._forms = sorted(forms - _MARKERS, key=len, reverse=True)

    def remove(self, text: str) -> str:
        """Return the text without these secrets. This is fast enough for an agent."""
        for form in self._forms:
            if form in text:
                text = re.sub(_pattern(form), HIDDEN, text)
        return text

    def locate(self, text: str) -> list[tuple[int, int]]:
        """Return the start and the end of the first occurrence of each secret in the text."""
        matches = (re.search(_pattern(form), text) for form in self._forms if form in text)
        return [found.span() for found in matches if found]

    def remove_all(self, text: str) -> str:
        """Return the text without these secrets, and without anything that may be another one."""
        text = _PARAMETER.sub(_without_value, self.remove(text))
        for pattern in _QUOTATIONS:
            text = pattern.sub(lambda found: found[1] + HIDDEN, text)
        return mask_secrets(text, ())


def map_texts(change: Callable[[str], str], value: object) -> Any:
    """Return a JSON value with each of its strings changed. The keys stay."""
    match value:
        case str():
            return change(value)
        case Mapping():
            items = cast(Mapping[str, object], value).items()
            return {key: map_texts(change, one) for key, one in items}
        case list() | tuple():
            return [map_texts(change, one) for one in cast(Iterable[object], value)]
        case _:
            return value


def _pattern(form: str) -> str:
    if len(form) >= _DISTINCT_LENGTH:
        return re.escape(form)
    return f"(?<![A-Za-z0-9]){re.escape(form)}(?![A-Za-z0-9])"


def _spellings(secret: str) -> set[str]:
    """Return the secret as URLs, JSON, Python, SQL and libpq write it."""
    return {
        secret,
        quote(secret, safe="", errors="replace"),
        unquote(secret),
        json.dumps(secret)[1:-1],
        repr(secret)[1:-1],
        secret.replace("'", "''"),
        secret.replace("\\", "\\\\").replace("'", "\\'"),
    }


def _without_value(found: re.Match[str]) -> str:
    is_harmless = is_harmless_parameter(found[2], found[3].partition('"')[0])
    return found[0] if is_harmless else f'{found[1]}{HIDDEN}"'
