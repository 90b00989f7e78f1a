"""Suggests the intended key for one that is misspelt or in the wrong section."""

from functools import cache

from pgregent.member.config.closest_name import nearest
from pgregent.member.config.patroni_keys import UNSUPPORTED_KEYS
from pgregent.member.config.schema import ANY_OTHER, AgentConfig
from pgregent.member.config.sections.base import all_keys
from pgregent.member.config.yaml_document import Keys

_SIMILARITY = 0.7


def suggest_key(keys: Keys, *, guess: bool = False) -> Keys | None:
    """Return a known key of the same section that resembles the unknown key `keys`, or else a key
    of the same name in the nearest other section, or None. With `guess`, a weaker resemblance is
    accepted as a last resort."""
    around = keys[:-1]
    name = str(keys[-1])
    siblings = {known[-1]: known for known in _known() if known[:-1] == around}
    if match := nearest(name, map(str, siblings), _SIMILARITY):
        return siblings[match]
    if same_name := [known for known in _known() if known[-1] == name]:
        return max(same_name, key=lambda known: (_common_depth(known, keys), -len(known)))
    weak_match = nearest(name, map(str, siblings)) if guess else None
    return siblings[weak_match] if weak_match is not None else None


def _common_depth(one: Keys, other: Keys) -> int:
    """Return how many leading sections two key paths have in common."""
    pairs = list(zip(one, other, strict=False))
    return next((n for n, (a, b) in enumerate(pairs) if a != b), len(pairs))


@cache
def _known() -> tuple[Keys, ...]:
    return (*(keys for keys in all_keys(AgentConfig) if keys[-1] != ANY_OTHER), *UNSUPPORTED_KEYS)
