"""Parses pg_hba.conf as PostgreSQL does, checks logins against it, and closes it to clients."""

import ipaddress
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from pgregent.common.adapters.dns import is_address
from pgregent.common.utilities import same_cluster
from pgregent.common.utilities.postgresql_versions import Since

INCLUDE_DEPTH_MAX = 10
PASSWORD_METHODS = ("scram-sha-256", "md5", "password")

_ALL_BUT = "/^(?!("
"""The beginning of a pattern that matches all names except those that follow."""
_TOKEN = re.compile(r'(?:"(?:[^"]|"")*(?:"|$)|[^\s,"#])+,?')
_PLAIN = re.compile(r"[^\s,\"#]+")
_PLAIN_START = re.compile(r"\w+=|[+@]")


@dataclass(frozen=True, slots=True)
class Token:
    """A name or keyword; one that began with a quote is never a keyword, group or file."""

    text: str
    quoted: bool = False

    def is_keyword(self, *words: str) -> bool:
        return not self.quoted and self.text in words

    def name_after(self, sign: str) -> str:
        """Return the group (`sign` "+") or file ("@") that the token names, or ""."""
        return self.text[1:] if self.text.startswith(sign) and not self.quoted else ""

    def __str__(self) -> str:
        if self.quoted:
            return quote(self.text)
        if _PLAIN.fullmatch(self.text):
            return self.text
        # A quote at the beginning would turn a group into a name.
        start = found[0] if (found := _PLAIN_START.match(self.text)) else ""
        return start + quote(self.text.removeprefix(start))


Field = tuple[Token, ...]
Record = tuple[Field, ...]
_Accepted = set[tuple[str, bool]]
"""The roles that a record accepts for certain, each with whether that is on the Unix socket."""


def quote(text: str) -> str:
    """Quote a database or role name, so that PostgreSQL never reads it as a keyword."""
    return '"' + text.replace('"', '""') + '"'


def parse_record(line: str) -> Record:
    """Split a line into fields. Comma-separated names, with or without blanks, are one field."""
    fields: list[Field] = []
    continues = False
    for found in _tokens(line):
        token = Token(_unquoted(found.removesuffix(",")), found.startswith('"'))
        if continues:
            fields[-1] = (*fields[-1], token)
        else:
            fields.append((token,))
        continues = found.endswith(",")
    return tuple(fields)


def _tokens(line: str) -> Iterator[str]:
    at = 0
    while at < len(line) and line[at] != "#":
        found = _TOKEN.match(line, at)
        if found is None:
            at += 1  # A blank, or a comma without a name before it.
            continue
        yield found[0]
        at = found.end()


def _unquoted(text: str) -> str:
    if '"' not in text:
        return text
    return re.sub(r'"((?:[^"]|"")*)("|$)', lambda found: found[1].replace('""', '"'), text)


def format_record(fields: Record) -> str:
    return " ".join(",".join(map(str, field)) for field in fields)


def join_continuations(lines: Iterable[str]) -> Iterator[str]:
    """Yield each record as one line: a trailing backslash continues it on the next line."""
    before = ""
    for line in lines:
        if line.endswith("\\"):
            before += line[:-1]
            continue
        yield before + line
        before = ""
    if before:
        yield before


def outcome(fields: Record) -> str:
    """Return a record's authentication method with its options."""
    return format_record(fields[method_index(fields) :])


def single_host(fields: Record) -> str:
    """Return the name or the address of the one host that a record applies to; otherwise ""."""
    if len(fields) < 5 or fields[0][0].text == "local":
        return ""
    address = "/".join(field[0].text for field in fields[3 : method_index(fields)])
    try:
        network = ipaddress.ip_network(address, strict=False)
    except ValueError:
        is_many = fields[3][0].is_keyword("all", "samehost", "samenet", same_cluster.KEYWORD)
        return "" if is_many else address
    return str(network.network_address) if network.num_addresses == 1 else ""


# --- login checks ------------------------------------------------------------------------------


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
    """False if PostgreSQL is certain to reject this login, even with the right password."""
    refusing = {"reject"} if login.has_password else {"reject", *PASSWORD_METHODS}
    for line in join_continuations(lines):
        fields = parse_record(line)
        if fields and fields[0][0].text.startswith("include"):
            return True
        if fields and len(fields) < (4 if fields[0][0].text == "local" else 5):
            return True  # PostgreSQL rejects the entire file, and reports the line.
        found = _match(fields, login) if fields else Match.NO
        rejects = _method(fields) in refusing
        if found is not Match.NO and not rejects:
            return True
        if found is Match.YES:
            return False
    return False


def possible_methods(lines: Iterable[str], login: Login) -> set[str]:
    """Return the methods of the records that may decide about this login. An empty text stands for
    an included file or an invalid record."""
    methods: set[str] = set()
    for fields in filter(None, map(parse_record, join_continuations(lines))):
        method = _method(fields)
        found = _match(fields, login) if method else Match.MAYBE
        if found is not Match.NO:
            methods.add(method)
        if found is Match.YES:
            break
    return methods


def _method(fields: Record) -> str:
    at = method_index(fields)
    return fields[at][0].text if len(fields) > at else ""


def method_index(fields: Record) -> int:
    """Return the place of the authentication method: after the address and the optional mask."""
    if fields and fields[0][0].text == "local":
        return 3
    return 5 if len(fields) > 5 and is_address(fields[4][0].text) else 4


