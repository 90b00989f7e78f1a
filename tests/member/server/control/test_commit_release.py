"""Tests on a real primary with a frozen checkpointer when the stand-in may confirm commits, and
what it leaves behind. test_busy_checkpointer.py has the same with standbys."""

import asyncio
import os
import signal
import threading
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any, LiteralString

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.server.conf import conf_files
from pgregent.member.server.conf.conf_files import RoleSettings
from pgregent.member.server.control import commit_release
from pgregent.member.server.control.commit_release import STAND_IN_NAMES, CommitRelease
from pgregent.member.server.local_server import LocalServer
from tests.rigs.postgresql.members import NOBODY, SMALL, Members, run, shown
from tests.rigs.waiting import LIMIT_S, eventually

COMMIT_WAITS = "SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
NOBODY_STREAMS = "SELECT WHERE NOT EXISTS (SELECT FROM pg_stat_replication)"
STUCK = Postgres(PgState.PRIMARY, commit_waits=True)
CALM = Postgres(PgState.PRIMARY)
STANDING_IN = Postgres(PgState.PRIMARY, standby_names=STAND_IN_NAMES)


class Primary:
    """A server whose commits wait until its checkpointer is thawed. It is also the observer of
    `release`, so that a test decides what that sees."""

    def __init__(self, server: LocalServer, frozen: list[int]) -> None:
        self.server = server
        self.config = server.config
        self.postmaster = server.processes()[1]
        self.frozen = frozen
        self.queries = 0
        self.clients: list[asyncio.Task[None]] = []
        self.reloads = 0
        self.can_reload = True
        observer: Any = self
        runner = Runner()
        self.release = CommitRelease(observer, runner, FileRunner("files"), self._reload)
        [self.work] = runner.work

    def connection(self) -> object:
        self.queries += 1
        return self.server.config.local_session()

    async def _reload(self) -> None:
        if not self.can_reload:
            raise Unavailable("guard", "does not answer")
        self.reloads += 1
        loaded_at = "SELECT pg_conf_load_time()"
        before = await shown(self.server, loaded_at)
        await run(self.server, "SELECT pg_reload_conf()")

        async def has_reloaded() -> bool:
            return await shown(self.server, loaded_at) != before

        await eventually("the postmaster has reloaded", has_reloaded)

    async def until(self, query: LiteralString) -> None:
        await eventually(query, lambda: shown(self.server, query))

    async def has_names(self, names: str) -> None:
        async def has_them() -> bool:
            return await shown(self.server, "SHOW synchronous_standby_names") == [(names,)]

        await eventually(f"the names are {names!r}", has_them)

    async def set_names(self, names: str) -> None:
        """Put a role into force as the agent does, but without a checkpoint."""
        self.release.forbid()
        conf_files.write_role(self.config, RoleSettings(names=names))
        await run(self.server, "SELECT pg_reload_conf()")
        await self.has_names(names)
        self.release.allow(RoleSettings(names=names))

    def commit(self) -> asyncio.Task[None]:
        """The record takes several messages to send."""
        message = "SELECT pg_logical_emit_message(true, 'test', repeat('x', 300000))"
        self.clients.append(asyncio.create_task(run(self.server, message)))
        return self.clients[-1]

    async def waiting_commit(self) -> asyncio.Task[None]:
        commit = self.commit()
        await self.until(COMMIT_WAITS)
        return commit

    async def stand_in(self) -> None:
        commit = await self.waiting_commit()
        self.release.start_due_task(STUCK)
        assert self.work.is_running
        await self.succeeds(commit)

    async def succeeds(self, commit: asyncio.Task[None]) -> None:
        await eventually("it has ended", lambda: commit.done() or not self.work.is_running)
        assert commit.done() and commit.result() is None

    async def is_idle(self) -> None:
        await eventually("the work has ended", lambda: not self.work.is_running)

    def thaw(self) -> None:
        for pid in self.frozen:
            os.kill(pid, signal.SIGCONT)


