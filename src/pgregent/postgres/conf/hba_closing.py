"""Makes the records of pg_hba.conf that close a server to clients, but not to its agents."""

import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.postgres.conf import hba
from pgregent.postgres.conf.hba import Record, Token
from pgregent.postgres.conf.hba_logins import Match, match_user
from pgregent.postgres.conf.setting_lines import INCLUDE_DEPTH_MAX

_ALL_BUT = "/^(?!("
"""The beginning of a pattern that matches all names except those that follow."""

_Accepted = set[tuple[str, bool]]
"""The roles that a record accepts for certain, each with whether that is on the Unix socket."""


def closing_records(
    lines: Sequence[str], roles: Sequence[str], *, major: int, folder: Path
) -> list[str]:
    """Return records that, placed before `lines`, accept only replication and `roles`: PostgreSQL
    uses the first matching record, and the database `all` does not match replication. `folder`
    contains pg_hba.conf and the files that it names."""
    roles = list(dict.fromkeys(roles))
    if major >= Since.HBA_PATTERNS:
        ours = "|".join(re.sub(r"(\W)", r"\\\1", role, flags=re.ASCII) for role in roles)
        others = hba.quote(f"{_ALL_BUT}{ours})$)")
        return [f"local all {others} reject", f"host all {others} all reject"]
    records = [_expand_files(fields, folder) for fields in hba.parse_records(lines)]
    accepted = _accepted_by_name(records, roles)
    narrowed = (_restrict_to_roles(given, roles, accepted) for given in records)
    admitting = (hba.format_record(fields) for fields in narrowed if fields)
    return [*admitting, "local all all reject", "host all all all reject"]


def is_legacy_closed_file(lines: Sequence[str], roles: Sequence[str]) -> bool:
    """True if these lines are how 0.1.0 closed a server: by replacing the entire file."""
    has_users = False
    records = (fields for fields in hba.parse_records(lines) if len(fields) >= 4)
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
    found = match_user(fields[2], role)
    if found is not Match.MAYBE:
        return found is Match.YES
    return (role, hba.is_local(fields)) not in accepted


def _accepted_by_name(records: Iterable[Record], roles: Sequence[str]) -> _Accepted:
    return {
        (role, hba.is_local(fields))
        for fields in records
        if len(fields) >= 4 and fields[1]
        for role in roles
        if match_user(fields[2], role) is Match.YES and hba.method(fields) != "reject"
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
            text = path.read_text("utf-8", "surrogateescape", newline="") if depth else ""
        except OSError:
            continue  # PostgreSQL, too, treats a file that it cannot read as empty.
        for fields in hba.parse_records(hba.split_lines(text)):
            for field in fields:
                yield from _names(field, path.parent, depth - 1)
