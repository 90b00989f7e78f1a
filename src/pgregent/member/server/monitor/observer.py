"""Observes the local server over a persistent connection, or from its files if it is stopped.

This module sends the queries, tries the logins, and records what happens.
core/fitness/responsiveness.py judges from those facts whether the server responds, is merely slow,
or hangs.
"""

import asyncio
import contextlib
import math
from collections.abc import AsyncGenerator
from dataclasses import replace
from typing import Any, LiteralString

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import NO_PAUSES, WorkPlan
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.fitness import responsiveness
from pgregent.core.fitness.responsiveness import Responses, SessionError
from pgregent.core.timing import BUSY_LIMIT, RESPONSE_TIMEOUT
from pgregent.core.types.observation import Fault, PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import CATALOG_LOCKED, CPU_THROTTLED
from pgregent.core.types.register import Position
from pgregent.member.server.monitor import catalog_locks
from pgregent.member.server.monitor.cpu_limit import CpuLimit, make_server_nicer
from pgregent.member.server.monitor.login import Login
from pgregent.member.server.monitor.scram_keys import ScramKeys
from pgregent.member.server.monitor.stopped_server import observe_stopped
from pgregent.member.server.monitor.wal_writes import WalWrites
from pgregent.member.server.monitor.walreceiver import Walreceiver, received_wal_end
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.connections.probe import cannot_connect_now, fault_in, read_first_message
from pgregent.postgres.programs import liveness
from pgregent.postgres.programs.progress import Progress
from pgregent.postgres.queries import config as config_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.system.postmaster import postmaster_status
from pgregent.postgres.wal.control_file import ControlFile
from pgregent.postgres.wal.records import is_record_end, recent_record_end
from pgregent.postgres.wal.timelines import newest_history

COMPARE_SETTINGS_EVERY = 1.0
"""Seconds between checks whether replay has paused for insufficient parameter settings."""
RECOVERY_POLLS_WITHIN = 0.1
"""Seconds within which waiting recovery rechecks pg_wal: several wal_retrieve_retry_intervals."""


