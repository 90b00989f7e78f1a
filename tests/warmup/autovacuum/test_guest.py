"""Tests the catch-up and doctor's probes as guests in the databases of one real server."""

import asyncio
import logging
import time
from collections.abc import AsyncGenerator, Awaitable, Iterator
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import psycopg
import pytest

from pgregent.core.errors import Refused, Unavailable
from pgregent.doctor.probes.databases import visit_databases
from pgregent.doctor.probes.rotation import Rotation
from pgregent.ports.unchecked import Unchecked
from pgregent.postgres.queries.guest import GaveWay, Guest, Obstacle
from pgregent.postgres.queries.unlogged import find_unlogged_tables
from pgregent.postgres.server_config import ServerConfig
from pgregent.warmup.autovacuum import catch_up
from pgregent.warmup.autovacuum.catch_up import CatchUp
from pgregent.warmup.pace import Interrupted, Pace
from tests.rigs.cluster.plain import PlainCluster
from tests.rigs.waiting import LIMIT_S, eventually
from tests.upgrade.check.examples import config_of

pytestmark = pytest.mark.postgresql(15)

_PARAMETERS = {
    "fsync": "off",
    "autovacuum": "off",
    "max_connections": "20",
}
_ROWS = "SELECT generate_series(1, 3000) AS id"
_ANALYZED = "SELECT relname FROM pg_stat_user_tables WHERE analyze_count + vacuum_count > 0"
_FUNCTION = """
CREATE OR REPLACE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql
AS $$ BEGIN {}; RETURN $1; END $$
"""


class Server:
    def __init__(self, config: ServerConfig) -> None:
        self.config = config

    def connect(self, database: str = "postgres", user: str = "") -> psycopg.Connection[Any]:
        login = self.config.superuser
        return psycopg.connect(
            host="127.0.0.1",
            port=self.config.port,
            user=user or login.user,
            password="tenant" if user else login.password,
            dbname=database,
            autocommit=True,
        )

    def run(self, database: str, *statements: str) -> list[Any]:
        """Return the first column of the last statement's rows."""
        with self.connect(database) as conn:
            last = [conn.execute(statement.encode()) for statement in statements][-1]
            return [row[0] for row in last.fetchall()] if last.description else []

    def add_table(self, name: str, code: str) -> None:
        """Add the most urgent table to `shop`. Its ANALYZE runs this code."""
        self.run(
            "shop",
            f"CREATE TABLE {name} WITH (autovacuum_analyze_threshold = 1) AS {_ROWS}",
            f"ALTER TABLE {name} SET (autovacuum_analyze_scale_factor = 0)",
            f"ALTER TABLE {name} SET (autovacuum_vacuum_cost_delay = 0.25)",
            _FUNCTION.format("NULL"),
            f"CREATE INDEX ON {name} (f(id))",
            _FUNCTION.format(code),
        )

    async def advance(self, work: CatchUp, pace: Pace | None = None) -> bool:
        return await work.advance(self.config, pace or Pace(share=1.0))

    async def start_slow_analyze(self, work: CatchUp, pace: Pace) -> asyncio.Task[bool]:
        self.add_table("slow", "PERFORM pg_sleep(3600)")
        task = asyncio.create_task(self.advance(work, pace))
        await eventually("ANALYZE runs", lambda: task.done() or self.sleepers())
        assert not task.done(), task.result()
        return task

    def sleepers(self) -> list[int]:
        return self.run("postgres", "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'")

    @asynccontextmanager
    async def visit(self) -> AsyncGenerator[psycopg.AsyncConnection[Any]]:
        [oid] = self.run("postgres", "SELECT oid FROM pg_database WHERE datname = 'shop'")
        async with self.config.local_session() as watcher:
            guest = Guest(config=self.config, watcher=watcher, settings={}, timeout=LIMIT_S)
            async with guest.visit(oid) as conn:
                yield conn


async def result_of(round_: Awaitable[bool]) -> bool:
    async with asyncio.timeout(LIMIT_S):
        return await round_


@pytest.fixture(scope="module")
def shared(bin_dir: Path) -> Iterator[Server]:
    """The embedded servers have no pg_stat_statements."""
    tracks = any(bin_dir.parent.glob("lib/**/pg_stat_statements.so"))
    parameters = {**_PARAMETERS, "shared_preload_libraries": "pg_stat_statements" if tracks else ""}
    with PlainCluster(bin_dir, 1, parameters, segment_mb=1) as cluster:
        made = Server(config_of(cluster.servers[0]))
        made.run("postgres", "CREATE ROLE tenant LOGIN PASSWORD 'tenant'")
        for database in ("postgres", "template1"):
            made.run(database, "VACUUM ANALYZE")
        yield made


