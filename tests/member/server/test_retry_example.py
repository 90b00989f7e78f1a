"""Tests the manual's example of safely retrying a transaction, on a real primary and standby."""

import asyncio
import signal
import time
from typing import Any

import psycopg
from psycopg.conninfo import make_conninfo

from tests.rigs.hosts.page import recipe
from tests.rigs.postgresql.pg import PASSWORD, SUPERUSER, Servers, eventually


async def test_a_retry_does_the_work_once_and_waits_for_a_standby(servers: Servers) -> None:
    primary = await servers.primary("n1")
    await primary.execute(recipe("applications.md", "Retry safely", "CREATE TABLE"))
    await primary.execute("CREATE TABLE payments (amount int)")
    await primary.execute("ALTER SYSTEM SET synchronous_standby_names = 'n2'")
    primary.stop()
    await primary.start()
    example: dict[str, Any] = {"psycopg": psycopg, "time": time}
    exec(recipe("applications.md", "Retry safely", "def run_once"), example)
    dsn = make_conninfo(
        host="127.0.0.1", port=primary.port, dbname="postgres", user=SUPERUSER, password=PASSWORD
    )

    def pay(connection: psycopg.Connection) -> None:
        connection.execute("INSERT INTO payments VALUES (5)")

    request = asyncio.create_task(asyncio.to_thread(example["run_once"], dsn, "order 1", pay))

    async def waiting(other_than: object = 0) -> list[tuple[object, ...]]:
        assert not request.done(), "the request ended although no standby has its commit"
        query = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND pid <> %s"
        return await primary.execute(query, other_than)

    [(first,)] = await eventually("the commit waits", waiting)
    await primary.execute("SELECT pg_terminate_backend(%s)", first)
    await eventually("the retry waits", lambda: waiting(first))
    assert await primary.execute("TABLE payments") == [(5,)], "the failed commit is visible"
    standby = await servers.standby("n2", primary)
    await request
    primary.stop(signal.SIGQUIT)
    await standby.execute("SELECT pg_promote()")
    assert await standby.execute("TABLE payments") == [(5,)]
