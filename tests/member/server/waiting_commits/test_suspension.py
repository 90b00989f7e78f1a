"""Tests with real servers and their guards that no cancel request ends a commit's wait for a
standby, and that whatever may end that wait still does."""

import asyncio
import contextlib
import os
import signal
import subprocess
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import LiteralString

import psycopg
import pytest

from pgregent.common.adapters.faults import frozen
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.process.guard import suspension
from pgregent.member.server.process.guard_client import Guard
from pgregent.member.server.process.sessions import is_frozen
from pgregent.postgres.connections.sql import hang_up
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import NOBODY, Members, run, shown
from tests.rigs.postgresql.trio import label
from tests.rigs.waiting import eventually

INSERT = "INSERT INTO t VALUES (1)"
PROCEDURE = "CREATE PROCEDURE p() LANGUAGE plpgsql AS 'BEGIN INSERT INTO t VALUES (1); COMMIT; END'"
MANY = 1000


@dataclass
class Commit:
    conn: psycopg.AsyncConnection
    pid: int
    task: asyncio.Task[object]
    warnings: list[str]

    def is_pending(self, number: signal.Signals) -> bool:
        status = Path(f"/proc/{self.pid}/status").read_text()
        return bool(int(status.partition("ShdPnd:")[2].split()[0], 16) >> number - 1 & 1)

    async def is_suspended(self) -> None:
        await eventually("the backend is suspended", lambda: is_frozen(self.pid))

    async def cancel(self) -> None:
        await self.is_suspended()
        await self.conn.cancel_safe()
        await eventually("the request has arrived", lambda: self.is_pending(signal.SIGINT))

    async def succeeds(self) -> None:
        """PostgreSQL warns if a cancel request has ended the wait."""
        await eventually("the commit has ended", self.task.done)
        self.task.result()
        assert not self.warnings

    async def fails(self) -> None:
        await eventually("the commit has ended", self.task.done)
        assert isinstance(self.task.exception(), psycopg.OperationalError)


class Primary:
    def __init__(self, server: LocalServer) -> None:
        self.server = server
        self.commits: list[Commit] = []

    async def wait_for(self, names: str) -> None:
        await self.server.apply_names(names, checkpoint=True)
        await self.server.observe()

    async def connect(self, **options: str) -> psycopg.AsyncConnection:
        return await psycopg.AsyncConnection.connect(
            host="127.0.0.1",
            port=self.server.config.port,
            user=pg.SUPERUSER,
            password=pg.PASSWORD,
            dbname="postgres",
            autocommit=True,
            **options,
        )

    async def commit(self, *statements: LiteralString, **options: str) -> Commit:
        """Run the statements in a new session, without awaiting the last."""
        conn = await self.connect(**options)
        for statement in statements[:-1]:
            await conn.execute(statement)
        return self.send(conn, statements[-1])

    def send(self, conn: psycopg.AsyncConnection, statement: LiteralString) -> Commit:
        warnings: list[str] = []
        conn.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
        pid = conn.info.backend_pid
        task = asyncio.create_task(conn.execute(statement))
        self.commits.append(Commit(conn, pid, task, warnings))
        return self.commits[-1]

    async def still_waits(self, *commits: Commit) -> None:
        """The guard has had several turns once it has suspended and resumed another commit."""
        other = await self.commit("SELECT pg_logical_emit_message(true, 'test', '')")
        await other.is_suspended()
        await run(self.server, f"SELECT pg_terminate_backend({other.pid})")
        await other.fails()
        assert all(is_frozen(one.pid) and not one.task.done() for one in commits)

    async def close(self) -> None:
        for commit in self.commits:
            hang_up(commit.conn)
        await asyncio.gather(*(one.task for one in self.commits), return_exceptions=True)
        for commit in self.commits:
            await commit.conn.close()


def bootstrap(**parameters: int) -> dict[str, object]:
    return {"dcs": {"postgresql": {"parameters": {"max_prepared_transactions": 5, **parameters}}}}


@pytest.fixture
async def primary(members: Members, request: pytest.FixtureRequest) -> AsyncIterator[Primary]:
    """Its commits wait for a standby that does not exist. Its parameter has further settings."""
    server = await members.add("n1", bootstrap=bootstrap(**getattr(request, "param", {})))
    await members.start_primary(server)
    await server.admit()
    await run(server, "SET search_path = public", "CREATE TABLE t (i int)", PROCEDURE)
    await run(server, "SET search_path = public", "BEGIN", INSERT, "PREPARE TRANSACTION 'earlier'")
    made = Primary(server)
    await made.wait_for(NOBODY)
    yield made
    await made.close()


