"""The address `samecluster` in pg_hba, which stands for the addresses of a cluster's members.

PostgreSQL does not know this word, so the agent writes a record for each member. A comment marks
these records, and whoever compares or copies the file gets the configured line back.
"""

import ipaddress
from collections.abc import Collection, Iterable, Iterator

from pgregent.postgres.conf import hba
from pgregent.postgres.conf.hba import SAME_CLUSTER, Token

_FIRST = f" # {SAME_CLUSTER}"
_FURTHER = f" # {SAME_CLUSTER}, continued"


def guard(roles: Iterable[str]) -> str:
    """Return the line that keeps later ones from admitting these roles through a member's proxy."""
    return f"host all,replication {','.join(roles)} {SAME_CLUSTER} reject"


def is_guard(line: str) -> bool:
    """Whether the line is a `guard` for any roles."""
    fields = hba.parse_record(line)
    return hba.comparable(fields[:2] + fields[3:]) == f"host all,replication {SAME_CLUSTER} reject"


def expand(lines: Iterable[str], hosts: Collection[str]) -> Iterator[str]:
    """Yield the lines for PostgreSQL, with a record for each host in place of `samecluster`."""
    for line in lines:
        if hba.is_continued(line) or not _is_for_members(line):
            yield line
            continue
        for at, host in enumerate(hosts):
            yield hba.with_address(line, _only(host)) + (_FURTHER if at else _FIRST)


def _is_for_members(line: str) -> bool:
    if SAME_CLUSTER not in line:  # A file can have thousands of lines, and parsing is slower.
        return False
    fields = hba.parse_record(line)
    is_for_hosts = len(fields) > 4 and fields[0][0].text.startswith("host")
    return is_for_hosts and fields[3:4] == ((Token(SAME_CLUSTER),),)


def collapse(lines: Iterable[str]) -> Iterator[str]:
    """Undo `expand`. The further records become empty lines."""
    for line in lines:
        if line.endswith(_FIRST):
            yield hba.with_address(line.removesuffix(_FIRST), SAME_CLUSTER)
        else:
            yield "" if line.endswith(_FURTHER) else line


def _only(host: str) -> str:
    try:
        return str(ipaddress.ip_network(host))
    except ValueError:
        return host
