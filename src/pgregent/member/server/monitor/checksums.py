"""Checks whether the server has read pages that failed their checksums. Each member has its own
copy of a page, so elections prefer a standby without such failures."""

from typing import LiteralString

from pgregent.core.types.observation import Postgres
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.connections import sql

CHECK_EVERY = 15.0
TIMEOUT = 2.0
MAX_LISTED = 5

# The view pg_stat_database would compute all its columns for each database.
_FAILURES: LiteralString = """
SELECT coalesce('database "' || datname || '"', 'shared catalogs') AS place, failures
FROM (SELECT oid, datname FROM pg_database UNION ALL SELECT 0, NULL) databases,
     pg_stat_get_db_checksum_failures(oid) failures
WHERE failures > 0 ORDER BY oid
"""


async def find_failures(observer: Observer, _: Postgres) -> list[str]:
    """Say in which databases pages have failed their checksums."""
    async with observer.connection() as conn:
        rows = await sql.fetch(conn, _FAILURES, timeout=TIMEOUT)
    counts = [f"at least {_rounded(row['failures'])} in {row['place']}" for row in rows]
    if (more := len(counts) - MAX_LISTED) > 0:
        counts[MAX_LISTED:] = [f"and {more} more"]
    return [f"pages have failed their checksums: {', '.join(counts)}"] if counts else []


def _rounded(count: int) -> int:
    """Round down to a power of ten, because each new text is announced."""
    return 10 ** (len(str(count)) - 1)
