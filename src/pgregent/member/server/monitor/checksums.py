"""Checks whether the server has read pages that failed their checksums. Each member has its own
copy of a page, so elections prefer a standby without such failures."""

from typing import LiteralString

from pgregent.core.types.observation import Postgres
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.connections import sql

CHECK_EVERY = 15.0
TIMEOUT = 2.0

# The view pg_stat_database would compute all its columns for each database.
_HAS_FAILURES: LiteralString = """
SELECT coalesce(sum(pg_stat_get_db_checksum_failures(oid)), 0) > 0
FROM (SELECT oid FROM pg_database UNION ALL SELECT 0) databases
"""


async def find_failures(observer: Observer, _: Postgres) -> list[str]:
    """Say whether pages have failed their checksums."""
    async with observer.connection() as conn:
        has_failures = await sql.value(conn, _HAS_FAILURES, timeout=TIMEOUT)
    # Heartbeats and the public status carry this text, so only doctor's probes name the databases.
    return ["pages have failed their checksums"] if has_failures else []
