"""What a conversion changes, and which changes stop it."""

import shlex
from collections.abc import Collection, Iterable
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerChange:
    """`text` contains no secret. A change that clients could notice has the name under which the
    operator must accept it."""

    text: str
    name: str = ""


def unaccepted(changes: Iterable[ServerChange], accepted: Collection[str]) -> list[str]:
    """Return a line for each change that stops the conversion, with the option that accepts it."""
    names = {name.lower() for name in accepted}
    return [
        f"{change.text}; to accept that, add --accept-change {shlex.quote(change.name)}"
        for change in changes
        if change.name and change.name not in names
    ]
