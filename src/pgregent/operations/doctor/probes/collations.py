"""Checks whether this host's libraries sort as those did that have built the indexes."""

from typing import LiteralString

import psycopg

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.errors import Refused
from pgregent.operations.doctor.probes import TIMEOUT_S
from pgregent.postgres.collations import in_use, stale
from pgregent.postgres.collations.model import Objects
from pgregent.postgres.connections import sql

_NAMED = 5
# pg_depend lacks the uses of the pinned collation "unicode". They are sought only if it changes.
_COLLATIONS: LiteralString = """
SELECT c.oid::int8, nspname AS schema, collname AS name, collversion AS version
FROM pg_collation c JOIN pg_namespace n ON n.oid = collnamespace
WHERE collprovider <> 'd' AND CASE
    WHEN c.oid >= 12000 THEN (SELECT true FROM pg_depend WHERE refclassid = 'pg_collation'::regclass
                              AND refobjid = c.oid AND deptype <> 'p' LIMIT 1)
    WHEN collversion <> coalesce(pg_collation_actual_version(c.oid), '') THEN (
        SELECT true FROM pg_attribute WHERE attcollation = c.oid AND NOT attisdropped
        UNION ALL SELECT true FROM pg_range WHERE rngcollation = c.oid
        UNION ALL SELECT true FROM pg_partitioned_table WHERE c.oid = ANY(partcollation)
        UNION ALL SELECT true FROM pg_index
                  WHERE concat(indexprs, indpred) ~ (':(collOid|inputcollid) ' || c.oid || ' ')
        LIMIT 1) END
ORDER BY 3 LIMIT 1000
"""
_OTHER_LIBRARIES: LiteralString = """
SELECT bool_or(collversion IS DISTINCT FROM pg_collation_actual_version(oid)) FROM (
    SELECT DISTINCT ON (collprovider) oid, collversion FROM pg_collation
    WHERE collversion <> '' ORDER BY collprovider, oid) samples
"""


async def has_other_libraries(conn: sql.Connection) -> bool:
    """Return whether the C or ICU library differs from the one that initdb has seen."""
    return bool(await sql.value(conn, _OTHER_LIBRARIES, timeout=TIMEOUT_S))


class Collations:
    """Collects the texts for the fields of `Databases` with the same names."""

    def __init__(self) -> None:
        self.changed: list[str] = []
        self.misordered: list[str] = []
        self._suspects: set[str] = set()
        """The databases in which a collation has changed."""
        self.unusable: list[str] = []
        self.stale: list[str] = []
        self.unversioned: list[str] = []

    @property
    def faults(self) -> int:
        return sum(map(len, (self.changed, self.misordered, self.unusable, self.stale)))

    async def check_defaults(self, conn: sql.Connection) -> None:
        """Check the default collations of all databases, where a shared catalog has versions."""
        for one in await in_use.changed_defaults(conn, TIMEOUT_S):
            text = f'database "{one.database}" (version {one.recorded}, now {one.actual})'
            self._note_change(one.database, text)

    def _note_change(self, database: str, text: str) -> None:
        self._suspects.add(database)
        self.changed.append(text)

    async def check_database(self, conn: sql.Connection, database: str) -> None:
        """Check the session's database."""
        if (found := await stale.stale_indexes(conn, TIMEOUT_S)).count:
            first = Objects(count=found.count, names=found.names[:_NAMED])
            self.stale.append(f'{first} in database "{database}"')
        if sql.major_of(conn) < Since.DATABASE_COLLATION_VERSION:
            await self._check_stand_in(conn)
        for row in await sql.fetch(conn, _COLLATIONS, timeout=TIMEOUT_S):
            what = f'collation "{row["name"]}" in database "{database}"'
            query = t"""
                SELECT 'a' < 'b' COLLATE {row["schema"]:i}.{row["name"]:i},
                       pg_collation_actual_version({row["oid"]:l}::oid) AS version
            """
            try:
                (now,) = await sql.fetch(conn, query, timeout=TIMEOUT_S)
            except Refused as refused:
                cause = refused.__cause__
                why = sql.error_text(cause) if isinstance(cause, psycopg.Error) else refused
                self.unusable.append(f"{what} ({why})")
                continue
            if in_use.has_changed(row["version"], now["version"]):
                text = f"{what} (version {row['version']}, now {now['version']})"
                self._note_change(database, text)
        if database in self._suspects:
            for one in await in_use.misordered(conn, TIMEOUT_S):
                names = (
                    str(objects) for objects in (one.indexes, one.partitioned) if objects.count
                )
                self.misordered.append(f'{", ".join(names)} in database "{database}"')

    async def _check_stand_in(self, conn: sql.Connection) -> None:
        one = await in_use.default_collation(conn)
        if one.is_unknown:
            self.unversioned.append(one.database)
        elif in_use.has_changed(one.recorded, one.actual):
            self._note_change(
                one.database,
                f'database "{one.database}" (version {one.recorded} of its collation '
                f"{one.stand_in}, now {one.actual})",
            )