@pytest.fixture
def server(shared: Server, caplog: pytest.LogCaptureFixture) -> Iterator[Server]:
    """The server has a new database `shop`, whose table `orders` is due."""
    caplog.set_level(logging.INFO, "pgregent")
    shared.run("postgres", "CREATE DATABASE shop")
    shared.run("shop", f"CREATE TABLE orders AS {_ROWS}")
    yield shared
    for name in shared.run("postgres", "SELECT datname FROM pg_database WHERE oid >= 16384"):
        shared.run("postgres", f"DROP DATABASE {name} WITH (FORCE)")


async def test_only_due_tables_are_analyzed_and_only_the_agents_log_shows_it(
    server: Server, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(catch_up, "_ROWS_AT_ONCE", 7)
    server.run(
        "shop",
        f"CREATE TABLE pinned WITH (autovacuum_analyze_threshold = 2000000000) AS {_ROWS}",
        f"CREATE TABLE exempt WITH (autovacuum_enabled = off) AS {_ROWS}",
        f"CREATE TABLE rewritten AS {_ROWS}",
        "VACUUM FULL ANALYZE rewritten",
    )
    server.run("shop", "SELECT pg_stat_reset()")
    server.run(
        "postgres", "CREATE EXTENSION pg_stat_statements", "SELECT pg_stat_statements_reset()"
    )
    assert await server.advance(CatchUp(time.time()))
    await visit_databases(server.config, [], Rotation(), is_regular=True)
    tracked = server.run("postgres", "SELECT query FROM pg_stat_statements")
    assert tracked == ["SELECT pg_stat_statements_reset()"]
    assert await eventually("the counts", lambda: server.run("shop", _ANALYZED)) == ["orders"]
    assert "analyzed 'public.orders' in database 'shop'" in caplog.messages


@pytest.mark.postgresql(18)
async def test_a_childs_pinned_statistics_stay_when_its_parent_is_analyzed(server: Server) -> None:
    pinned = "WITH (autovacuum_analyze_threshold = 2000000000)"
    server.run("shop", f"CREATE TABLE child () INHERITS (orders) {pinned}")
    assert await server.advance(CatchUp(time.time()))
    assert server.run("shop", _ANALYZED) == ["orders"]


async def test_a_database_with_a_limit_is_entered_only_on_request_and_with_room(
    server: Server, caplog: pytest.LogCaptureFixture
) -> None:
    server.run("postgres", "ALTER DATABASE shop CONNECTION LIMIT 3")
    server.run("postgres", "ALTER DATABASE shop SET session_preload_libraries = missing")
    unchecked: list[Unchecked] = []
    assert await server.advance(CatchUp(time.time()))
    assert [line for line in caplog.messages if "'shop'" in line and "connection limit" in line]
    regular = await visit_databases(server.config, unchecked, Rotation(), is_regular=True)
    requested = await visit_databases(server.config, unchecked, Rotation(), is_regular=False)
    assert not regular.login_errors and [*requested.login_errors] == ["shop"]
    assert not unchecked
    server.run("postgres", "ALTER DATABASE shop RESET ALL")
    with server.connect("shop", "tenant"):
        await visit_databases(server.config, unchecked, Rotation(), is_regular=False)
    assert unchecked == [Unchecked(what='database "shop"', why=Obstacle.CROWDED.value)]


async def test_the_last_connections_are_left_to_the_application(server: Server) -> None:
    work = CatchUp(time.time())
    task = await server.start_slow_analyze(work, Pace(share=1.0))
    with ExitStack() as pool:
        for _ in range(14):  # Ordinary roles have 17, of which the agent has two.
            pool.enter_context(server.connect("shop", "tenant"))
        assert not await result_of(task)
        await eventually("ANALYZE has ended", lambda: not server.sleepers())
        assert not await result_of(server.advance(work))
        unchecked: list[Unchecked] = []
        await visit_databases(server.config, unchecked, Rotation(), is_regular=True)
        assert [one.why for one in unchecked] == [Obstacle.CROWDED.value]


async def test_a_renamed_database_is_followed(server: Server) -> None:
    work = CatchUp(time.time())
    task = await server.start_slow_analyze(work, Pace(share=1.0))
    await asyncio.to_thread(server.run, "postgres", "ALTER DATABASE shop RENAME TO store")
    assert not await task
    server.run("store", "DROP TABLE slow")
    assert await server.advance(work)
    assert await eventually("the counts", lambda: server.run("store", _ANALYZED)) == ["orders"]


async def test_a_table_that_was_in_the_way_holds_up_no_other(server: Server) -> None:
    work = CatchUp(time.time())
    task = await server.start_slow_analyze(work, Pace(share=1.0))
    await asyncio.to_thread(server.run, "shop", "ALTER TABLE slow ADD added int")
    assert not await task
    pace = Pace(share=1.0)
    task = asyncio.create_task(server.advance(work, pace))
    await eventually("ANALYZE runs again", server.sleepers)
    began = pace.active_at
    await eventually("the round shows that it lives", lambda: pace.active_at > began, timeout=10)
    pace.ended.set()
    with suppress(Interrupted):
        assert not await result_of(task)
    await eventually("ANALYZE has ended", lambda: not server.sleepers())
    assert server.run("shop", _ANALYZED) == ["orders"]


async def test_a_locked_table_waits_and_one_that_was_analyzed_meanwhile_is_skipped(
    server: Server, caplog: pytest.LogCaptureFixture
) -> None:
    work = CatchUp(time.time())
    with server.connect("shop") as conn:
        conn.execute("BEGIN; LOCK orders")
        assert not await server.advance(work)
        conn.execute("COMMIT; ANALYZE orders")
    assert await server.advance(work)
    assert not [line for line in caplog.messages if "orders" in line]


async def test_a_failing_table_is_reported_without_its_data(server: Server) -> None:
    limit = "current_setting('vacuum_cost_delay')"
    role = "current_setting('session_replication_role')"
    code = f"IF {limit} = '250us' AND {role} = 'origin' THEN RAISE 'secret'; END IF"
    server.add_table("broken", code)
    work = CatchUp(time.time())
    for _ in range(2):
        with pytest.raises(Refused, match=r"public\.broken.*shop") as failure:
            await server.advance(work)
    assert "secret" not in str(failure.value)
    assert await eventually("the counts", lambda: server.run("shop", _ANALYZED)) == ["orders"]


async def test_a_failing_login_is_reported(server: Server) -> None:
    server.run("postgres", "ALTER DATABASE shop SET session_preload_libraries = missing")
    with pytest.raises(Refused, match=r"shop.*missing"):
        await server.advance(CatchUp(time.time()))


@pytest.mark.parametrize("is_dropped", [True, False])
async def test_a_session_that_is_ended_has_failed_unless_its_database_is_dropped(
    server: Server, is_dropped: bool
) -> None:
    with pytest.raises(GaveWay if is_dropped else Unavailable):
        async with server.visit() as conn:
            end = f"SELECT pg_terminate_backend({conn.info.backend_pid}, 60000)"
            server.run("postgres", "DROP DATABASE shop WITH (FORCE)" if is_dropped else end)
            raise Unavailable("postgres", "the session has ended")


async def test_databases_come_and_go_by_the_hundred(server: Server) -> None:
    def create(numbers: range) -> None:
        server.run("postgres", *(f"CREATE DATABASE d{n}" for n in numbers))

    def churn() -> None:
        """Each name is soon used for another database."""
        for n in range(100):
            name = f"d{n % 10}"
            rename = f"ALTER DATABASE {name} RENAME TO old"
            server.run("postgres", rename, f"DROP DATABASE old{' WITH (FORCE)' * (n % 2)}")
            create(range(n % 10, n % 10 + 1))

    async def catch_up_again() -> None:
        while not churning.done():
            await server.advance(CatchUp(time.time()), Pace(share=0.2))

    create(range(10))
    churning = asyncio.create_task(asyncio.to_thread(churn))
    catching_up = asyncio.create_task(catch_up_again())
    unchecked: list[Unchecked] = []
    try:
        while not churning.done():
            assert not (
                await visit_databases(server.config, unchecked, Rotation(), is_regular=True)
            ).login_errors
            assert not (await find_unlogged_tables(server.config)).failure
    finally:
        await asyncio.gather(churning, catching_up)
    assert not unchecked
