"""Ends a standby's sessions while they are idle outside a transaction; see
core/routing/idle_readers.py.

A session can begin a statement between the look and the signal, and that statement then fails.
"""

import asyncio
import logging
from string.templatelib import Template

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.core.timing import REPORT_MISSED
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.connections import sql
from pgregent.postgres.queries.backups import BACKUP_SESSIONS

LOOK_EVERY = 0.025
"""Seconds between looks at the sessions of a busy pool, which are idle only briefly."""
TIMEOUT = 2.0


log = logging.getLogger("pgregent")


def _end_query(begun_before: float, *, readers: list[int], backups: list[int]) -> Template:
    # No entry point uses a Unix socket. pg_dumpall keeps a session outside a transaction.
    # PostgreSQL does not show that a session has called pg_backup_start() before its last
    # statement. So one that may call it has to show first that it still reads users' tables. Backup
    # tools only read catalogs, and send statements that keep their session alive. A look remembers
    # such a read, because the last statement of an idle session is often COMMIT.
    return rt"""
        SELECT pid, is_backup, has_read, state_change > now() - interval '1 s' AS is_busy,
               CASE WHEN state = 'idle' AND NOT is_backup AND (NOT may_start OR has_read)
                    THEN pg_terminate_backend(pid) END AS has_ended
        FROM ({BACKUP_SESSIONS:q}) b JOIN pg_stat_get_activity(NULL) USING (pid),
             to_timestamp({begun_before}) begun_before, LATERAL (
                 SELECT query_start > begun_before AND query ~* '\mfrom\s+["\w]'
                        AND query !~* '\mpg_'
                        OR pid = ANY ({readers}::int[]) AS has_read) r
        WHERE backend_type = 'client backend' AND client_addr IS NOT NULL
          AND backend_start < begun_before
          AND application_name !~ '^(pgregent|pg_dump)' AND pid <> ALL ({backups}::int[])
    """


class IdleReaders:
    """Works on the monitoring connection, for as long as the core repeats its request."""

    def __init__(self, observer: Observer, runner: Runner) -> None:
        self._observer = observer
        self._work = runner.add(WorkPlan(name="ending the idle sessions of this standby"))
        self._begun_before = 0.0
        self._requested_at = float("-inf")
        self._is_done = False
        self._backups: list[int] = []
        """The sessions that were seen to take a backup, whatever statements they run later."""
        self._readers: list[int] = []
        """Those that were seen to read a user's table, and have not been ended yet."""

    def end(self, begun_before: float) -> None:
        """Look at the sessions that had begun by this Unix time, unless none of them is left."""
        if begun_before != self._begun_before:
            self._begun_before = begun_before
            self._is_done = False
            self._backups = []
            self._readers = []
        self._requested_at = now()
        if not self._is_done:
            self._work.start(self._end_sessions)

    def withdraw_if_unwanted(self) -> None:
        """Forget the failures once the core has stopped asking."""
        if not self._is_wanted:
            self._work.withdraw()

    def cancel(self) -> None:
        self._work.cancel()

    @property
    def _is_wanted(self) -> bool:
        return now() - self._requested_at <= REPORT_MISSED and self._observer.is_standby

    async def _end_sessions(self) -> None:
        while self._is_wanted and await self._look():
            self._work.note_progress()
            await asyncio.sleep(LOOK_EVERY)

    async def _look(self) -> bool:
        """Return whether a busy session is left. Raises Refused, Unavailable."""
        begun_before = self._begun_before
        query = _end_query(begun_before, readers=self._readers, backups=self._backups)
        async with self._observer.connection() as conn:
            rows = await sql.fetch(conn, query, timeout=TIMEOUT)
        self._backups += [row["pid"] for row in rows if row["is_backup"]]
        self._readers = [row["pid"] for row in rows if row["has_read"]]
        if ended := sum(bool(row["has_ended"]) for row in rows):
            log.debug("ended %d idle sessions", ended)
        self._is_done = not rows and begun_before == self._begun_before
        return any(row["is_busy"] for row in rows)
