"""Decides what the members' changed collations mean for the cluster, and which statements repair
its indexes. It uses no I/O."""

import re
from collections.abc import Iterator, Mapping, Sequence

from pgregent.member.health.findings import Finding
from pgregent.operations.upgrade.check.report import ChangedCollation, Report
from pgregent.operations.upgrade.policy import COLLATION_CHANGE, MEMBERS_DIFFER, UPGRADE

_LISTED = 20
_REBUILD_RECORDED = (
    "SELECT pg_catalog.format('REINDEX INDEX %s', oid::pg_catalog.regclass) "
    "FROM pg_catalog.pg_class WHERE relkind OPERATOR(pg_catalog.=) 'i' "
    "AND relfilenode::pg_catalog.text OPERATOR(pg_catalog.=) ANY "
    "(SELECT (pg_catalog.regexp_matches("
    "pg_catalog.obj_description(100, 'pg_collation'), '/([0-9]+)/', 'g'))[1]) \\gexec"
)
"""Reads the record of postgres/collations/stale.py. A superuser runs it in users' databases."""


def merged(reports: Mapping[str, Report]) -> list[ChangedCollation]:
    """Return each collation that changes on any member, once."""
    found: dict[tuple[str, str], ChangedCollation] = {}
    for report in reports.values():
        for one in report.sort_orders.changed if report.sort_orders else ():
            if one.text or (one.database, one.name) not in found:
                found[one.database, one.name] = one
    return list(found.values())


def describe(changed: Sequence[ChangedCollation]) -> list[str]:
    """Return a line for each of the first collations that order stored data."""
    texts = [one.text for one in changed if one.text]
    if (more := len(texts) - _LISTED) > 0:
        texts[_LISTED:] = [f"and {more} more"]
    return texts


def unrepaired(changed: Sequence[ChangedCollation]) -> list[str]:
    """Return a line for each database with stale values outside its indexes."""
    found = (one for one in changed if one.unrepaired)
    return [f'database "{one.database}": {", ".join(one.unrepaired)}' for one in found]


def questions(changed: Sequence[ChangedCollation]) -> Iterator[Finding]:
    """Name the reasons for which the upgrade needs the operator's consent."""
    if any(one.text and not one.built_by for one in changed):
        text = (
            "with a changed collation, indexes miss rows and accept duplicates until they are "
            "rebuilt after the upgrade: use programs with the same C and ICU libraries"
        )
        yield UPGRADE.obstacle(COLLATION_CHANGE, text)
    if any(one.built_by for one in changed):
        text = (
            "the new version of PostgreSQL reads some stored text differently, so queries can miss "
            "rows until you rebuild the named indexes after the upgrade, and compute the named "
            "columns again, which REINDEX does not repair: stay on this version"
        )
        yield UPGRADE.obstacle(COLLATION_CHANGE, text)


def disagreements(reports: Mapping[str, Report]) -> Iterator[Finding]:
    """Name the locales that the hosts would sort differently. No rebuild can repair that."""
    by_locale: dict[str, dict[str, str]] = {}
    for name, report in reports.items():
        for locale, version in report.sort_orders.versions.items() if report.sort_orders else ():
            by_locale.setdefault(locale, {})[name] = version
    for locale, versions in by_locale.items():
        if len(set(versions.values())) > 1:
            found = ", ".join(f"{v or 'none'} on {name}" for name, v in versions.items())
            text = (
                f"the collation {locale} would have the version {found}: install the same C and "
                "ICU libraries on every host"
            )
            yield UPGRADE.obstacle(MEMBERS_DIFFER, text)


def script(changed: Sequence[ChangedCollation], *, is_recorded: bool) -> list[str]:
    """Return the lines for psql that rebuild the indexes, and then record the new versions.
    `is_recorded` tells whether the databases list their stale indexes."""
    by_database: dict[str, list[ChangedCollation]] = {}
    for one in changed:
        if one.index_count or one.refresh:
            by_database.setdefault(one.database, []).append(one)
    lines = ["\\set ON_ERROR_STOP on"] if by_database else []
    for database, found in by_database.items():
        lines.append(_connect(database))
        if all(one.index_count == len(one.indexes) for one in found):
            names = dict.fromkeys(name for one in found for name in one.indexes)
            lines += (f"REINDEX INDEX {name};" for name in names)
        else:
            everything = f"REINDEX DATABASE {_quoted(database)};"
            lines.append(_REBUILD_RECORDED if is_recorded else everything)
        for one in found:
            if one.refresh:
                later = "-- Once each row is in the right partition: " if one.has_partitions else ""
                lines.append(f"{later}{one.refresh};")
    return lines


def _connect(database: str) -> str:
    """Return psql's command to connect to a database, even one with an equals sign in its name."""
    if re.fullmatch(r"[a-z_][a-z0-9_]*", database):
        return f"\\connect {database}"
    escaped = database.replace("\\", "\\\\").replace("'", "\\'")
    conninfo = f"dbname='{escaped}'"
    return f"\\connect -reuse-previous=on {_quoted(conninfo)}"


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
