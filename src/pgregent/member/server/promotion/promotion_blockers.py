"""Ends the sessions that hold up a promotion, and as few others as possible.

The end of recovery can wait until every process has handled a signal. PostgreSQL names one that has
not only in its log, after 5 s each. So the likeliest sessions are ended first, and the next ones
only if that has not helped.
"""

import asyncio
import logging
import time
from collections.abc import Mapping, Sequence
from enum import IntEnum

from pgregent.member.server.process import archiver, sessions
from pgregent.member.server.process.shutdown import NO_LIMIT
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.queries.promotion import Activity

STALLED_GRACE_S = 0.5
"""How long a session may sleep in a wait that ignores the signal."""
NEXT_GRACE_S = 1.5
"""How long a remedy has to work before less likely sessions are ended."""
ARCHIVER_GRACE_S = 5.0
"""How long archive_command may neither read nor write. While it does, it has `stop_timeout`,
because a terminated `cp` leaves a partial file."""
EXIT_TIMEOUT_S = 3.0
BLOCKED_TIMEOUT_S = 10.0
"""The attempt fails if a terminated session stays, or the wait lasts, for this long."""

log = logging.getLogger("pgregent")


class Suspicion(IntEnum):
    NONE = 0
    WAITING = 1
    """It waits for something else, such as a lock or a timer, and normally handles the signal."""
    WORKING = 2
    """It may be in a library or an extension that does not check for signals."""
    STALLED = 3
    """It is frozen, or sleeps in a login, or in a write or read of a client, file or program."""


def suspicion(session: Activity, *, is_frozen: bool, is_asleep: bool) -> Suspicion:
    """Judge a session that has begun no statement since the signal."""
    if is_frozen:
        return Suspicion.STALLED
    if session.state == "starting" or session.event == "ClientWrite":
        return Suspicion.STALLED if is_asleep else Suspicion.WORKING
    if session.event == "ClientRead" and session.state != "active":
        return Suspicion.NONE
    if session.event_type in (None, "IO"):
        return Suspicion.STALLED if is_asleep else Suspicion.WORKING
    return Suspicion.WAITING


def due(suspects: Mapping[int, Suspicion], waited: float) -> list[int]:
    """Return the pids to terminate, `waited` seconds after the last remedy."""
    worst = max(suspects.values(), default=Suspicion.NONE)
    if worst is Suspicion.STALLED or (worst is not Suspicion.NONE and waited > NEXT_GRACE_S):
        return sorted(pid for pid, found in suspects.items() if found is worst)
    return []


class Blockers:
    """Follows one promotion."""

    def __init__(self, conn: sql.Connection, postmaster: int, config: ServerConfig) -> None:
        self._conn = conn
        self._config = config
        self._postmaster = postmaster
        self._begin_wait(None)

    def _begin_wait(self, found: Sequence[Activity] | None) -> None:
        self._statements = None if found is None else {(one.pid, one.since) for one in found}
        """A session or a statement that begins later has handled the signal."""
        self._began_at = self._blocked_at = self._acted_at = time.monotonic()
        self._command_activity: object = None
        self._has_killed = False
        self._sleeps: dict[int, tuple[int | None, float]] = {}
        self._terminated_at: dict[int, float] = {}

    async def terminate_if_due(self) -> None:
        """Terminate the processes that hold up the promotion. Raises TimeoutError if that does not
        help: the startup process logs while it waits, which looks like progress."""
        found = await promotion_queries.activities(self._conn, timeout=NO_LIMIT)
        if not any(one.kind == "startup" and one.event == "ProcSignalBarrier" for one in found):
            self._begin_wait(None)
            return
        if self._statements is None:
            self._begin_wait(found)
        now = time.monotonic()
        archives = any(one.event == "ArchiveCommand" for one in found)
        if archives and await self._is_command_working(now):
            self._blocked_at = now
        blocked_for = now - self._blocked_at
        terminated_at = min((self._terminated_at.get(one.pid, now) for one in found), default=now)
        if blocked_for > BLOCKED_TIMEOUT_S or now - terminated_at > EXIT_TIMEOUT_S:
            raise TimeoutError
        if archives and blocked_for > ARCHIVER_GRACE_S:
            await asyncio.to_thread(self._kill_command)
        suspects = await asyncio.to_thread(self._judge, found, now)
        if (archives and blocked_for <= ARCHIVER_GRACE_S) or terminated_at < now:
            self._acted_at = now  # A likelier cause has yet to end.
        if pids := due(suspects, now - self._acted_at):
            await self._terminate(pids)

    async def _is_command_working(self, now: float) -> bool:
        """Whether archive_command has read or written since the last call, and has time left."""
        before = self._command_activity
        self._command_activity = await asyncio.to_thread(
            archiver.command_activity, self._postmaster
        )
        is_in_time = (
            now - self._began_at < self._config.limits.stop_timeout and not self._has_killed
        )
        return is_in_time and self._command_activity != before

    def _kill_command(self) -> None:
        """Kill the command once: the next one runs in an archiver that holds up nothing."""
        if not self._has_killed:
            self._has_killed = True
            archiver.kill_command(self._config, self._postmaster)

    def _judge(self, found: Sequence[Activity], now: float) -> dict[int, Suspicion]:
        suspects: dict[int, Suspicion] = {}
        for one in found:
            is_old = (one.pid, one.since) in (self._statements or ())
            if one.is_session and is_old and one.pid not in self._terminated_at:
                frozen = sessions.is_frozen(one.pid)
                asleep = self._asleep_for(one.pid, now) > STALLED_GRACE_S
                suspects[one.pid] = suspicion(one, is_frozen=frozen and asleep, is_asleep=asleep)
        return suspects

    def _asleep_for(self, pid: int, now: float) -> float:
        count = sessions.times_slept(pid)
        if count is None or self._sleeps.get(pid, (None, now))[0] != count:
            self._sleeps[pid] = count, now
        return now - self._sleeps[pid][1]

    async def _terminate(self, pids: Sequence[int]) -> None:
        ended = await promotion_queries.terminate_on_standby(self._conn, pids, timeout=NO_LIMIT)
        for pid in ended:
            await asyncio.to_thread(sessions.release, pid, self._postmaster)
        self._acted_at = time.monotonic()
        self._terminated_at |= dict.fromkeys(ended, self._acted_at)
        if ended:
            log.warning("sessions blocked the promotion: terminated the pids %s", ended)
