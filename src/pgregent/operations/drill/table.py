"""The table that a drill writes to. It has its own schema, to stay apart from user data.

The clients may log in as a superuser, and through a pooler; see utilities/superuser_sessions.py.
"""

import time
from contextlib import closing
from string.templatelib import Template

from psycopg.sql import as_string

from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.drill.session import DefiniteError, InDoubtError, Session
from pgregent.operations.drill.writers import create_table, identifier

SCHEMA = "pgregent_drill"
TABLE = f"{SCHEMA}.written"
APPLICATION = "pgregent drill"
"""The application_name of a drill's clients."""

MARK = "pgregent drill made this schema, and removes it"
"""The comment on the schema, by which a drill recognises what a killed drill left behind."""

_CONNECT_S = 5.0
_ANSWER_S = 10.0
_RETRY_S = 30.0
_PAUSE_S = 0.2

_SYSTEM_ID = t"SELECT system_identifier FROM pg_catalog.pg_control_system()"
_LEFTOVER = t"""
SELECT pg_catalog.obj_description(oid, 'pg_namespace'), (
    SELECT pg_catalog.count(*) FROM pg_catalog.pg_stat_activity
    WHERE pid OPERATOR(pg_catalog.<>) pg_catalog.pg_backend_pid()
      AND application_name OPERATOR(pg_catalog.=) {APPLICATION})
FROM pg_catalog.pg_namespace WHERE nspname OPERATOR(pg_catalog.=) {SCHEMA}
"""
# The table's owner could add a trigger, which would return to the superuser's role.
_CREATE = t"""
DO $$ BEGIN
    IF current_user OPERATOR(pg_catalog.<>) session_user AND (
        SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname OPERATOR(pg_catalog.=) session_user)
    THEN
        RAISE 'a setting of the database or the role makes the superuser act as %, who could abuse '
              'its sessions: set PGUSER to that role, or PGDATABASE to another database',
              current_user;
    END IF;
    CREATE SCHEMA {SCHEMA:i};
    COMMENT ON SCHEMA {SCHEMA:i} IS {MARK:l};
    {create_table(TABLE):q};
END $$
"""

Rows = list[tuple[str | None, ...]]


class Table:
    """The drill's table in the database that `conninfo` connects to."""

    def __init__(self, conninfo: str) -> None:
        self._conninfo = conninfo

    def check(self, system_id: str) -> None:
        """Raise Refused if the server belongs to a cluster with another system identifier."""
        ((found,),) = self._run(_SYSTEM_ID)
        if found != system_id:
            raise Refused(
                "the entry point leads to a different cluster than the one in the drill: check "
                "PGHOST and PGPORT",
                "wrong_cluster",
            )

    def create(self) -> None:
        """Create the table, replacing a leftover one. Raises Refused if the schema was not created
        by a drill, or another drill is writing to it."""
        found = self._run(_LEFTOVER)
        if found and found[0][0] != MARK:
            raise Refused(
                f"schema {SCHEMA} exists and was not created by a drill: rename it, because a "
                "drill creates a schema of this name and drops it at the end",
                "foreign_schema",
            )
        if found and found[0][1] != "0":
            raise Refused(
                "another drill is running on this cluster: wait until it has finished",
                "drill_in_progress",
            )
        if found:
            self.remove()
        self._run(_CREATE)

    def keys(self) -> list[int]:
        rows = self._run_with_retries(t"SELECT key FROM {identifier(TABLE):i}")
        return [int(key or 0) for (key,) in rows]

    def remove(self) -> None:
        """Remove the table and its schema."""
        self._run_with_retries(t"DROP TABLE IF EXISTS {identifier(TABLE):i}")
        self._run_with_retries(t"DROP SCHEMA IF EXISTS {SCHEMA:i}")

    def _run(self, statement: Template) -> Rows:
        try:
            with closing(Session(self._conninfo, time_limit(_CONNECT_S))) as session:
                return session.execute(as_string(statement), (), time_limit(_ANSWER_S))
        except (DefiniteError, InDoubtError) as error:
            raise Unavailable("entry point", str(error).partition("\n")[0]) from None

    def _run_with_retries(self, statement: Template) -> Rows:
        """Run an idempotent statement, retrying for up to 30 s."""
        deadline = time.monotonic() + _RETRY_S
        while True:
            try:
                return self._run(statement)
            except Unavailable:
                if time.monotonic() > deadline:
                    raise
                time.sleep(_PAUSE_S)
