"""Parses and writes the records of pg_hba.conf, as PostgreSQL's hba.c reads them.

pg_ident.conf, pg_hosts.conf and the files of names after `@` have the same syntax.
"""

import ipaddress
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

Network = ipaddress.IPv4Network | ipaddress.IPv6Network

SAME_CLUSTER = "samecluster"
"""The address that stands for a cluster's members. `same_cluster` replaces it for PostgreSQL."""

_TOKEN_OR_COMMENT = re.compile(
    r'(?P<token>(?:"(?:[^"]|"")*+"?|[^ \t\r\n,"#])++)(?P<comma>,?)|#.*', re.DOTALL
)
"""A carriage return within a line separates tokens up to PostgreSQL 18, and no agent writes one."""
_IN_QUOTES = re.compile(r'"((?:[^"]|"")*+)"?')
_PLAIN = re.compile(r"[^\s,\"#]+")
"""A token that is written without quotes."""
_PLAIN_START = re.compile(r"\w+=|[+@]")
"""The beginning of an option, a group or a file, which stays outside the quotes."""
_MASK = re.compile(r"[0-9.]+|[0-9a-fA-F]*:[0-9a-fA-F:.]*")
_ADDRESS_AT = 3
"""The place of the address in a record: after the type, the databases and the roles."""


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

    @property
    def is_indirect(self) -> bool:
        """Whether the token stands for other names: it is a group, a file or a pattern."""
        return bool(self.name_after("+") or self.name_after("@")) or self.text.startswith("/")


Field = tuple[Token, ...]
Record = tuple[Field, ...]


# --- parsing -----------------------------------------------------------------------------------


def split_lines(text: str) -> list[str]:
    """Return the lines of a file. Unlike in `str.splitlines`, only a line feed ends a line."""
    return [line.rstrip("\r") for line in text.removesuffix("\n").split("\n")] if text else []


def is_continued(line: str) -> bool:
    """Whether PostgreSQL joins this line with the next one. It does even in quotes or a comment."""
    return line.endswith("\\")


def entries(lines: Iterable[str]) -> Iterator[list[str]]:
    """Yield each line together with those that continue it."""
    entry: list[str] = []
    for line in lines:
        entry.append(line)
        if not is_continued(line):
            yield entry
            entry = []
    if entry:
        yield entry


def join_continuations(lines: Iterable[str]) -> Iterator[str]:
    """Yield each of the `entries` as one line."""
    return map(_joined, entries(lines))


def _joined(entry: Iterable[str]) -> str:
    return "".join(line.removesuffix("\\") for line in entry)


def numbered_records(lines: Iterable[str]) -> Iterator[tuple[int, Record]]:
    """Yield each record of the lines, with the index of its last line."""
    index = -1
    for entry in entries(lines):
        index += len(entry)
        if fields := parse_record(_joined(entry)):
            yield index, fields


def parse_records(lines: Iterable[str]) -> Iterator[Record]:
    """Yield each record of the lines."""
    return (fields for _, fields in numbered_records(lines))


def has_records(text: str) -> bool:
    """Whether a file has more than comments."""
    return any(parse_records(split_lines(text)))


def parse_record(line: str) -> Record:
    """Split a line into fields. Comma-separated names, with or without blanks, are one field."""
    return tuple(tuple(_token(found["token"]) for found in field) for field in _find_fields(line))


def _find_fields(line: str) -> list[list[re.Match[str]]]:
    """Return where the tokens of each field are."""
    fields: list[list[re.Match[str]]] = []
    for found in _TOKEN_OR_COMMENT.finditer(line):
        if found["token"] is None:
            break
        if fields and fields[-1][-1]["comma"]:
            fields[-1].append(found)
        else:
            fields.append([found])
    return fields


def _token(written: str) -> Token:
    if '"' not in written:
        return Token(written)
    text = _IN_QUOTES.sub(lambda found: found[1].replace('""', '"'), written)
    return Token(text, written.startswith('"'))


# --- writing -----------------------------------------------------------------------------------


def quote(text: str) -> str:
    """Quote a database or role name, so that PostgreSQL never reads it as a keyword."""
    return '"' + text.replace('"', '""') + '"'


def format_record(fields: Record) -> str:
    """Return the line that PostgreSQL reads as this record."""
    line = comparable(fields)
    if not is_continued(line):
        return line
    # Without quotes, a last token such as ldapprefix=SHOP\ would join the line with the next one.
    last = fields[-1][-1]
    return line.removesuffix(last.text) + _in_quotes(last)


def comparable(fields: Record) -> str:
    """Return a text that is equal for equal records, and that is not meant for a file. Members
    compare its digests, also with those of other releases, so its spelling must not change."""
    return " ".join(",".join(map(_format_token, field)) for field in fields)


def _format_token(token: Token) -> str:
    if token.quoted:
        return quote(token.text)
    return token.text if _PLAIN.fullmatch(token.text) else _in_quotes(token)


def _in_quotes(token: Token) -> str:
    # A quote at the beginning would turn a group into a name.
    start = found[0] if (found := _PLAIN_START.match(token.text)) else ""
    return start + quote(token.text.removeprefix(start))


def trim(line: str) -> str:
    """Return a whole record's line without the blanks around it. The line keeps its spelling and
    its comment, unless PostgreSQL would then read it differently."""
    trimmed = line.strip()
    is_same = trimmed == line or parse_record(trimmed) == parse_record(line)
    return trimmed if is_same and not is_continued(trimmed) else format_record(parse_record(line))


def with_address(line: str, new: str) -> str:
    """Return the line with another address in place of its address and mask, and with the rest as
    it is. A line without an address is returned unchanged."""
    old = _find_fields(line)[_ADDRESS_AT : method_index(parse_record(line))]
    return line[: old[0][0].start()] + new + line[old[-1][-1].end() :] if old else line


# --- the fields of pg_hba.conf -----------------------------------------------------------------


def is_local(fields: Record) -> bool:
    """Whether a record is for the Unix socket."""
    return bool(fields) and fields[0][0].text == "local"


def method_index(fields: Record) -> int:
    """Return the place of the authentication method: after the address and the optional mask."""
    if is_local(fields):
        return 3
    return 5 if len(fields) > 5 and _MASK.fullmatch(fields[4][0].text) else 4


def method(fields: Record) -> str:
    """Return a record's authentication method; "" if the record ends before it."""
    at = method_index(fields)
    return fields[at][0].text if len(fields) > at else ""


def outcome(fields: Record) -> str:
    """Return a record's authentication method with its options, as a `comparable` text."""
    return comparable(fields[method_index(fields) :])


def address(fields: Record) -> str:
    """Return a record's keyword, host name or network; "" if it has none. A separate mask follows
    the address after a slash."""
    return "/".join(field[0].text for field in fields[_ADDRESS_AT : method_index(fields)])


def network(fields: Record) -> Network | None:
    """Return a record's network; None if it has a keyword, a host name or no address."""
    try:
        return ipaddress.ip_network(address(fields), strict=False)
    except ValueError:
        return None


def single_host(fields: Record) -> str:
    """Return the name or the address of the one host that a record applies to; otherwise ""."""
    if len(fields) < 5 or is_local(fields):
        return ""
    if (found := network(fields)) is not None:
        return str(found.network_address) if found.num_addresses == 1 else ""
    is_many = fields[_ADDRESS_AT][0].is_keyword("all", "samehost", "samenet", SAME_CLUSTER)
    return "" if is_many else address(fields)
