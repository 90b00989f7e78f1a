"""Parses the sizes that an operator types, and formats sizes for messages."""

import math
import re
from fractions import Fraction

QUANTITY = re.compile(r"(\d+(?:\.\d+)?)(m|[kKMGTPE]i?|)")
"""A size as Kubernetes writes it."""
_SIZE = re.compile(r"(\d+(?:\.\d+)?) *([A-Za-z]*)")
_POWERS = {prefix: power for power, prefix in enumerate("KMGTPE", start=1)}
_BINARY_UNITS = {"B": 1} | {
    prefix + suffix: 1024**power for prefix, power in _POWERS.items() for suffix in ("B", "I", "IB")
}
"""In upper case: PostgreSQL's units such as GB, Kubernetes' such as Gi, and GiB."""
_DECIMAL_UNITS = {"m": Fraction(1, 1000), "k": 1000} | {p: 1000**n for p, n in _POWERS.items()}
"""Kubernetes' other units, in which the case matters."""


def parse_size(text: str, bare_unit: str = "B") -> Fraction:
    """Return the bytes of a size such as 16MB or 1.5Gi. Raises ValueError."""
    if found := _SIZE.fullmatch(text.strip()):
        unit = found[2] or bare_unit
        if factor := _DECIMAL_UNITS.get(unit) or _BINARY_UNITS.get(unit.upper()):
            return Fraction(found[1]) * factor
    raise ValueError(f"{text!r} is not a size")


def as_quantity(text: str) -> str:
    """Return a size as Kubernetes writes it: 20GB is 20Gi. Raises ValueError."""
    if QUANTITY.fullmatch(text):
        return text
    size = math.ceil(parse_size(text))
    units = ((f"{prefix}i", 1024**power) for prefix, power in reversed(_POWERS.items()))
    return next((f"{size // step}{unit}" for unit, step in units if size % step == 0), str(size))


def format_size(size: int) -> str:
    """Format a size in PostgreSQL's units, rounded as in `pgregent list` and on the web page."""
    return f"{size / (1 << 30):.1f} GB" if size >= 1 << 30 else f"{size / (1 << 20):.0f} MB"
