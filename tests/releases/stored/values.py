"""Compares stored JSON with what a reader has made of it. Earlier releases import this too."""

import dataclasses
from collections.abc import Iterator, Mapping
from enum import Enum
from pathlib import Path
from typing import Any

from pydantic import BaseModel

NOT_KEPT = {
    "v": "the codec's version",
    "outage": "a field of the heartbeat that no decision reads",
    "accepts_relaxed": "about the pace of a running agent, whose successor states its own",
    "is_relaxed": "the same",
    "allows_rest": "the same",
}
"""The stored keys that today's readers drop."""
_ONLY_FOR_0_6 = "knows_leases"
"""They also drop this constant of the heartbeat, which a gate stores inside its file."""


def as_stored(value: Any) -> Any:
    """Return a reader's result as JSON under the stored keys, with the defaults. It lacks the
    unknown keys, which the codec would write back as if it had understood them."""
    if dataclasses.is_dataclass(value):
        fields = (field for field in dataclasses.fields(value) if field.name != "others")
        return {f.metadata.get("key", f.name): as_stored(getattr(value, f.name)) for f in fields}
    if isinstance(value, BaseModel):
        return value.model_dump(mode="json")
    if isinstance(value, Mapping):
        return {key: as_stored(item) for key, item in value.items()}
    if isinstance(value, list | tuple | frozenset):
        return list(map(as_stored, sorted(value) if isinstance(value, frozenset) else value))
    if isinstance(value, Enum):
        return value.value
    return str(value) if isinstance(value, Path) else value


def differences(stored: Any, read: Any, at: str = "") -> Iterator[str]:
    """Yield a text for each stored value that `read` lacks."""
    if isinstance(stored, dict) and isinstance(read, dict):
        for key, value in stored.items():
            if key != _ONLY_FOR_0_6:
                yield from differences(value, read.get(key, "missing"), f"{at}.{key}")
    elif isinstance(stored, list) and isinstance(read, list) and len(stored) == len(read):
        for number, pair in enumerate(zip(stored, read, strict=True)):
            yield from differences(*pair, f"{at}[{number}]")
    elif stored != read:
        yield f"{at}: stored {stored!r}, read {read!r}"


def assert_whole(stored: Any, read: Any) -> None:
    """Assert that a reader's result has every stored value, except those of `NOT_KEPT`."""
    if isinstance(stored, dict):
        stored = {key: value for key, value in stored.items() if key not in NOT_KEPT}
    found = list(differences(stored, as_stored(read)))
    assert not found, found
