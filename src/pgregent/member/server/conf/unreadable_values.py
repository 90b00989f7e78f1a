"""Finds the values that Patroni drops, in the errors of PostgreSQL's configuration parser.

These are numbers, Booleans and enum values that cannot be read. A string, or a readable value that
the server rejects, such as `ssl = on` without SSL support, remains an error.
"""

import asyncio
import re
from pathlib import Path

from pgregent.common.utilities.capture import capture
from pgregent.core.errors import Refused, Unavailable

_TIMEOUT_S = 5.0
_BOOLEAN = re.compile('parameter "([^"]+)" requires a Boolean value')
_INVALID = re.compile('invalid value for parameter "([^"]+)": "')


async def unreadable_values(bin_dir: Path, errors: str) -> frozenset[str]:
    """Return the lower-case names of the parameters that have such a value."""
    invalid = {name.lower() for name in _INVALID.findall(errors)}
    if invalid:
        invalid &= await asyncio.to_thread(_numbers_and_enums, bin_dir)
    return frozenset(invalid | {name.lower() for name in _BOOLEAN.findall(errors)})


def _numbers_and_enums(bin_dir: Path) -> set[str]:
    try:
        described = capture(bin_dir / "postgres", "--describe-config", timeout=_TIMEOUT_S).stdout
    except Refused, Unavailable:
        return set()
    rows = (line.split("\t") for line in described.splitlines())
    return {row[0].lower() for row in rows if {"INTEGER", "REAL", "ENUM"} & {*row[3:4]}}
