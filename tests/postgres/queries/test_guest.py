"""Tests the agent's sessions as guests in the databases of one real server."""

import asyncio
from collections.abc import AsyncGenerator, Iterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import psycopg
import pytest

from pgregent.common.ports.unchecked import Unchecked
from pgregent.core.errors import Unavailable
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.doctor.probes.databases import visit_databases
from pgregent.operations.doctor.probes.rotation import Rotation
from pgregent.postgres.connections import sql
from pgregent.postgres.queries.guest import GaveWay, Guest, Obstacle
from pgregent.postgres.queries.unlogged import find_unlogged_tables
from tests.operations.upgrade.check.examples import config_of
from tests.rigs.cluster.plain import PlainCluster
from tests.rigs.waiting import LIMIT_S, eventually

pytestmark = pytest.mark.postgresql(15)

_PARAMETERS = {
    "fsync": "off",
    "autovacuum": "off",
    "max_connections": "20",
}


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

    async def start_long_visit(self) -> asyncio.Task[Obstacle]:
        """Start a visit to `shop` that locks `orders`, and lasts until it has to give way."""

        async def stay() -> Obstacle:
            with pytest.raises(GaveWay) as gave_way:
                async with self.visit() as conn:
                    query = "SELECT pg_sleep(3600), count(*) FROM public.orders"
                    await sql.fetch(conn, query, timeout=LIMIT_S)
            return gave_way.value.obstacle

        task = asyncio.create_task(stay())
        await eventually("the query runs", lambda: task.done() or self.sleepers())
        assert not task.done(), task.result()
        return task

    def sleepers(self) -> list[int]:
        return self.run("postgres", "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'")

    @asynccontextmanager
    async def visit(self) -> AsyncGenerator[psycopg.AsyncConnection[Any]]:
        [oid] = self.run("postgres", "SELECT oid FROM pg_database WHERE datname = 'shop'")
        async with self.config.local_session() as watcher:
            guest = Guest(instance=self.config, watcher=watcher, settings={}, timeout=LIMIT_S)
            async with guest.visit(oid) as conn:
                yield conn


@pytest.fixture(scope="module")
def shared(bin_dir: Path) -> Iterator[Server]:
    """The embedded servers have no pg_stat_statements."""
    tracks = any(bin_dir.parent.glob("lib/**/pg_stat_statements.so"))
    parameters = {**_PARAMETERS, "shared_preload_libraries": "pg_stat_statements" if tracks else ""}
    with PlainCluster(bin_dir, 1, parameters, segment_mb=1) as cluster:
        made = Server(config_of(cluster.servers[0]))
        made.run("postgres", "CREATE ROLE tenant LOGIN PASSWORD 'tenant'")
        yield made


@pytest.fixture
def server(shared: Server) -> Iterator[Server]:
    """The server has a new database `shop` with the table `orders`."""
    shared.run("postgres", "CREATE DATABASE shop")
    shared.run("shop", "CREATE TABLE orders (id int)")
    yield shared
    for name in shared.run("postgres", "SELECT datname FROM pg_database WHERE oid >= 16384"):
        shared.run("postgres", f"DROP DATABASE {name} WITH (FORCE)")


async def test_the_probes_stay_out_of_pg_stat_statements(server: Server) -> None:
    server.run(
        "postgres", "CREATE EXTENSION pg_stat_statements", "SELECT pg_stat_statements_reset()"
    )
    await visit_databases(server.config, [], Rotation(), is_regular=True)
    tracked = server.run("postgres", "SELECT query FROM pg_stat_statements")
    assert tracked == ["SELECT pg_stat_statements_reset()"]


async def test_a_database_with_a_limit_is_entered_only_on_request_and_with_room(
    server: Server,
) -> None:
    server.run("postgres", "ALTER DATABASE shop CONNECTION LIMIT 3")
    server.run("postgres", "ALTER DATABASE shop SET session_preload_libraries = missing")
    unchecked: list[Unchecked] = []
    regular = await visit_databases(server.config, unchecked, Rotation(), is_regular=True)
    requested = await visit_databases(server.config, unchecked, Rotation(), is_regular=False)
    assert not regular.login_errors and [*requested.login_errors] == ["shop"]
    assert not unchecked
    server.run("postgres", "ALTER DATABASE shop RESET ALL")
    with server.connect("shop", "tenant"):
        await visit_databases(server.config, unchecked, Rotation(), is_regular=False)
    assert unchecked == [Unchecked(what='database "shop"', why=Obstacle.CROWDED.value)]


async def test_the_last_connections_are_left_to_the_application(server: Server) -> None:
    task = await server.start_long_visit()
    with ExitStack() as pool:
        for _ in range(14):  # Ordinary roles have 17, of which the agent has two.
            pool.enter_context(server.connect("shop", "tenant"))
        assert await task is Obstacle.CROWDED
        await eventually("the query has ended", lambda: not server.sleepers())
        unchecked: list[Unchecked] = []
        await visit_databases(server.config, unchecked, Rotation(), is_regular=True)
        assert [one.why for one in unchecked] == [Obstacle.CROWDED.value]


@pytest.mark.parametrize(
    ("database", "command", "obstacle"),
    [
        ("postgres", "ALTER DATABASE shop RENAME TO store", Obstacle.CHANGING),
        ("postgres", "CREATE DATABASE copy TEMPLATE shop", Obstacle.CHANGING),
        ("postgres", "DROP DATABASE shop", Obstacle.CHANGING),
        ("shop", "ALTER TABLE orders ADD added int", Obstacle.BLOCKING),
        ("shop", "CREATE INDEX CONCURRENTLY ON orders (id)", Obstacle.BLOCKING),
    ],
)
async def test_a_visit_gives_way_to_a_command(
    server: Server, database: str, command: str, obstacle: Obstacle
) -> None:
    task = await server.start_long_visit()
    await asyncio.to_thread(server.run, database, "SET lock_timeout = '60s'", command)
    assert await task is obstacle
    await eventually("the query has ended", lambda: not server.sleepers())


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

    create(range(10))
    churning = asyncio.create_task(asyncio.to_thread(churn))
    unchecked: list[Unchecked] = []
    try:
        while not churning.done():
            assert not (
                await visit_databases(server.config, unchecked, Rotation(), is_regular=True)
            ).login_errors
            assert not (await find_unlogged_tables(server.config)).failure
    finally:
        await churning
    assert not unchecked