@pytest.fixture
async def primary(
    members: Members, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Primary]:
    """Its parameter is pg_hba, and makes the agent use the Unix socket."""
    monkeypatch.setattr(commit_release, "CHECK_EVERY", 0.02)
    monkeypatch.setattr(commit_release, "RETRY_AFTER", 0.0)
    monkeypatch.setattr(commit_release, "TIMEOUT", LIMIT_S)
    section: dict[str, object] = {}
    if hba := getattr(request, "param", None):
        parameters = {**SMALL, "unix_socket_directories": str(members.root)}
        section = {"parameters": parameters, "use_unix_socket": True, "pg_hba": hba}
    server = await members.add("n1", postgresql=section)
    await members.start_primary(server)
    await server.admit()
    await server.apply_names(NOBODY, checkpoint=True)
    # The background writer's records would push a stand-in on that lags behind.
    query = "SELECT pid FROM pg_stat_activity WHERE backend_type ~ 'checkpointer|background writer'"
    made = Primary(server, [int(str(pid)) for (pid,) in await shown(server, query)])
    await made.until("SELECT FROM pg_stat_activity WHERE wait_event = 'CheckpointerMain'")
    await made.until("SELECT FROM pg_stat_activity WHERE wait_event ~* '^bgwriter'")
    for pid in made.frozen:
        os.kill(pid, signal.SIGSTOP)
    made.clients.append(asyncio.create_task(run(server, "CHECKPOINT")))
    try:
        await made.until("SELECT FROM pg_stat_activity WHERE wait_event = 'CheckpointStart'")
        await made.set_names("")
        yield made
    finally:
        await made.set_names("")
        made.thaw()
        await asyncio.gather(*made.clients)


async def test_commits_are_confirmed_until_the_checkpointer_is_back(primary: Primary) -> None:
    release = primary.release
    await primary.stand_in()
    release.start_due_task(STANDING_IN)
    for _ in range(3):
        await primary.succeeds(primary.commit())
    assert await shown(
        primary.server, "SELECT FROM pg_stat_replication WHERE flush_lsn <= sent_lsn"
    )
    assert release.without_stand_in(STANDING_IN) == CALM

    primary.thaw()
    await primary.is_idle()
    assert not primary.work.has_failed and not release.names
    await primary.has_names("")
    await primary.until(NOBODY_STREAMS)


