"""Finds the DDL and the old transactions that a stop of the server would abort."""

from pgregent.common.ports.postgres import RunningSession, RunningWork
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance

OLD_AFTER_S = 60
SESSIONS_MAX = 10
_TIMEOUT_S = 2.0

_GAP = r"(?:\s|--[^\n]*\n|/\*(?:[^*]|\*+[^*/])*\*+/)"
_OBJECTS = (
    r"table|index|view|materialized\s+view|sequence|schema|database|extension|type|function"
    r"|procedure|trigger|role|user|publication|subscription"
)
_DDL = (
    rf"(?i)(?:^|;){_GAP}*(?!create\s+(?:local\s+|global\s+)?temp)"
    r"(create|alter|drop|reindex|cluster|repack|truncate|refresh|vacuum\s+full)\M"
    rf"(?:\s+(?:or\s+replace|unique|unlogged)\M)?(?:\s+({_OBJECTS})\M)?(?:\s+(concurrently)\M)?"
)
"""Captures nothing but key words, so that no other part of a statement leaves the server."""


async def find_running_work(instance: Instance, old_after: int = OLD_AFTER_S) -> RunningWork:
    """Return the sessions with DDL first, and then the oldest transactions."""
    # The progress views also show the work of functions, and of statements whose text is cut off.
    query = t"""
        SELECT * FROM (
            SELECT a.pid, convert_to(a.datname, getdatabaseencoding()) AS database,
                   convert_to(coalesce(a.usename, ''), getdatabaseencoding()) AS "user",
                   coalesce(i.command, c.command,
                            array_to_string(regexp_match(a.query, {_DDL}), ' '), '') AS command,
                   extract(epoch FROM now() - least(a.xact_start, a.query_start))::int AS seconds
            FROM pg_stat_activity a
            LEFT JOIN pg_stat_progress_create_index i USING (pid)
            LEFT JOIN pg_stat_progress_cluster c USING (pid)
            WHERE a.xact_start IS NOT NULL AND a.datname IS NOT NULL AND a.pid <> pg_backend_pid()
              AND a.backend_type NOT IN ('autovacuum worker', 'parallel worker', 'walsender')
        ) sessions
        WHERE command <> '' OR seconds >= {old_after}
        ORDER BY command = '', seconds DESC LIMIT {SESSIONS_MAX + 1}
    """
    try:
        async with instance.local_session() as conn:
            rows = await sql.fetch(conn, query, timeout=_TIMEOUT_S)
    except (Refused, Unavailable) as error:
        return RunningWork(failure=str(error))
    sessions = tuple(
        RunningSession(
            pid=row["pid"],
            database=row["database"].decode(errors="replace"),
            user=row["user"].decode(errors="replace"),
            command=" ".join(row["command"].upper().split()),
            seconds=max(0, row["seconds"]),
        )
        for row in rows[:SESSIONS_MAX]
    )
    return RunningWork(sessions, len(rows) > SESSIONS_MAX)
