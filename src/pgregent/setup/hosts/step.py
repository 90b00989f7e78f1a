"""One change that `install` makes."""

from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Step:
    """`text` is "" for one that the operator need not know of."""

    text: str
    run: Callable[[], object]
