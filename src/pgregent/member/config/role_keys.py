"""The keys with which Patroni, after release 4.1.6, gives each role its own settings.

pgregent does not apply them. Earlier releases ran with such keys, so they cannot be errors. Instead
a configuration remembers which of them it was given: `adopt` refuses it, and an agent reports them.
"""

from typing import Self

from pydantic import PrivateAttr

from pgregent.core.errors import Refused
from pgregent.member.config.sections.base import Section
from pgregent.member.config.yaml_document import Document, Keys, dotted

_SECTIONS: tuple[Keys, ...] = (("postgresql",), ("bootstrap", "dcs", "postgresql"))
_CONSEQUENCES = {
    "pg_hba": "clients that these lines reject may be able to log in, and others may not",
    "pg_ident": "these lines do not decide as which database user a client may log in",
    "parameters": "PostgreSQL does not get these values",
}
ROLE_KEYS = {
    f"{common}_{role}": common
    for common in _CONSEQUENCES
    for role in ("primary", "replica", "standby_leader")
}
"""Maps each such key of `postgresql` to the key that applies in every role."""


class WithRoleKeys(Section):
    """A whole configuration, which remembers the keys for one role that were removed from it."""

    _role_keys: tuple[Keys, ...] = PrivateAttr(default=())

    @property
    def role_keys(self) -> tuple[Keys, ...]:
        return self._role_keys

    def with_role_keys(self, keys: tuple[Keys, ...]) -> Self:
        copy = self.model_copy()
        copy._role_keys = keys
        return copy


def find_role_keys(document: Document) -> tuple[Keys, ...]:
    """Return those that are not empty, of a member's file or a dynamic configuration."""
    paths = ((*section, name) for section in _SECTIONS for name in ROLE_KEYS)
    return tuple(keys for keys in paths if document.at(keys))


def is_role_key(keys: Keys) -> bool:
    return keys[:-1] in _SECTIONS and keys[-1] in ROLE_KEYS


def consequence(keys: Keys) -> str:
    what = _CONSEQUENCES[ROLE_KEYS[str(keys[-1])]]
    return f"pgregent does not support Patroni's settings for one role, so {what}"


def remedy(keys: Keys) -> str:
    return f"make `{ROLE_KEYS[str(keys[-1])]}` suit the primary and the standbys alike"


def explain(keys: Keys) -> str:
    return f"{consequence(keys)}; {remedy(keys)}, and remove this key"


def locate(file: WithRoleKeys, dynamic: WithRoleKeys) -> list[tuple[Keys, str]]:
    """Return each key of a member's two configurations, and a phrase that says where it is."""
    places = ((file, "the member's configuration"), (dynamic, "the dynamic configuration"))
    return [
        (keys, f"{dotted(keys)} in {place}")
        for config, place in places
        for keys in config.role_keys
    ]


def refuse_role_keys(file: WithRoleKeys, dynamic: WithRoleKeys) -> None:
    """Raise Refused, with a line for each key, if one of the configurations has any."""
    if lines := [f"{where}: {explain(keys)}" for keys, where in locate(file, dynamic)]:
        first = "some settings would be lost, so nothing was changed"
        raise Refused("\n".join((first, *lines)), "unsupported_key")