@pytest.mark.every_version
@pytest.mark.postgresql(15, 18)
async def test_no_cancel_request_ends_the_wait(primary: Primary) -> None:
    commits = [
        await primary.commit(INSERT),
        await primary.commit("BEGIN", "LISTEN news", "COMMIT", "BEGIN", INSERT, "COMMIT"),
        await primary.commit("BEGIN", INSERT, "PREPARE TRANSACTION 'later'"),
        await primary.commit("COMMIT PREPARED 'earlier'"),
    ]
    procedure = await primary.commit("CALL p()")
    for commit in (*commits, procedure):
        await commit.cancel()
    # None of these may wake a backend whose commit waits.
    await run(
        primary.server,
        "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'",
        f"SELECT pg_log_backend_memory_contexts({commits[0].pid})",
        "SET synchronous_commit = local",
        "NOTIFY news",
        "DO 'BEGIN FOR i IN 1..300 LOOP CREATE TEMP TABLE x (t text); DROP TABLE x; END LOOP; END'",
        "SELECT pg_reload_conf()",
        "CHECKPOINT",
    )
    await primary.still_waits(*commits, procedure)
    assert await shown(primary.server, "SELECT count(*) FROM public.t") == [(0,)]

    await primary.wait_for("")
    for commit in commits:
        await commit.succeeds()
    with contextlib.suppress(psycopg.errors.QueryCanceled):  # It goes on after its commit.
        await procedure.succeeds()
    assert not procedure.warnings
    assert await shown(primary.server, "SELECT count(*) FROM public.t") == [(4,)]


async def test_each_commit_is_resumed_at_its_own_level(primary: Primary, members: Members) -> None:
    await primary.wait_for("")
    standby = await members.add("n2", bootstrap=bootstrap())
    await run(primary.server, "SELECT pg_create_physical_replication_slot('n2')")
    await members.start_standby(standby, primary.server)
    await primary.wait_for(f'ANY 1 ("{label("n2")}")')
    await run(standby, "SELECT pg_wal_replay_pause()")
    await (await primary.commit(INSERT)).succeeds()
    [(receiver,)] = await shown(standby, "SELECT pid FROM pg_stat_wal_receiver")
    os.kill(receiver, signal.SIGSTOP)
    try:
        applied = await primary.commit("SET synchronous_commit = remote_apply", INSERT)
        written = await primary.commit("SET synchronous_commit = remote_write", INSERT)
        flushed = await primary.commit(INSERT)
        for commit in (applied, written, flushed):
            await commit.cancel()
    finally:
        os.kill(receiver, signal.SIGCONT)
    await written.succeeds()
    await flushed.succeeds()
    await (await primary.commit(INSERT)).succeeds()
    assert is_frozen(applied.pid) and not applied.task.done()
    await run(standby, "SELECT pg_wal_replay_resume()")
    await applied.succeeds()


@pytest.mark.parametrize("immediate", [False, True])
async def test_a_shutdown_reports_no_success(primary: Primary, immediate: bool) -> None:
    commit = await primary.commit(INSERT)
    await commit.cancel()
    await primary.server.stop(immediate)
    await commit.fails()
    assert primary.server.config.control_data().shut_down is not immediate


async def test_a_renewed_lease_resumes_no_waiting_commit(primary: Primary) -> None:
    server = primary.server
    postmaster = server.processes()[1]
    commit = await primary.commit(INSERT)
    await commit.cancel()
    await server.suspend_at(now())
    await eventually("the server is suspended", lambda: is_frozen(postmaster))
    await server.suspend_at(None)
    await primary.still_waits(commit)


async def test_no_backend_of_a_suspended_server_is_resumed(primary: Primary) -> None:
    server = primary.server
    postmaster = server.processes()[1]
    commit = await primary.commit(INSERT)
    await commit.is_suspended()
    await server.suspend_at(now())
    await eventually("the server is suspended", lambda: is_frozen(postmaster))
    os.kill(commit.pid, signal.SIGTERM)
    await asyncio.wait({commit.task}, timeout=20 * suspension.CHECK_EVERY_S)
    assert not commit.task.done()
    await server.suspend_at(None)
    await commit.fails()


