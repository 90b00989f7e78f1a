"""Simulates what an agent sees of the faults in sickness.py, and which of its steps need a login.

It follows postgres/monitor, and notices each condition as late as the real monitor might.
"""

from dataclasses import replace
from typing import TYPE_CHECKING

from pgregent.core.errors import Refused, Unavailable
from pgregent.core.fitness.responsiveness import SessionError, session_fault
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.core.timing import LOGIN_EVERY, RESPONSE_TIMEOUT
from pgregent.core.types.observation import PgState, Postgres, Problem, Stuck
from pgregent.core.types.problem_kinds import (
    CATALOG_LOCKED,
    CPU_THROTTLED,
    LOCALE_MISSING,
    TABLESPACE_STALLED,
)
from tests.rigs.sim.fake_postgres import Server
from tests.rigs.sim.port import UNOPENED_AFTER, Port
from tests.rigs.sim.world import Work

if TYPE_CHECKING:
    from tests.rigs.sim.node import Node

LOGIN_TIMEOUT = 10.0
"""A step waits this many seconds for its login."""
NOTICED_AFTER = {CPU_THROTTLED: 2.0, LOCALE_MISSING: 5.0, TABLESPACE_STALLED: 40.0}
"""An agent needs this many seconds to report each of these problems."""
STUCK_AFTER = 8.0
"""An agent needs this many seconds to notice that a standby is stuck."""
CANNOT_FORK = "could not fork new process for connection"
LOCKED = "sessions wait for a lock on a system catalog"
CLONE_ERROR = "pg_basebackup: could not open file: Permission denied"