class Observer:
    """Owns the monitoring connection. `postmaster` is the pid of the guard's child, or None."""

    is_locked_out = False
    """True if a lock on a catalog has kept the agent from observing the server ever since."""
    started_sealed = False
    """True if this agent started the server as a standby, and has given it no source of WAL."""

    def __init__(self, config: ServerConfig, runner: Runner) -> None:
        self.config = config
        self.postmaster: int | None = None
        self.version: int | None = None
        """The last seen server_version_num, such as 150004."""
        self.login_error = ""
        """Why the server rejects the agent's login; empty if it does not."""
        self.loaded_at = 0.0
        """The Unix time of the server's last configuration reload."""
        self._facts = Responses()
        self._lock_wait = catalog_locks.LockWait()
        self._cpu_limit = CpuLimit()
        self._wal_writes = WalWrites()
        self.control_file = ControlFile()
        self._has_responded = False
        self._recovery: Progress | None = None
        self._waiting_xid = 0
        self.primary_flush_lsn = 0
        """The last seen flush LSN of the most recent primary on this member."""
        self.starting_wal_end: Position | None = None
        """The end of WAL of a standby that has read all of it but does not accept connections. None
        if that is unknown, or if the server is receiving more WAL."""
        self.upstream_lsn = 0
        """The upstream primary's end of WAL, as last reported to this standby."""
        self.restored_lsn = 0
        """The LSN up to which archived WAL has been, or is about to be, restored to pg_wal."""
        self.restored_segment = ""
        """The last complete segment that was restored from the archive."""
        self.restored_at = float("-inf")
        self._conn: sql.Connection | None = None
        self._in_use: sql.Connection | None = None
        self._conn_task: asyncio.Task[Any] | None = None
        """The task that uses, or last used, the monitoring connection."""
        self._extra_query: asyncio.Task[Any] | None = None
        """The task of the last call of `value_if_connected`."""
        self._settings_too_low = False
        """True if replay has paused because the standby has lower settings than its primary."""
        self._compared_at = float("-inf")
        self._lock = asyncio.Lock()
        self._last_observed: Postgres | None = None
        self._walreceiver = Walreceiver()
        self._pending_flush_lsn: int = 0
        self._complete_lsn = 0
        self._login = runner.add(
            WorkPlan(name="trying a login to this server", backoff=NO_PAUSES, has_own_finding=True)
        )
        self._scram_keys = ScramKeys(runner)
        self._pending_query: tuple[float, asyncio.Task[Postgres | None]] | None = None
        """When a still unanswered query was sent, and the task that waits for it."""

    def record_exit(self) -> None:
        """Record that the server has exited."""
        self.postmaster = self.starting_wal_end = None
        self.login_error = self.restored_segment = ""
        self._facts.forget_server()
        self.restored_lsn = 0
        self._has_responded = False
        self._recovery = None
        self._lock_wait = catalog_locks.LockWait()
        self.is_locked_out = self.started_sealed = False
        self.clear_observation()
        self._drop_connection()

    def is_starting(self) -> bool:
        """True if the server does not accept connections yet."""
        if self._has_responded:
            return False
        if self._postmaster_status() == "starting":
            return True
        # Without an upstream, nothing releases a replayed lock.
        return not self.config.passfile.exists() and self._check_replayed_lock()

    def _check_replayed_lock(self) -> bool:
        """Record and return whether this is a standby whose logins wait for a lock."""
        if waits := self.is_standby and catalog_locks.has_waiting_login(self.postmaster):
            self._record_lock_out()
        return waits

    def _record_lock_out(self) -> None:
        self._lock_wait.record()
        self.is_locked_out = True

    @property
    def is_standby(self) -> bool:
        """True until a promotion has ended recovery. This needs no session."""
        return (self.config.data_dir / "standby.signal").exists()

    @property
    def _is_sealed_and_locked(self) -> bool:
        return self.started_sealed and self.is_locked_out and self.is_standby

    @property
    def locked_wal_end(self) -> Position | None:
        """The final end of WAL of a standby that has to vote and be promoted without a session.
        Logins wait for a lock only once recovery is consistent."""
        return self.starting_wal_end if self._is_sealed_and_locked else None

    def expect_wal(self) -> None:
        """Forget the end of WAL that was read from the files, because more WAL may come."""
        if self._is_sealed_and_locked:
            self.clear_observation()
        self.started_sealed = False
        self.starting_wal_end = None

    async def last_startup_progress(self) -> float:
        """Return when the starting server last made progress."""
        recovery = self._recovery = self._recovery or Progress(self.postmaster, of_start=True)
        idle = await recovery.idle_for()
        return now() - idle

    def _postmaster_status(self) -> str:
        return postmaster_status(self.config.data_dir, self.postmaster)

    @property
    def session_fault(self) -> Fault | None:
        """The error that all new sessions fail with, according to the last login check."""
        error = self._facts.session_error
        return responsiveness.session_fault(error, now()) if error else None

    @property
    def login_hang(self) -> Fault | None:
        """The fault of a server that answers queries, but no logins."""
        return responsiveness.login_hang(self._facts)

    def clear_observation(self) -> None:
        """Discard the last observation, because the server has changed (by a promotion, say)."""
        self._last_observed = None
        self._walreceiver.forget_status()
        if self._pending_query is not None:
            self._pending_query[1].cancel()
            self._pending_query = None

    def _drop_connection(self) -> None:
        conn = self._conn
        self._conn = None
        if conn is None:
            return
        if self._in_use is conn:
            sql.hang_up(conn)
        else:
            conn.pgconn.finish()

    async def close(self) -> None:
        self.clear_observation()
        self._login.cancel()
        self._scram_keys.forget()
        self._drop_connection()

    async def check_login(self, timeout: float = BUSY_LIMIT) -> bool:
        """Try to log in. Return True if the server responds in time, even with a rejection. The new
        connection becomes the monitoring connection if there is none."""
        if self.is_starting():
            return False
        self._facts.login_began_at = asked_at = now()
        login = Login(self._scram_keys)
        try:
            conn = await self._log_in(login, timeout)
        except Unavailable as error:
            if self.is_starting():
                return False
            if login.met_lock and self._conn is None:
                self._record_lock_out()
            refuses = self._lock_wait.is_recent or await self._probe_failure(login)
            if self._facts.login_began_at != asked_at:
                return refuses  # A later login check has already updated the state.
            reason = self._facts.session_error.text if self._facts.session_error else error.reason
            self.login_error = reason if refuses else ""
            self._facts.login_unanswered = not refuses
        else:
            self.login_error = ""
            self._facts.login_unanswered = False
            self._facts.session_error = None
            if self.postmaster is None or (self._conn is not None and not self._conn.broken):
                self._scram_keys.learn_and_close(conn)
            else:
                self._drop_connection()
                self._conn = conn
                self.is_locked_out = False
        self._facts.login_took = now() - asked_at
        if self._facts.login_unanswered or self.postmaster is None:
            return False
        self._has_responded = True
        responsiveness.count_login_response(self._facts, asked_at, connected=self._conn is not None)
        return True

    async def _log_in(self, login: Login, timeout: float) -> sql.Connection:
        """Open a superuser's session, unless a replayed lock blocks it. Raises Unavailable."""
        connect = sql.connect(
            self.config.local,
            self.config.superuser,
            timeout=timeout,
            settings=catalog_locks.SESSION_SETTINGS,
            superuser=True,
            attempt=login.attempt,
        )
        if self._has_responded:
            return await connect
        task = asyncio.create_task(connect)
        try:
            while not (await asyncio.wait({task}, timeout=RESPONSE_TIMEOUT))[0]:
                if self._check_replayed_lock():
                    raise Unavailable("postgres", self._lock_wait.message)
            return task.result()
        finally:
            task.cancel()

    async def _probe_failure(self, login: Login) -> bool:
        """Record the error that all new sessions fail with, if any. Return True if the server
        responds, and is neither starting nor stopping.

        The server's first message shows what libpq does not: whether an error precedes
        authentication, and the error of a postmaster that cannot fork."""
        server = self.config.local
        user = self.config.superuser.user
        try:
            reply = await read_first_message(server, user, timeout=time_limit(RESPONSE_TIMEOUT))
        except OSError:
            return False
        since = self._facts.session_error.since if self._facts.session_error else now()
        early = fault_in(reply)
        error = early or login.fault
        self._facts.session_error = SessionError(error, since, not early) if error else None
        return not cannot_connect_now(reply)

    @contextlib.asynccontextmanager
    async def connection(self, *, sealed: bool = False) -> AsyncGenerator[sql.Connection]:
        """Lend out the monitoring connection, to one task at a time. Raises Unavailable.

        No WAL comes to release a lock on a `sealed` standby. A session that meets one there is
        closed, since its prepared status query would hide that the agent is locked out."""
        async with self._lock:
            self._conn_task = asyncio.current_task()
            if self._conn is None or self._conn.broken:
                recently = responsiveness.has_recent_login(self._facts, now())
                if not (recently and (self.login_error or self._postmaster_status() == "stopping")):
                    await self.check_login()
            conn = self._in_use = self._conn
            if conn is None or conn.broken:
                raise Unavailable("postgres", self.login_error or "the server does not respond")
            try:
                yield conn
            except (Unavailable, asyncio.CancelledError) as error:
                # The server may still be answering a query: the next user would read that answer.
                if self._conn is conn and (sealed or not catalog_locks.is_lock_timeout(error)):
                    self._conn = None
                raise
            finally:
                self._in_use = None
                if self._conn is conn and conn.info.dbname == sql.FALLBACK_DATABASE:
                    self._conn = None  # Nobody can copy template1 while a session is in it.
                if self._conn is not conn:
                    await sql.close(conn)

    async def value_if_connected(self, query: LiteralString) -> Any:
        """Return a quick query's value, or None if it fails or would need a login. Unlike other
        users of the connection, this one does not excuse a status query that has to wait."""
        if self._conn is None or self._conn.broken:
            return None
        self._extra_query = asyncio.current_task()
        with contextlib.suppress(Refused, Unavailable):
            async with self.connection() as conn:
                return await sql.value(conn, query, timeout=BUSY_LIMIT)
        return None

    async def observe(self) -> Postgres:
        """Return the server's current state. Never raises."""
        if self.postmaster is None:
            try:
                return await asyncio.to_thread(observe_stopped, self.config, self.control_file)
            except (Refused, Unavailable) as error:
                return Postgres(PgState.STOPPED, control_error=str(error))
        self._facts.postmaster_ran_before = self._facts.postmaster_ran_at
        self._start_login_check()
        responded_before = self._facts.responded_at
        seen = await self._poll()
        await self._check_cpu_limit()
        runs = self._check_postmaster() and not self._facts.login_unanswered
        self._time_login(self._facts.responded_at - responded_before if runs else 0.0)
        if self._is_sealed_and_locked and self._check_postmaster():
            seen = self._last_observed = await self._observe_without_session()
            self._facts.responded_at = now()
        elif seen is None or self._is_unresponsive(runs=runs):
            is_unknown = responsiveness.is_state_unknown(self._facts.responded_at, now())
            if self._last_observed is not None and not is_unknown:
                seen = self._last_observed
            elif self.is_starting():
                at = await self.last_startup_progress()
                return Postgres(PgState.STARTING, self.starting_wal_end, answered_at=at)
            else:
                wrote_wal_at = self._wal_writes.changed_at(self.config.data_dir)
                seen = Postgres(PgState.UNKNOWN, wrote_wal_at=wrote_wal_at)
        lock = self._lock_wait.message if self._conn is None else ""
        return replace(
            seen,
            answered_at=self._facts.responded_at,
            login_error=self.login_error or lock,
            postmaster_runs=runs,
        )

    async def _observe_without_session(self) -> Postgres:
        """Observe a sealed standby that keeps its agent out. It is starting until replay ends."""
        with contextlib.suppress(Refused, Unavailable):
            files = await asyncio.to_thread(observe_stopped, self.config, self.control_file)
            if (end := self.locked_wal_end) is not None:
                last = self._last_observed
                return Postgres(
                    PgState.STANDBY,
                    position=end,
                    replay_lsn=end.lsn,
                    system_id=files.system_id,
                    newest_history=files.newest_history,
                    promotion_steps=last.promotion_steps if last else 0,
                )
        return Postgres(PgState.STARTING)

    @property
    def problems(self) -> tuple[Problem, ...]:
        """What delays the responses of the running server."""
        found = {CATALOG_LOCKED: self._lock_wait.message, CPU_THROTTLED: self._cpu_limit.message}
        runs = self.postmaster is not None
        return tuple(Problem(kind=kind, text=text) for kind, text in found.items() if text and runs)

    async def _check_cpu_limit(self) -> None:
        self._cpu_limit.sample_routinely(self.postmaster)
        if self.postmaster is not None and self._cpu_limit.competes_with_agent(self.postmaster):
            await asyncio.to_thread(make_server_nicer, self.postmaster)

    def _start_login_check(self) -> None:
        """Start a login check, if one is due."""
        if self._conn is None or self._login.is_running:
            return
        state = self._postmaster_status()
        if state == "stopping" and self._facts.login_unanswered:
            self._drop_connection()  # A smart shutdown is in progress, and waits for all sessions.
            return
        ready = state == "ready"
        if responsiveness.is_login_due(self._facts, now(), ready=ready):
            self._login.start(self._require_login)

    async def _require_login(self) -> None:
        """Raise Unavailable unless a new login succeeds."""
        if not await self.check_login() or self.login_error:
            raise Unavailable("postgres", self.login_error or "the server does not respond")

    def _check_postmaster(self) -> bool:
        """Record and return whether the postmaster can run."""
        if runs := self.postmaster is not None and not liveness.is_stopped(self.postmaster):
            self._facts.postmaster_ran_at = now()
        return runs

    def _time_login(self, seconds: float) -> None:
        """Count these seconds, in which the server answered queries, against a pending login."""
        pending = self._login.is_running
        locked = self._lock_wait.is_recent
        if not responsiveness.may_login_hang(self._facts, login_pending=pending, locked=locked):
            self._facts.login_late_for = 0.0
        elif responsiveness.count_login_delay(self._facts, self._sample_load(), seconds):
            self._login.cancel()
            self._login.start(self._require_login)

    def _is_unresponsive(self, *, runs: bool) -> bool:
        """True if new clients get no response, although the server's status is known."""
        pending = self._login.is_running
        throttled = self._cpu_limit.is_saturated
        if responsiveness.excuse_throttling(self._facts, now(), runs=runs, throttled=throttled):
            return False
        at = self._sample_load() if pending else now()
        return responsiveness.is_unresponsive(self._facts, at, login_pending=pending)

    def _sample_load(self) -> float:
        """Record whether processes wait for a CPU, and return the time of that sample. This reads
        several files, so it is done only while a response is outstanding."""
        self._cpu_limit.sample(self.postmaster)
        busy = liveness.machine_is_busy() or self._cpu_limit.is_saturated
        at = now()
        if busy:
            self._facts.busy_at = at
        return at

    async def _poll(self) -> Postgres | None:
        """Return the status: the previous one if the query is merely delayed, None if it hangs."""
        since, query = self._pending_query or (now(), asyncio.create_task(self._query()))
        since = min(since, self._facts.queries_hang_since)
        self._pending_query = None
        try:
            await asyncio.wait({query}, timeout=RESPONSE_TIMEOUT)
            logs_in = not query.done() and self._conn is None and self._in_use is None
            if logs_in and await asyncio.to_thread(
                catalog_locks.has_waiting_login, self.postmaster
            ):
                self._record_lock_out()
                since = now()
        except asyncio.CancelledError:
            query.cancel()
            raise
        if query.done():
            self._facts.queries_hang_since = math.inf
            return None if query.cancelled() else query.result()
        frozen = self._in_use is not None and liveness.is_stopped(self._in_use.info.backend_pid)
        # A seal or a promotion uses the connection until replay is done: the query waits for that.
        queued = self._lock.locked() and self._conn_task not in (query, self._extra_query)
        at = self._sample_load()
        locked = self._lock_wait.is_recent
        if not responsiveness.excuse_late_query(
            self._facts, at, since, frozen=frozen, queued=queued, locked=locked
        ):
            query.cancel()
            if self._in_use is not None and self._conn_task is self._extra_query:
                self._drop_connection()
            return None
        self._pending_query = (since, query)
        return self._last_observed

    def record_replay_progress(self, status: status_queries.PgStatus) -> None:
        """Record replay progress before a promotion, or the others would elect another member."""
        self._facts.progressed_at = self._facts.responded_at = now()
        if self._last_observed is not None:
            self._last_observed = replace(self._last_observed, replay_lsn=status.replay_lsn)

    def record_promotion_progress(self) -> None:
        """Record progress in the end of recovery, which the other members must also see."""
        self._facts.progressed_at = self._facts.responded_at = now()
        if self._last_observed is not None:
            steps = self._last_observed.promotion_steps + 1
            self._last_observed = replace(self._last_observed, promotion_steps=steps)

    async def _query(self) -> Postgres | None:
        asked_at = now()
        try:
            try:
                status, end = await self._status()
            except Unavailable:
                # Somebody may have terminated the session: try once more on a new one.
                status, end = await self._status()
        except (Refused, Unavailable) as error:
            if not catalog_locks.is_lock_timeout(error):
                # If the server is alive but rejects the agent, only the last observation is known.
                return self._last_observed if self.login_error else None
            self._record_lock_out()
            seen = self._last_observed
        else:
            self.version = status.version
            self.loaded_at = status.loaded_at
            self._record_flush(status)
            self._walreceiver.record_receipt(status, asked_at)
            seen = self._standby(status, end) if status.in_recovery else self._primary(status)
            seen = self._last_observed = replace(seen, queried_at=asked_at)
            self.is_locked_out = False
        responsiveness.count_query_response(self._facts, asked_at)
        return seen

    async def _status(self) -> tuple[status_queries.PgStatus, Position | None]:
        async with self.connection() as conn:
            if self._login.is_running and not responsiveness.has_recent_login(self._facts, now()):
                await self._lock_wait.check(conn, timeout=BUSY_LIMIT)
            status = await status_queries.observe(conn, timeout=BUSY_LIMIT)
            await self._compare_settings(conn, status)
            end = self._unchanged_wal_end(status) or await self.wal_end(conn, status)
        self._complete_lsn = 0
        if end is not None and end.lsn > status.replay_lsn and status.walreceiver is not None:
            self._complete_lsn = end.lsn
            if not is_record_end(end.lsn):
                self._complete_lsn = await asyncio.to_thread(
                    recent_record_end, self.config.data_dir, end.timeline, end.lsn
                )
        return status, end

    def _unchanged_wal_end(self, status: status_queries.PgStatus) -> Position | None:
        """Return the last end of WAL, if this standby has replayed it and streams on from there."""
        receiver = status.stream
        last = self._last_observed
        if receiver is None or last is None or not last.streaming:
            return None
        if not self.restored_lsn <= status.receive_lsn == status.replay_lsn:
            return None
        end = Position(receiver.received_timeline, status.replay_lsn)
        return end if end == last.position else None

    def _record_flush(self, status: status_queries.PgStatus) -> None:
        """Record since when WAL has been waiting for a flush: the disk may be hanging."""
        pending = status.insert_lsn > status.flush_lsn
        if not pending or status.flush_lsn != self._pending_flush_lsn:
            self._pending_flush_lsn = status.flush_lsn if pending else 0
            self._facts.flush_waits_since = now() if self._pending_flush_lsn else math.inf

    async def _compare_settings(
        self, conn: sql.Connection, status: status_queries.PgStatus
    ) -> None:
        """Record whether replay has paused because the standby's settings are below the primary's.
        By then the control file has the primary's new values."""
        if not status.replay_paused:
            self._settings_too_low = False
        elif not self._settings_too_low and now() - self._compared_at >= COMPARE_SETTINGS_EVERY:
            self._compared_at = now()
            try:
                control = await asyncio.to_thread(self.config.control_data)
            except Refused, Unavailable:
                return  # The server itself has responded.
            minimums = control.standby_minimums
            self._settings_too_low = await config_queries.has_lower_setting(conn, minimums)

    def _primary(self, status: status_queries.PgStatus) -> Postgres:
        self.primary_flush_lsn = status.flush_lsn
        waited = self._waiting_xid
        self._waiting_xid = status.waiting_xid
        return Postgres(
            PgState.PRIMARY,
            position=Position(status.timeline, status.flush_lsn),
            replay_lsn=status.flush_lsn,
            walsenders=status.walsenders,
            commit_waits=0 < waited == status.waiting_xid,
            runs_subscriptions=status.runs_subscriptions,
            standby_names=status.synchronous_standby_names,
            system_id=str(status.system_identifier),
            started_at=status.started_at,
        )

    def _standby(self, status: status_queries.PgStatus, end: Position | None) -> Postgres:
        receiver = status.walreceiver
        if receiver is not None:
            self.upstream_lsn = max(self.upstream_lsn, receiver.sender_end)
        return Postgres(
            PgState.STANDBY,
            position=end,
            replay_lsn=status.replay_lsn,
            flushed_lsn=self._complete_lsn,
            streaming=self._walreceiver.is_streaming(status),
            upstream_timeline=receiver.received_timeline if receiver is not None else 0,
            replay_paused=status.replay_paused,
            needs_higher_parameters=self._settings_too_low,
            walsenders=status.walsenders,
            system_id=str(status.system_identifier),
            newest_history=newest_history(self.config.data_dir),
            started_at=status.started_at,
            replayed_at=status.replayed_at,
            wal_received_at=self._walreceiver.wal_received_at,
            has_restore_command=bool(self.config.restore_command),
        )

    async def wal_end(
        self,
        conn: sql.Connection,
        status: status_queries.PgStatus | None = None,
        *,
        max_records: int = 200,
    ) -> Position | None:
        """Return the end of a standby's last complete WAL record; None while that is unknown.

        If no record ends in the last pages, and replay is more than `max_records` behind, the
        result may include a partial record. WAL received since the start is past all local WAL,
        because recovery streams only after reading that.
        """
        if status is None:
            status = await status_queries.observe(conn)
        if not status.in_recovery:
            return None
        unread = status.receive_lsn == 0 or status.receive_lsn < self.restored_lsn
        if unread and now() - self.restored_at < RECOVERY_POLLS_WITHIN:
            return None
        if unread and not await status_queries.is_waiting_for_wal(conn):
            return None
        if unread:
            status = await status_queries.observe(conn)
        return await asyncio.to_thread(received_wal_end, self.config.data_dir, status, max_records)
