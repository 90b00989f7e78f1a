"""Checks for unsafe settings that the agent does not revert, because they are the operator's."""

from typing import LiteralString

from pgregent.common.utilities.booleans import is_on
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.connections import sql
from pgregent.postgres.queries.read_only import read_only_files

CHECK_EVERY = 10.0
CHECK_AFTER = 1.0
"""Seconds between a reload and the checks, so that the queries do not delay an election."""
TIMEOUT = 2.0
MAX_LISTED = 5

_ASYNC_COMMITS: LiteralString = """
SELECT concat_ws(' in ', 'role ' || r.rolname, 'database ' || d.datname) AS whose
FROM pg_db_role_setting s
LEFT JOIN pg_roles r ON r.oid = s.setrole LEFT JOIN pg_database d ON d.oid = s.setdatabase
WHERE EXISTS (SELECT FROM unnest(s.setconfig) c
              WHERE c ~* '^synchronous_commit=(off|local|false|no|0)$')
ORDER BY 1
"""
# After a syntax error or an unknown name, PostgreSQL applies nothing.
_REJECTED: LiteralString = """
WITH f AS MATERIALIZED (SELECT * FROM pg_file_settings)
SELECT concat(sourcefile || ', line ' || sourceline || ': ', error) AS error FROM f
WHERE error IS NOT NULL AND NOT EXISTS (SELECT FROM f WHERE applied) ORDER BY seqno LIMIT 1
"""
_IS_READ_ONLY = (
    "default_transaction_read_only is on in its configuration files, so clients cannot write"
)


async def find_reload_error(observer: Observer, _: Postgres) -> list[str]:
    """Name the line that keeps the server from reloading its files."""
    async with observer.connection() as conn:
        rows = await sql.fetch(conn, _REJECTED, timeout=TIMEOUT)
    return [
        f"PostgreSQL cannot reload its configuration, which blocks failover; correct {row['error']}"
        for row in rows
    ]


async def find_async_commits(observer: Observer, seen: Postgres) -> list[str]:
    """Name the roles and databases whose commits do not wait, although the server's do."""
    if not seen.standby_names:
        return []
    async with observer.connection() as conn:
        rows = await sql.fetch(conn, _ASYNC_COMMITS, timeout=TIMEOUT)
    scopes = [row["whose"] or "all roles" for row in rows]
    more = f" and {len(scopes) - MAX_LISTED} more" if len(scopes) > MAX_LISTED else ""
    named = ", ".join(scopes[:MAX_LISTED]) + more
    text = f"commits of {named} do not wait for a standby; RESET their synchronous_commit"
    return [text] if scopes else []


class ReadOnlyFiles:
    """Reads the files once for each reload, because an edit has no effect until then."""

    def __init__(self) -> None:
        self._is_read_only = False
        self._loaded_at: float | None = None

    async def find(self, observer: Observer, seen: Postgres) -> list[str]:
        """Say whether the files that a primary has loaded make it read-only."""
        if (loaded_at := observer.loaded_at) != self._loaded_at:
            async with observer.connection() as conn:
                rows = await read_only_files(conn, TIMEOUT)
            self._is_read_only = any(is_on(row["value"]) for row in rows)
            self._loaded_at = loaded_at
        return [_IS_READ_ONLY] if self._is_read_only and seen.state is PgState.PRIMARY else []