async def test_the_checkpointer_gets_the_first_chance_to_release_commits(
    primary: Primary, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(commit_release, "CHECK_EVERY", 3600.0)
    commit = await primary.waiting_commit()
    primary.release.start_due_task(STUCK)
    await primary.until(COMMIT_WAITS)
    primary.thaw()
    await primary.succeeds(commit)
    assert not primary.queries and not primary.reloads


async def test_the_stand_in_sleeps_until_wal_arrives(
    primary: Primary, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise each commit would wait for the next repetition, or a CPU would be kept busy."""
    earlier = set(threading.enumerate())
    await primary.stand_in()
    [thread] = [one for one in set(threading.enumerate()) - earlier if one.name == "commit-release"]
    monkeypatch.setattr(commit_release, "REPEAT_EVERY_MS", 3_600_000)
    for _ in range(3):
        await primary.succeeds(primary.commit())

    its_clock = time.pthread_getcpuclockid(thread.ident or 0)
    its_cpu, own_cpu = time.clock_gettime(its_clock), time.thread_time()
    for _ in range(10):
        await run(primary.server, "SELECT pg_sleep(0.02)")
    assert time.clock_gettime(its_clock) - its_cpu < (time.thread_time() - own_cpu) / 10


async def test_an_outdated_observation_does_not_replace_real_standbys(primary: Primary) -> None:
    """The names were still empty when it was made."""
    await primary.set_names('ANY 1 ("n2")')
    commit = await primary.waiting_commit()
    primary.release.start_due_task(STUCK)
    await eventually("it has decided", lambda: commit.done() or not primary.work.is_running)
    assert not commit.done() and not primary.work.has_failed
    assert not primary.reloads


async def test_nothing_is_changed_unless_a_commit_is_stuck(primary: Primary) -> None:
    release = primary.release
    release.start_due_task(STUCK)  # That commit has ended since.
    await primary.is_idle()
    assert not primary.work.has_failed

    await primary.waiting_commit()
    for seen in (CALM, replace(STUCK, standby_names=NOBODY)):
        release.start_due_task(seen)
        assert not primary.work.is_running
        assert release.without_stand_in(seen) == seen
    await release.close()
    assert not primary.reloads


async def test_new_names_end_the_stand_in_and_stay(primary: Primary) -> None:
    await primary.stand_in()
    await primary.set_names(NOBODY)
    assert not primary.work.is_running
    await primary.until(NOBODY_STREAMS)
    await primary.waiting_commit()
    await primary.release.close()
    assert primary.reloads == 1


async def test_the_core_sees_the_names_that_an_exited_server_has_left(primary: Primary) -> None:
    await primary.stand_in()
    primary.postmaster = None
    primary.release.start_due_task(STUCK)
    assert not primary.work.is_running
    assert primary.release.without_stand_in(STANDING_IN) == STANDING_IN


async def test_an_agent_that_exits_leaves_the_empty_names(primary: Primary) -> None:
    await primary.stand_in()
    await primary.release.close()
    assert primary.reloads == 2 and not primary.work.is_running
    await primary.has_names("")
    await primary.until(NOBODY_STREAMS)


async def test_a_lost_stream_is_reported_and_the_names_are_restored(
    primary: Primary, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first attempt to restore them fails too. The cause is what the operator needs to see."""
    await primary.stand_in()
    monkeypatch.setattr(commit_release, "CHECK_EVERY", 3600.0)
    queries = primary.queries
    for _ in range(3):
        await primary.succeeds(primary.commit())
    assert primary.queries <= queries + 1, "it does not pause between its checks"
    primary.can_reload = False
    await run(primary.server, "SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
    await primary.is_idle()
    assert primary.work.has_failed and "guard" not in primary.work.status.error

    primary.can_reload = True
    monkeypatch.setattr(commit_release, "CHECK_EVERY", 0.02)
    primary.release.start_due_task(STANDING_IN)
    assert primary.work.is_running
    await primary.is_idle()
    await primary.has_names("")


async def test_a_refused_login_is_reported_while_commits_wait(primary: Primary) -> None:
    wrong = replace(primary.config.replication, password="wrong")
    primary.config = replace(primary.config, replication=wrong)
    commit = await primary.waiting_commit()
    primary.release.start_due_task(STUCK)
    await primary.is_idle()
    assert primary.work.has_failed and not commit.done() and not primary.reloads
    primary.release.start_due_task(CALM)
    assert not primary.work.has_failed


async def test_the_names_stay_empty_if_the_stand_in_gets_no_thread(
    primary: Primary, monkeypatch: pytest.MonkeyPatch
) -> None:
    def start_thread(*_: object, **__: object) -> None:
        raise Refused("the process limit is reached")

    monkeypatch.setattr(commit_release, "start_thread", start_thread)
    await primary.waiting_commit()
    primary.release.start_due_task(STUCK)
    await primary.is_idle()
    assert "process limit" in primary.work.status.error and not primary.reloads
    await primary.until(NOBODY_STREAMS)


SESSIONS = ["local all all trust", "host all all 127.0.0.1/32 scram-sha-256"]


@pytest.mark.parametrize(
    ("primary", "is_over_tcp"),
    [
        ([*SESSIONS, "local replication all trust"], False),
        (["local replication all reject", *SESSIONS, "host replication all all trust"], True),
    ],
    indirect=["primary"],
    ids=["socket", "tcp"],
)
async def test_the_stand_in_connects_where_pg_hba_admits_it(
    primary: Primary, is_over_tcp: bool
) -> None:
    await primary.stand_in()
    query = "SELECT client_addr IS NOT NULL FROM pg_stat_replication"
    assert await shown(primary.server, query) == [(is_over_tcp,)]