def _match(fields: Record, login: Login) -> Match:
    kind, databases, users, address = fields[:4]
    by_socket = login.address == ""
    if (kind[0].text == "local") != by_socket:
        return Match.NO
    found = [_match_user(users, login.user), _match_database(databases, login)]
    if not by_socket:
        # Records like hostssl apply only to some connections, and whether a connection is encrypted
        # depends on both sides.
        found.append(Match.YES if kind[0].text == "host" else Match.MAYBE)
        found.append(_match_address(address[0], fields[4][0].text, login.address))
    return min(found, key=lambda match: match.value)


def _match_user(tokens: Field, user: str) -> Match:
    if any(token.is_keyword("all") or token.text == user for token in tokens):
        return Match.YES
    return Match.MAYBE if any(_is_indirect(token) for token in tokens) else Match.NO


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
    return _maybe(any(t.is_keyword("samerole", "samegroup") or _is_indirect(t) for t in tokens))


def _maybe(possible: bool) -> Match:
    return Match.MAYBE if possible else Match.NO


def _is_indirect(token: Token) -> bool:
    """True if the token is a group, a file of names or a pattern."""
    return bool(token.name_after("+") or token.name_after("@")) or token.text.startswith("/")


def _match_address(token: Token, mask: str, address: str | None) -> Match:
    if token.is_keyword("all"):
        return Match.YES
    if token.is_keyword("samehost"):
        return Match.YES if address else Match.MAYBE
    text = token.text if "/" in token.text else f"{token.text}/{mask}"
    try:
        network = ipaddress.ip_network(text, strict=False)
    except ValueError:
        return Match.MAYBE  # A host name, samenet, or an error, which PostgreSQL will report.
    if address is None:
        return Match.YES if network.prefixlen == 0 else Match.MAYBE
    return Match.YES if ipaddress.ip_address(address) in network else Match.NO


# --- closed to clients -------------------------------------------------------------------------


def closing_records(
    lines: Sequence[str], roles: Sequence[str], *, major: int, folder: Path
) -> list[str]:
    """Return records that, placed before `lines`, accept only replication and `roles`: PostgreSQL
    uses the first matching record, and the database `all` does not match replication. `folder`
    contains pg_hba.conf and the files that it names."""
    roles = list(dict.fromkeys(roles))
    if major >= Since.HBA_PATTERNS:
        ours = "|".join(re.sub(r"(\W)", r"\\\1", role, flags=re.ASCII) for role in roles)
        others = quote(f"{_ALL_BUT}{ours})$)")
        return [f"local all {others} reject", f"host all {others} all reject"]
    records = [_expand_files(parse_record(line), folder) for line in join_continuations(lines)]
    accepted = _accepted_by_name(records, roles)
    narrowed = (_restrict_to_roles(given, roles, accepted) for given in records)
    admitting = (format_record(fields) for fields in narrowed if fields)
    return [*admitting, "local all all reject", "host all all all reject"]


def is_legacy_closed_file(lines: Sequence[str], roles: Sequence[str]) -> bool:
    """True if these lines are how 0.1.0 closed a server: by replacing the entire file."""
    has_users = False
    records = (fields for fields in map(parse_record, lines) if len(fields) >= 4)
    for at, fields in enumerate(records):
        if at == 0 and fields[2][0].text.startswith(_ALL_BUT):
            return True
        if fields[1] != (Token("replication"),):
            if not all(token.quoted and token.text in roles for token in fields[2]):
                return False
            has_users = True
    return has_users


def _restrict_to_roles(fields: Record, roles: Sequence[str], accepted: _Accepted) -> Record:
    """Restrict the record to the `roles` that it applies to, without replication; () if nothing is
    left."""
    if len(fields) < 4:
        return ()
    kind, databases, _, *rest = fields
    others = tuple(token for token in databases if not token.is_keyword("replication"))
    admitted = tuple(Token(role, True) for role in roles if _applies_to(fields, role, accepted))
    return (kind, others, admitted, *rest) if others and admitted else ()


def _applies_to(fields: Record, role: str, accepted: _Accepted) -> bool:
    """True if the record applies to the role. Group membership is unknown here, so the role counts
    as a member only if no other record would accept it."""
    found = _match_user(fields[2], role)
    if found is not Match.MAYBE:
        return found is Match.YES
    return (role, fields[0][0].text == "local") not in accepted


def _accepted_by_name(records: Iterable[Record], roles: Sequence[str]) -> _Accepted:
    return {
        (role, fields[0][0].text == "local")
        for fields in records
        if len(fields) >= 4 and fields[1]
        for role in roles
        if _match_user(fields[2], role) is Match.YES and _method(fields) != "reject"
    }


def _expand_files(fields: Record, folder: Path) -> Record:
    """Return the record with each `@file` replaced by the names in that file."""
    if len(fields) < 4:
        return fields
    databases, users = (tuple(_names(field, folder, INCLUDE_DEPTH_MAX)) for field in fields[1:3])
    return (fields[0], databases, users, *fields[3:])


def _names(tokens: Iterable[Token], folder: Path, depth: int) -> Iterator[Token]:
    for token in tokens:
        if not (file := token.name_after("@")):
            yield token
            continue
        path = folder / file
        try:
            lines = path.read_text("utf-8", "surrogateescape").splitlines() if depth else []
        except OSError:
            continue  # PostgreSQL, too, treats a file that it cannot read as empty.
        for line in lines:
            for field in parse_record(line):
                yield from _names(field, path.parent, depth - 1)