async def test_the_guard_needs_no_agent(primary: Primary) -> None:
    server = primary.server
    before = await primary.commit(INSERT)
    await before.cancel()
    await server.close()
    after = await primary.commit(INSERT)
    await after.cancel()
    guard = await Guard.connect(server.config.state_dir)
    try:
        start = (await guard.status()).start
        assert not await guard.set_commits_settled(start, now())
        await primary.still_waits(before, after)
    finally:
        await guard.close()


async def test_a_backend_that_somebody_resumes_is_suspended_again(primary: Primary) -> None:
    commit = await primary.commit(INSERT)
    await commit.is_suspended()
    os.kill(commit.pid, signal.SIGCONT)
    await commit.cancel()
    await primary.still_waits(commit)


async def test_a_backend_that_was_stopped_elsewhere_is_resumed(primary: Primary) -> None:
    """While the guard is frozen, the backend finishes its commit, and is stopped again."""
    guard = primary.server.processes()[0]
    commit = await primary.commit(INSERT)
    await primary.still_waits(commit)
    with frozen([guard]):
        os.kill(commit.pid, signal.SIGCONT)
        await commit.conn.cancel_safe()
        await commit.task
        os.kill(commit.pid, signal.SIGSTOP)
        await commit.is_suspended()
    await eventually("it runs", lambda: not is_frozen(commit.pid))


async def test_the_end_of_a_drill_resumes_no_waiting_commit(primary: Primary) -> None:
    commit = await primary.commit(INSERT)
    await commit.cancel()
    with frozen([*primary.server.processes(), commit.pid]):
        pass
    await primary.still_waits(commit)


async def test_a_replication_connection_is_protected_too(primary: Primary) -> None:
    commit = await primary.commit(INSERT, replication="database")
    await commit.cancel()
    await primary.wait_for("")
    await commit.succeeds()


@pytest.mark.parametrize("primary", [{"max_connections": MANY + 20}], indirect=True)
async def test_a_thousand_waiting_sessions(primary: Primary) -> None:
    await primary.wait_for("")  # Otherwise the guard reads all titles while the sessions log in.
    sessions = [await primary.connect() for _ in range(MANY)]
    await primary.wait_for(NOBODY)
    commits = [primary.send(session, INSERT) for session in sessions]
    await eventually("all are suspended", lambda: all(is_frozen(one.pid) for one in commits))
    await run(
        primary.server,
        "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'",
    )
    await primary.still_waits(*commits)
    await primary.wait_for("")
    for commit in commits:
        await commit.succeeds()


@pytest.mark.parametrize("is_idle", [True, False])
async def test_only_the_sleep_on_the_latch_is_verified(primary: Primary, is_idle: bool) -> None:
    """A backend that waits for its client or for a lock, or that runs, must be resumed."""
    await primary.wait_for("")
    session = await primary.commit("SELECT" if is_idle else "DO 'BEGIN LOOP END LOOP; END'")
    state = "idle" if is_idle else "active"
    query = f"SELECT FROM pg_stat_activity WHERE pid = {session.pid} AND state = '{state}'"
    await eventually(f"it is {state}", lambda: shown(primary.server, query))
    os.kill(session.pid, signal.SIGSTOP)
    try:
        await session.is_suspended()
        title = Path(f"/proc/{session.pid}/cmdline").read_bytes().rstrip(b"\0 ")
        status = Path(f"/proc/{session.pid}/status").read_bytes()
        assert not suspension.Wait(session.pid, title, 0.0).sleeps_on_latch(status)
    finally:
        os.kill(session.pid, signal.SIGTERM)
        os.kill(session.pid, signal.SIGCONT)


def test_a_process_that_only_has_the_title_is_resumed() -> None:
    """Like a backend that waits for SyncRepLock, it sleeps elsewhere than on its latch."""
    title = "postgres: app shop [local] COMMIT waiting for 0/3000060"
    with subprocess.Popen([title], executable="cat", stdin=subprocess.PIPE) as process:
        commits = suspension.WaitingCommits(os.getpid(), lambda _: [process.pid], lambda: None)
        commits.set_settled(0.0)
        try:
            assert os.waitid(os.P_PID, process.pid, os.WCONTINUED).si_status == signal.SIGCONT
        finally:
            commits.end()
            process.kill()