class SickPort(Port):
    """Extends Port so that new logins can fail while the agent's open connection still works."""

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        self._connected_to: Server | None = None
        self._began = self.world.now
        self._login_due = 0.0
        self._login_error = ""
        self._fails_since = 0.0
        self._started_sealed: tuple[Server | None, int] | None = None
        """This is the server that the agent started without an upstream, and its end of WAL
        then."""
        self._stuck_since = float("inf")

    def gone(self) -> None:
        super().gone()
        self._login_due, self._login_error, self._stuck_since = 0.0, "", float("inf")

    def _is_connected(self, server: Server) -> bool:
        if server.accepts_logins:
            self._connected_to = server
        return self._connected_to is server

    def _is_locked_out(self, server: Server) -> bool:
        is_alone = server.state is PgState.STANDBY and server.upstream is None
        return not self._is_connected(server) and is_alone and server.is_locked

    def _is_sealed(self, server: Server) -> bool:
        return self._started_sealed == (server, server.disk.end)

    def look(self) -> Postgres:
        """Observe the server, and report a standby that has been stuck for long enough, as
        server/monitor/stuck_standby.py does."""
        seen, server, now = self._observe(), self.node.server, self.world.now
        if server is None or server.state is not PgState.STANDBY or not server.answers:
            return seen
        streams = server.receiver is not None
        is_out = server.is_locked and not self._is_connected(server) and not self._is_sealed(server)
        is_idle = is_out and not self.node.tablespace_hangs
        is_stuck = is_idle or (server.startup_is_stopped and not streams)
        self._stuck_since = min(self._stuck_since, now) if is_stuck else float("inf")
        if now - self._stuck_since < STUCK_AFTER:
            return seen
        return replace(seen, stuck=Stuck("the standby is stuck", server.disk.position, streams))

    def _observe(self) -> Postgres:
        seen, server, now = super().look(), self.node.server, self.world.now
        if server is None or seen.state not in (PgState.PRIMARY, PgState.STANDBY):
            return seen
        self._check_login(server)
        error, problems = self._login_error, (*seen.problems, *self._problems())
        seen = replace(seen, problems=problems, postmaster_runs=server.answers)
        if self._is_locked_out(server):
            end = server.disk.position if now - self._fails_since >= UNOPENED_AFTER else None
            if end is not None and self._is_sealed(server):
                return replace(seen, login_error=LOCKED, queried_at=0.0)
            return Postgres(
                PgState.STARTING, end, answered_at=self._fails_since, starts_as_standby=True
            )
        if not self._is_connected(server):
            return Postgres(
                PgState.UNKNOWN,
                answered_at=seen.answered_at,
                login_error=error,
                postmaster_runs=server.answers,
                problems=problems,
            )
        if error == CANNOT_FORK:
            failure = SessionError(error, self._fails_since, after_authentication=False)
            seen = replace(seen, fault=session_fault(failure, now), login_error=error)
        return replace(seen, wal_received_at=server.wal_received_at)

    def _check_login(self, server: Server) -> None:
        now = self.world.now
        if now >= self._login_due:
            error = CANNOT_FORK if not server.can_fork else LOCKED if server.is_locked else ""
            if error != self._login_error:
                self._login_error, self._fails_since = error, now
            self._login_due = now + (RESPONSE_TIMEOUT if error else LOGIN_EVERY)

    def _problems(self) -> list[Problem]:
        node = self.node
        began = {
            CPU_THROTTLED: node.throttled_since,
            LOCALE_MISSING: node.lacks_locale_since,
            TABLESPACE_STALLED: node.tablespace_hangs_since,
        }
        locked = [Problem(kind=CATALOG_LOCKED, text=LOCKED)] if self._login_error == LOCKED else []
        return locked + [
            Problem(kind=kind, text=kind.replace("_", " "))
            for kind, since in began.items()
            if self.world.now - max(since, self._began) >= NOTICED_AFTER[kind]
        ]

    def _running(self) -> Server:
        server = super()._running()
        needs_no_session = self._is_locked_out(server) and self._is_sealed(server)
        if not needs_no_session and not self._is_connected(server):
            raise Unavailable("postgres", LOCKED if server.can_fork else CANNOT_FORK)
        return server

    def start(
        self, label: str, names: str, upstream: str | None, standby: bool, deadline: float | None
    ) -> Work:
        yield from super().start(label, names, upstream, standby, deadline)
        self._started_sealed = None if upstream else (self.node.server, self.node.disk.end)

    def _reconfigure(self, label: str, names: str, upstream: str | None) -> Work:
        if upstream is not None:
            self._started_sealed = None
        yield from super()._reconfigure(label, names, upstream)

    def _log_in(self) -> Work:
        until = self.world.now + LOGIN_TIMEOUT
        while not (server := super()._running()).accepts_logins:
            if not server.can_fork or self.world.now > until:
                raise Unavailable("postgres", LOCKED if server.can_fork else CANNOT_FORK)
            yield 0.05

    def _wait_for_tablespace(self, node: Node) -> Work:
        """Wait while a tablespace of the node hangs, because a checkpoint syncs every
        tablespace."""
        while node.tablespace_hangs:
            yield 0.1

    def apply_names(self, names: str, checkpoint: bool, all_walsenders: bool = False) -> Work:
        if checkpoint or all_walsenders or names == placeholder_names():
            yield from self._reconfigure("", names, None)
            yield from self._log_in()
        if checkpoint:
            yield from self._wait_for_tablespace(self.node)
        yield from super().apply_names(names, checkpoint, all_walsenders)

    def barrier(self, names: str) -> Work:
        yield from self._log_in()
        yield from super().barrier(names)

    def checkpoint(self) -> Work:
        yield from self._log_in()
        yield from self._wait_for_tablespace(self.node)
        yield from super().checkpoint()

    def prepare_rewind(self, source: str) -> Work:
        yield from self._wait_for_tablespace(self.node.cluster[source])
        return (yield from super().prepare_rewind(source))

    def prepare_clone(self, source: str, of: str = "", term: int = 0) -> Work:
        donor = self.node.cluster[of or source]
        yield from self._wait_for_tablespace(donor)
        if self.node.clones_fail:
            yield self.world.between(0.05, 0.6)
            donor.say("a clone fails after its checkpoint")
            raise Refused(CLONE_ERROR)
        yield from super().prepare_clone(source, of, term)
