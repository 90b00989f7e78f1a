"""Finds, without a server, lines of pg_hba.conf that every version of PostgreSQL rejects."""

import ipaddress
import re
from collections.abc import Iterable, Iterator
from socket import inet_aton

from pgregent.member.config.closest_name import did_you_mean
from pgregent.postgres.conf import hba

_TYPES = ("local", "host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc")
_METHODS = (
    "trust",
    "reject",
    "scram-sha-256",
    "md5",
    "password",
    "gss",
    "sspi",
    "ident",
    "peer",
    "ldap",
    "radius",
    "cert",
    "pam",
    "bsd",
    "oauth",
)


def hba_errors(lines: Iterable[str]) -> Iterator[tuple[int, str]]:
    """Yield the index and the error of each malformed line. Options can hold passwords, so a
    message repeats nothing of the line."""
    for index, record in hba.numbered_records(lines):
        fields = [",".join(token.text for token in field) for field in record]
        if expected := _expected(fields):
            yield index, f"PostgreSQL rejects this line: expected {expected}"


def _expected(fields: list[str]) -> str:
    kind = fields[0]
    rest = fields[3:]
    if kind.startswith(("include", "@")):
        return ""
    if kind not in _TYPES:
        return f"a connection type first, such as hostssl{did_you_mean(kind, _TYPES)}"
    if len(rest) < (1 if kind == "local" else 2):
        return f"`{kind} DATABASE USER {'ADDRESS ' * (kind != 'local')}METHOD`"
    if kind != "local" and not _take_address(rest):
        return "a host name, or an IP address with its mask length, as in 192.0.2.0/24"
    method, *options = rest or [""]
    if method not in _METHODS and not method.startswith("@"):
        return f"an authentication method{did_you_mean(method, _METHODS)}"
    are_valid = all("=" in one or one.startswith("@") for one in options)
    return "" if are_valid else "only NAME=VALUE after the method"


def _take_address(fields: list[str]) -> bool:
    """Remove the address and its mask from the fields, and return whether they are valid."""
    address, slash, length = fields.pop(0).partition("/")
    bits = _address_bits(address)
    if slash and not address.startswith("@"):
        return bool(bits and re.fullmatch("[0-9]{1,3}", length)) and int(length) <= bits
    return not bits or _address_bits(fields.pop(0)) == bits


def _address_bits(text: str) -> int:
    """Return 0 for a name. PostgreSQL also accepts short forms of IPv4, such as 10.1."""
    try:
        return (
            ipaddress.IPv6Address(text).max_prefixlen if ":" in text else len(inet_aton(text)) * 8
        )
    except ValueError, OSError:
        return 0
