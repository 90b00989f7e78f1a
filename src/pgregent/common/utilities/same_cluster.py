"""The address `samecluster` in pg_hba, which stands for the addresses of a cluster's members.

PostgreSQL does not know this word, so the agent writes a record for each member. A comment marks
these records, and whoever compares or copies the file gets the configured line back.
"""

import ipaddress
import re
from collections.abc import Collection, Iterable, Iterator

KEYWORD = "samecluster"
_FIRST = f" # {KEYWORD}"
_FURTHER = f" # {KEYWORD}, continued"
_NAMES = r'((?:"[^"]*"|,\s*|[^\s",#])++)'
_RECORD = re.compile(rf"\s*host\w*\s+{_NAMES}\s+{_NAMES}\s+(?P<address>[^\s#]+)\s")
_GUARD = re.compile(rf"host all,replication \S+ {KEYWORD} reject")


def guard(roles: Iterable[str]) -> str:
    """Return the line that keeps later ones from admitting these roles through a member's proxy."""
    return f"host all,replication {','.join(roles)} {KEYWORD} reject"


def is_guard(line: str) -> bool:
    return _GUARD.fullmatch(line) is not None


def split(line: str) -> tuple[str, str, str] | None:
    """Return the databases, the roles and the address of a record for TCP/IP."""
    found = _RECORD.match(line)
    return (found[1], found[2], found["address"]) if found else None


def with_address(line: str, address: str = KEYWORD) -> str:
    found = _RECORD.match(line)
    if found is None:
        return line
    return line[: found.start("address")] + address + line[found.end("address") :]


def expand(lines: Iterable[str], hosts: Collection[str]) -> Iterator[str]:
    """Yield the lines for PostgreSQL."""
    for line in lines:
        fields = split(line)
        if fields is None or fields[2] != KEYWORD or line.endswith("\\"):
            yield line
            continue
        for at, host in enumerate(hosts):
            yield with_address(line, _only(host)) + (_FURTHER if at else _FIRST)


def collapse(lines: Iterable[str]) -> Iterator[str]:
    """Undo `expand`. The further records become empty lines."""
    for line in lines:
        if line.endswith(_FIRST):
            yield with_address(line.removesuffix(_FIRST))
        else:
            yield "" if line.endswith(_FURTHER) else line


def _only(host: str) -> str:
    try:
        return str(ipaddress.ip_network(host))
    except ValueError:
        return host
