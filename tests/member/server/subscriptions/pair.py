"""A publisher, and a member's server that subscribes to it."""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import psycopg
import pytest
from psycopg.conninfo import make_conninfo
from psycopg.sql import Identifier, quote

from pgregent.member.server.local_server import LocalServer
from tests.member.server.monitor.liveness_helpers import primary
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import Members

_WORKER = """
CREATE FUNCTION worker() RETURNS text LANGUAGE sql AS $$
    SELECT pg_catalog.pg_advisory_xact_lock_shared(1);
    SELECT pg_catalog.pg_stat_clear_snapshot();
    SELECT CASE WHEN relid IS NOT NULL THEN 'table' WHEN received_lsn IS NULL THEN 'parallel'
                ELSE 'apply' END
    FROM pg_catalog.pg_stat_subscription WHERE pid = pg_catalog.pg_backend_pid()
$$"""
_ORDERS = """
CREATE TABLE orders (
    key int PRIMARY KEY, worker text DEFAULT worker(), pid int DEFAULT pg_backend_pid(),
    level text DEFAULT current_setting('synchronous_commit'))"""
"""Each row records the worker that has stored it. That waits while a session has the advisory lock
1."""


@asynccontextmanager
async def session(
    port: int, database: str = "postgres"
) -> AsyncGenerator[psycopg.AsyncConnection[Any]]:
    """Yield a session whose commits wait for no standby."""
    async with await psycopg.AsyncConnection.connect(
        conninfo(port, dbname=database, options="-c synchronous_commit=local"),
        autocommit=True,
        client_encoding="utf8",
    ) as conn:
        yield conn


def conninfo(port: int, **changed: str) -> str:
    login = {"user": pg.SUPERUSER, "password": pg.PASSWORD, "dbname": "postgres", **changed}
    return make_conninfo("", host="127.0.0.1", port=port, **login)


@dataclass
class Pair:
    publisher: pg.Pg
    server: LocalServer

    async def sql(self, query: str, database: str = "postgres") -> list[tuple[Any, ...]]:
        """Run a statement on the subscriber."""
        async with session(self.server.config.port, database) as conn:
            cursor = await conn.execute(query.encode())
            return await cursor.fetchall() if cursor.description else []

    async def publish(self, count: int = 1) -> int:
        """Commit so many rows in one transaction, and return the last key."""
        await self.publisher.execute(
            "INSERT INTO orders SELECT (SELECT count(*) FROM orders) + generate_series(1, %s::int)",
            count,
        )
        return int(str((await self.publisher.execute("SELECT count(*) FROM orders"))[0][0]))

    async def subscribe(self, options: str = "enabled = true", source: str = "") -> None:
        """Create the subscription `orders`."""
        source = quote(source or conninfo(self.publisher.port))
        await self.sql(
            f"CREATE SUBSCRIPTION orders CONNECTION {source} PUBLICATION orders WITH ({options})"
        )

    async def add_disabled(self, name: str, level: str = "off", database: str = "postgres") -> None:
        await self.sql(
            f"CREATE SUBSCRIPTION {Identifier(name).as_string()}"
            f" CONNECTION {quote(conninfo(self.publisher.port))} PUBLICATION orders"
            f" WITH (connect = false, slot_name = NONE, synchronous_commit = '{level}')",
            database,
        )

    async def configure(self, **changed: Any) -> None:
        await self.server.reconfigure(config_with(self.server.config, **changed))

    async def observe_until[T](self, what: str, condition: Callable[[], Awaitable[T]]) -> T:
        """Let the agent's tasks run until the condition is true."""

        async def attempt() -> T:
            await self.server.observe()
            return await condition()

        return await pg.eventually(what, attempt)

    async def has_levels(self, *levels: str) -> None:
        """Wait until the subscriptions, the oldest first, have these values."""

        async def is_so() -> bool:
            found = await self.sql("SELECT subsynccommit FROM pg_subscription ORDER BY oid")
            return found == [(level,) for level in levels]

        await self.observe_until(f"synchronous_commit is {levels}", is_so)

    async def stored(self, key: int) -> tuple[Any, ...]:
        """Wait for a row, and return its worker's kind, pid and synchronous_commit. The agent's
        tasks do not run meanwhile."""
        query = f"SELECT worker, pid, level FROM orders WHERE key = {key}"
        return (await pg.eventually(f"row {key} arrives", lambda: self.sql(query)))[0]

    async def is_synchronized(self) -> None:
        query = "SELECT 1 FROM pg_subscription_rel WHERE srsubstate = 'r'"
        await pg.eventually("the table is synchronized", lambda: self.sql(query))

    async def problems(self, kind: str) -> list[str]:
        return [one.text for one in (await self.server.observe()).problems if one.kind == kind]

    async def is_free_of(self, kind: str) -> None:
        async def is_so() -> bool:
            return not await self.problems(kind)

        await pg.eventually(f"{kind} ends", is_so)


@pytest.fixture
async def pair(members: Members, servers: pg.Servers) -> Pair:
    """The member is a synchronous primary without a standby to wait for, and no subscription."""
    publisher = await servers.primary("p", wal_level="logical", logical_decoding_work_mem="64kB")
    await publisher.execute("CREATE TABLE orders (key int PRIMARY KEY)")
    await publisher.execute("CREATE PUBLICATION orders FOR TABLE orders")
    made = Pair(publisher, await primary(members))
    await made.sql(f"{_WORKER}; {_ORDERS}")
    await made.configure(is_synchronous=True)
    return made
