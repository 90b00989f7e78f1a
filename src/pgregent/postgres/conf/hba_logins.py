"""Decides, without a server, which records of pg_hba.conf may apply to a login."""

import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum

from pgregent.postgres.conf import hba
from pgregent.postgres.conf.hba import Field, Record

PASSWORD_METHODS = ("scram-sha-256", "md5", "password")


class Match(Enum):
    """Whether a record applies to a login. MAYBE: only the server can tell."""

    NO = 0
    MAYBE = 1
    YES = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class Login:
    """A connection attempt. `database` is "replication" for standbys and pg_basebackup, and "all"
    for any database. `address` is the client's; "" means a Unix socket, None another host whose
    address is not known."""

    user: str
    database: str
    address: str | None
    has_password: bool = True


def may_log_in(lines: Iterable[str], login: Login) -> bool:
    """Whether the lines may admit this login. They do not only if PostgreSQL is certain to reject
    it, even with the right password."""
    refusing = {"reject"} if login.has_password else {"reject", *PASSWORD_METHODS}
    for fields in hba.parse_records(lines):
        if fields[0][0].text.startswith("include"):
            return True
        if not (method := hba.method(fields)):
            return True  # PostgreSQL rejects the entire file, and reports the line.
        found = _match(fields, login)
        if found is not Match.NO and method not in refusing:
            return True
        if found is Match.YES:
            return False
    return False


def possible_methods(lines: Iterable[str], login: Login) -> set[str]:
    """Return the methods of the records that may decide about this login. An empty text stands for
    an included file or an invalid record."""
    methods: set[str] = set()
    for fields in hba.parse_records(lines):
        method = hba.method(fields)
        found = _match(fields, login) if method else Match.MAYBE
        if found is not Match.NO:
            methods.add(method)
        if found is Match.YES:
            break
    return methods


def _match(fields: Record, login: Login) -> Match:
    kind, databases, users = fields[:3]
    by_socket = login.address == ""
    if hba.is_local(fields) != by_socket:
        return Match.NO
    found = [match_user(users, login.user), _match_database(databases, login)]
    if not by_socket:
        # Records like hostssl apply only to some connections, and whether a connection is encrypted
        # depends on both sides.
        found.append(Match.YES if kind[0].text == "host" else Match.MAYBE)
        found.append(_match_address(fields, login.address))
    return min(found, key=lambda match: match.value)


def match_user(tokens: Field, user: str) -> Match:
    """Return whether a record's field of roles applies to this role."""
    if any(token.is_keyword("all") or token.text == user for token in tokens):
        return Match.YES
    return Match.MAYBE if any(token.is_indirect for token in tokens) else Match.NO


def _match_database(tokens: Field, login: Login) -> Match:
    if login.database == "replication":
        certain = any(token.is_keyword("replication") for token in tokens)
        return Match.YES if certain else _maybe(any(token.name_after("@") for token in tokens))
    if login.database == "all" and not any(token.is_keyword("all") for token in tokens):
        return _maybe(not all(token.is_keyword("replication") for token in tokens))
    for token in tokens:
        same_user = token.is_keyword("sameuser") and login.user == login.database
        is_name = token.text == login.database and not token.is_keyword("replication")
        if token.is_keyword("all") or same_user or is_name:
            return Match.YES
    return _maybe(any(t.is_keyword("samerole", "samegroup") or t.is_indirect for t in tokens))


def _maybe(possible: bool) -> Match:
    return Match.MAYBE if possible else Match.NO


def _match_address(fields: Record, address: str | None) -> Match:
    token = fields[3][0]
    if token.is_keyword("all"):
        return Match.YES
    if token.is_keyword("samehost"):
        return Match.YES if address else Match.MAYBE
    network = hba.network(fields)
    if network is None or "/" not in hba.address(fields):
        return Match.MAYBE  # A host name, samenet, or an error, which PostgreSQL will report.
    if address is None:
        return Match.YES if network.prefixlen == 0 else Match.MAYBE
    return Match.YES if ipaddress.ip_address(address) in network else Match.NO
