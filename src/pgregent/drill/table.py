"""The table that a drill writes to. It has its own schema, to stay apart from user data."""

import time
from collections.abc import Sequence
from contextlib import closing

from pgregent.core.errors import Refused, Unavailable
from pgregent.drill.session import DefiniteError, InDoubtError, Session
from pgregent.drill.writers import create_table
from pgregent.ports.time_limits import time_limit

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

Rows = list[tuple[str | None, ...]]


class Table:
    """The drill's table in the database that `conninfo` connects to."""

    def __init__(self, conninfo: str) -> None:
        self._conninfo = conninfo

    def check(self, system_id: str) -> None:
        """Raise Refused if the server belongs to a cluster with another system identifier."""
        ((found,),) = self._run("SELECT system_identifier::text FROM pg_control_system()")
        if found != system_id:
            raise Refused(
                "the entry point leads to a different cluster than the one in the drill: check "
                "PGHOST and PGPORT",
                "wrong_cluster",
            )

    def create(self) -> None:
        """Create the table, replacing a leftover one. Raises Refused if the schema was not created
        by a drill, or another drill is writing to it."""
        found = self._run(
            "SELECT coalesce(obj_description(oid, 'pg_namespace'), ''), (SELECT count(*)"
            " FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND application_name = $1)"
            " FROM pg_namespace WHERE nspname = $2",
            (APPLICATION, SCHEMA),
        )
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
        self._run(
            f"DO $$ BEGIN CREATE SCHEMA {SCHEMA}; COMMENT ON SCHEMA {SCHEMA} IS '{MARK}';"
            f" {create_table(TABLE)}; END $$"
        )

    def keys(self) -> list[int]:
        return [int(key or 0) for (key,) in self._run_with_retries(f"SELECT key FROM {TABLE}")]

    def remove(self) -> None:
        """Remove the table and its schema."""
        self._run_with_retries(f"DROP TABLE IF EXISTS {TABLE}")
        self._run_with_retries(f"DROP SCHEMA IF EXISTS {SCHEMA}")

    def _run(self, statement: str, values: Sequence[str] = ()) -> Rows:
        try:
            with closing(Session(self._conninfo, time_limit(_CONNECT_S))) as session:
                return session.execute(statement, values, time_limit(_ANSWER_S))
        except (DefiniteError, InDoubtError) as error:
            raise Unavailable("entry point", str(error).partition("\n")[0]) from None

    def _run_with_retries(self, statement: str) -> Rows:
        """Run an idempotent statement, retrying for up to 30 s."""
        deadline = time.monotonic() + _RETRY_S
        while True:
            try:
                return self._run(statement)
            except Unavailable:
                if time.monotonic() > deadline:
                    raise
                time.sleep(_PAUSE_S)
