"""Tests on a real standby which sessions its agent ends to move the readers elsewhere."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path

import psycopg
import pytest

from pgregent.postgres.connections import sql
from tests.rigs.postgresql.members import run, shown
from tests.rigs.postgresql.pg import ADMIN
from tests.rigs.postgresql.trio import real_standbys, real_trio
from tests.rigs.waiting import eventually

pytestmark = pytest.mark.postgresql(14, 19)

READER = sql.Credentials(user="reader", password="reads")
SET_UP = "CREATE TABLE public.orders (); CREATE ROLE reader LOGIN PASSWORD 'reads'"


async def keep_busy(conn: sql.Connection) -> None:
    with pytest.raises(psycopg.OperationalError):
        while True:
            await conn.execute("SELECT pg_sleep(0.01)")


async def check_pool_with_transactions(
    sessions: dict[str, sql.Connection], leave: Callable[[str], Awaitable[None]]
) -> None:
    """A superuser's session leaves although its last statement is COMMIT."""
    await sessions["superuser's transactions"].execute("SELECT * FROM public.orders")
    await sessions["second pool"].execute("SELECT * FROM public.orders")
    await leave("second pool")  # The look that ends this one has also seen the other.
    await sessions["superuser's transactions"].execute("COMMIT")
    await leave("superuser's transactions")


async def test_only_old_sessions_that_are_idle_and_take_no_backup_are_ended(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio, AsyncExitStack() as stack:
        primary, standby, _ = await real_standbys(trio)
        await run(primary, SET_UP)
        await eventually(
            "the role is replayed",
            lambda: shown(standby, "SELECT 1 FROM pg_roles WHERE rolname = 'reader'"),
        )
        sessions: dict[str, sql.Connection] = {}

        async def connect(name: str, role: sql.Credentials, *statements: str) -> sql.Connection:
            server = sql.Server("127.0.0.1", standby.config.port)
            session = sql.session(server, role, timeout=5, application_name=name)
            conn = sessions[name] = await stack.enter_async_context(session)
            for statement in statements:
                await conn.execute(statement.encode())
            return conn

        async def leave(*names: str) -> None:
            """Wait until these sessions have ended, and check that all others are left."""
            leaving = {sessions.pop(name).pgconn.backend_pid for name in names}

            async def pids() -> set[int]:
                return {pid for (pid,) in await shown(standby, "SELECT pid FROM pg_stat_activity")}

            async def have_left() -> bool:
                standby.end_idle_readers(begun_before)
                return not leaving & await pids()

            await eventually(f"{names} have ended", have_left)
            left = await pids()
            assert [
                name for name, one in sessions.items() if one.info.backend_pid not in left
            ] == []

        start = "pg_backup_start('test', true)"
        stop = "pg_backup_stop(false)"
        if (standby.version() or 0) < 150000:
            start = "pg_start_backup('test', true, false)"
            stop = "pg_stop_backup(false, false)"
        await connect("idle", READER, "SELECT 1")
        await connect("in a transaction", READER, "BEGIN", "SELECT 1")
        await connect("pg_dumpall", READER)
        await connect("pgregent", READER)
        await connect("superuser's pool", ADMIN, "SELECT 1")
        await connect("superuser's transactions", ADMIN, "BEGIN")
        await connect("second pool", ADMIN)
        await connect("pgBackRest [backup]", ADMIN)
        await connect("script", ADMIN, f"SELECT {start}")
        unseen = ("quiet script", "keeps alive", "reads catalogs")
        for name in unseen:
            await connect(name, ADMIN, f"SELECT {start}", "SELECT 1")
        await connect("receiver", ADMIN.for_replication("database"))
        busy = await connect("busy", READER)
        begun_before = time.time()
        await connect("later", READER, "SELECT 1")
        async with asyncio.TaskGroup() as group:
            group.create_task(keep_busy(busy))
            await leave("idle", "busy")

        for name in ("script", "pgBackRest [backup]", "receiver", "superuser's pool"):
            await sessions[name].execute("SELECT * FROM public.orders")
        await sessions["keeps alive"].execute("SELECT 1")
        await sessions["reads catalogs"].execute("SELECT count(*) FROM pg_stat_all_tables")
        await sessions["in a transaction"].execute("COMMIT")
        await leave("superuser's pool", "in a transaction")
        await check_pool_with_transactions(sessions, leave)
        for name in ("script", *unseen):
            await sessions[name].execute(f"SELECT {stop}".encode())
