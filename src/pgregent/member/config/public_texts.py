"""Keeps secrets out of the texts that an agent shows to readers without credentials.

An error may quote a command, a script's output or a connection string. Only the member itself knows
the secrets of its file. So it masks each such text before the core gets it, and the status, the
events, the heartbeats and the DCS then have none.

Rejected: masking whole answers on their way out. A password may equal a member's name or a role,
by which gates and other tools decide.
"""

import os
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import fields, is_dataclass, replace
from functools import cache, lru_cache
from typing import Any, cast

from pgregent.core.reasons import Reason
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.masking import KnownSecrets, map_texts
from pgregent.member.config.redact import HIDDEN, is_secret_name, mask_secrets
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.shown_values import (
    as_given,
    is_harmless_parameter,
    passwords_in,
    redact_dynamic,
    redact_member,
    secrets_in_variables,
)

Mask = Callable[[str], str]

_ORDINARY_WORD = re.compile(r"[a-z]{1,9}")
"""Such a word in a command or a variable is hardly a secret, and sentences need it."""
_GUESSED_PASSWORDS = frozenset(
    {"admin", "patroni", "pgregent", "postgres", "primary", "replica", "replicator", "standby"}
)
"""To mask one of these in every sentence would give it away."""
_SHORTEST_PASSWORD = 5
_SENTENCE_FIELD = re.compile(r"text|why|reason|obstacle|blocked|(\w+_)?(error|failure)")
_SKIPPED_FIELDS = frozenset({"effect", "record", "register", "members"})
"""The core compares these with its own copies, and their texts have been masked before."""
_REMEMBERED_TEXTS = 256


class PublicTexts:
    """Masks the secrets of each configuration that the agent has seen, and whatever looks like
    one."""

    def __init__(self) -> None:
        self._secrets = frozenset[str]()
        self._mask: Mask = KnownSecrets(()).remove_all

    def learn(self, secrets: Iterable[str]) -> None:
        self._secrets |= set(secrets)
        self._mask = lru_cache(_REMEMBERED_TEXTS)(KnownSecrets(self._secrets).remove_all)

    def mask(self, text: str) -> str:
        return self._mask(text)


def secrets_of(config: AgentConfig, dynamic: Dcs) -> frozenset[str]:
    """Return the secrets of these configurations and of this process's environment."""
    own = redact_member(as_given(config)).secrets
    possible = own | redact_dynamic(as_given(dynamic)).secrets | secrets_in_variables(os.environ)
    passwords = {one for one in passwords_in(config) if len(one) >= _SHORTEST_PASSWORD}
    distinct = {one for one in possible if not _ORDINARY_WORD.fullmatch(one)}
    return frozenset(distinct | passwords) - _GUESSED_PASSWORDS


def with_masked_sentences[T](value: T, mask: Mask) -> T:
    """Return a dataclass, or a tuple of them, with the sentences in it masked. A field has a
    sentence if it is named like `text`, `why` or `error`. An unchanged value is not copied."""
    if isinstance(value, tuple):
        items = cast(tuple[object, ...], value)
        masked = tuple(with_masked_sentences(one, mask) for one in items)
        return cast(T, items if masked == items else masked)
    changes: dict[str, object] = {}
    for name, is_sentence in _fields_of(type(value)):
        old = getattr(value, name)
        if not old or isinstance(old, int | float):
            continue
        if is_sentence and isinstance(old, str):
            if (text := mask(old)) != old:
                changes[name] = Reason(old.code, text) if isinstance(old, Reason) else text
        elif (new := with_masked_sentences(old, mask)) is not old:
            changes[name] = new
    return cast(T, replace(cast(Any, value), **changes)) if changes else value


@cache
def _fields_of(kind: type) -> tuple[tuple[str, bool], ...]:
    """Return the name of each field to look at, and whether it has a sentence."""
    names = [one.name for one in fields(kind)] if is_dataclass(kind) else []
    kept = (name for name in names if name not in _SKIPPED_FIELDS)
    return tuple((name, bool(_SENTENCE_FIELD.fullmatch(name))) for name in kept)


def public_changes(changes: Mapping[str, tuple[str, str]]) -> dict[str, tuple[str, str]]:
    """Mask the old and new values of PostgreSQL's parameters, unless they are harmless."""

    def shown(name: str, value: str) -> str:
        return value if not value or is_harmless_parameter(name, value) else HIDDEN

    return {name: (shown(name, old), shown(name, new)) for name, (old, new) in changes.items()}


def public_tags(tags: Mapping[str, object]) -> dict[str, object]:
    """Mask what looks like a secret. Tags are there to be published, so all other texts stay."""

    def shown(name: str, value: object) -> object:
        if isinstance(value, Mapping):
            return public_tags(cast(Mapping[str, object], value))
        is_secret = is_secret_name(str(name))
        return map_texts(lambda text: HIDDEN if is_secret else mask_secrets(text, ()), value)

    return {name: shown(name, value) for name, value in tags.items()}
