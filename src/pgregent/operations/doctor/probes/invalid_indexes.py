"""Finds the indexes that a failed statement with CONCURRENTLY has left invalid."""

from pgregent.operations.doctor.probes import TIMEOUT_S
from pgregent.postgres.connections import sql

_NAMES_MAX = 100
# Such a statement keeps its table locked through all its transactions. A standby does not see that
# lock. A partitioned index is invalid until its partitions are attached, which is no failure.
_INVALID = t"""
SELECT format('%I.%I', nspname, relname) AS name
FROM pg_index JOIN pg_class c ON c.oid = indexrelid JOIN pg_namespace n ON n.oid = relnamespace
WHERE NOT indisvalid AND relkind = 'i' AND relpersistence <> 't' AND NOT pg_is_in_recovery()
  AND indrelid NOT IN (
    SELECT relation FROM pg_locks JOIN pg_stat_activity USING (pid)
    WHERE database = datid AND datname = current_database() AND locktype = 'relation' AND granted
      AND mode = 'ShareUpdateExclusiveLock' AND backend_type <> 'autovacuum worker')
ORDER BY 1 LIMIT {_NAMES_MAX}
"""


async def invalid_indexes(conn: sql.Connection, database: str) -> list[str]:
    """Return the primary's invalid indexes in this database on which no statement is working."""

    async def find() -> set[str]:
        rows = await sql.fetch(conn, _INVALID, timeout=TIMEOUT_S)
        return {row["name"] for row in rows}

    if found := await find():
        found &= await find()  # A build may have ended between the snapshot and the look at locks.
    return [f'{name} in database "{database}"' for name in sorted(found)]
