"""Tests pausing and resuming a real PgBouncer, with its watcher, the gate and PostgreSQL. A
stand-in for the agent requests the pauses."""

import asyncio
import re
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import psycopg
import pytest
from aiohttp import web

from pgregent.common.adapters.peers.auth import derive_key
from pgregent.common.adapters.peers.channel import PeerChannel
from pgregent.common.ports.peers import PeerEvent, SubscriberMessage
from pgregent.core.codec import decode, encode
from pgregent.core.routing.routes import Routes
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import PauseRequest, PoolerReport, Record
from pgregent.core.types.register import Incarnation, Register
from pgregent.entry import pgbouncer_lookup
from pgregent.entry.gate.proxy.server import Gate
from pgregent.member.server.conf.saved_passwords import _update_auth_file
from pgregent.postgres.connections.sql import Credentials
from tests.entry.gate.stage import rw_address
from tests.rigs.cluster.plain import PlainCluster, PlainServer
from tests.rigs.cluster.pooler import HOST, Pooler
from tests.rigs.cluster.processes import descendants, send
from tests.rigs.waiting import LIMIT_S, eventually

pytestmark = [pytest.mark.needs("pgbouncer"), pytest.mark.postgresql(18)]

FILE = """\
scope: demo
name: n1
local: {{path: /tmp/dcs.sqlite}}
restapi: {{listen: "127.0.0.1:{port}"}}
postgresql:
  listen: 127.0.0.1:5432
  data_dir: /data/n1
  authentication:
    superuser: {{username: postgres, password: secret}}
    replication: {{username: replicator, password: secret}}
"""
ME = Incarnation(name="n1", id="1")


class Primary:
    """Publishes `record` as an agent does, and keeps the watcher's last report."""

    def __init__(self) -> None:
        register = Register(
            seq=1,
            round=0,
            term=1,
            primary=ME,
            sync_sets=(),
            electing=False,
            system_id="1",
            terms=(),
        )
        self.record = Record(ME, 1, PgState.PRIMARY, register=register, serving=True, poolers=())
        self.report: PoolerReport | None = None
        self.channel = PeerChannel("n1", derive_key("secret", "demo"), self._on_event)

    def _on_event(self, event: PeerEvent) -> None:
        if isinstance(event, SubscriberMessage):
            self.report = decode(PoolerReport, event.payload, "the report")

    async def beat(self) -> None:
        while True:
            self.record = replace(self.record, beat=self.record.beat + 1)
            self.channel.publish(encode(self.record))
            await asyncio.sleep(0.02)

    def request(self, limit: float = 600.0) -> None:
        self.record = replace(self.record, pause=PauseRequest(self.record.beat, limit))

    def end(self, *, serving: bool = True) -> None:
        self.record = replace(self.record, pause=None, serving=serving)

    async def drained(self) -> None:
        assert self.record.pause is not None
        number = self.record.pause.number
        await eventually("drained", lambda: self.report and self.report.drained == number)

    async def reports(self, obstacle: str) -> None:
        await eventually(obstacle, lambda: self.report and obstacle in self.report.obstacle)
        assert self.report is not None and not self.report.drained


@dataclass
class Rig:
    primary: Primary
    pooler: Pooler
    gate: Gate
    routes: Routes

    async def connect(self) -> psycopg.AsyncConnection:
        conninfo = self.pooler.conninfo("postgres")
        return await psycopg.AsyncConnection.connect(conninfo, autocommit=True, connect_timeout=90)

    async def query(self) -> None:
        async with await self.connect() as conn:
            await conn.execute("SELECT 1")

    async def held_query(self) -> asyncio.Task[None]:
        """Start a query, and see it wait in PgBouncer."""
        task = asyncio.create_task(self.query())
        await eventually("a client waits", lambda: task.done() or self.count("cl_waiting"))
        assert not task.done()
        return task

    def count(self, column: str) -> int:
        return sum(row[column] for row in self.pooler.console("SHOW POOLS"))

    def pool_size(self) -> str:
        rows = self.pooler.console("SHOW CONFIG")
        return next(row["value"] for row in rows if row["key"] == "default_pool_size")

    async def pause(self, limit: float = 600.0) -> asyncio.Task[None]:
        self.primary.request(limit)
        await self.primary.drained()
        return await self.held_query()

    async def resumes(self, query: asyncio.Task[None]) -> None:
        await eventually("the client is served", query.done)
        query.result()


@pytest.fixture(scope="module")
def server(bin_dir: Path) -> Iterator[PlainServer]:
    with PlainCluster(bin_dir, nodes=1) as cluster:
        yield cluster.servers[0]


@pytest.fixture
async def rig(server: PlainServer, tmp_path: Path) -> AsyncIterator[Rig]:
    primary, gate, app = Primary(), Gate(hold_timeout=LIMIT_S), web.Application()
    app.add_routes(primary.channel.routes())
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, HOST, 0).start()
    await primary.channel.start()
    await gate.start((HOST, 0), (HOST, 0))
    gate.set_routes(routes := Routes(primary=(HOST, server.port), term=1))
    beats, file = asyncio.create_task(primary.beat()), tmp_path / "n1.yml"
    file.write_text(FILE.format(port=runner.addresses[0][1]))
    try:
        with Pooler([file], rw_address(gate)[1], {"postgres": server.password}) as pooler:
            await eventually("the watcher reports", lambda: primary.report)
            yield Rig(primary, pooler, gate, routes)
    finally:
        beats.cancel()
        await gate.close()
        await primary.channel.close()
        await runner.cleanup()


async def test_a_pause_waits_for_transactions_and_ends_when_a_primary_serves(rig: Rig) -> None:
    async with await rig.connect() as conn, conn.transaction():
        ((pid,),) = await (await conn.execute("SELECT pg_backend_pid()")).fetchall()
        rig.primary.request()
        await rig.primary.reports(f"process {pid} (user 'postgres', database 'postgres'")
    await rig.primary.drained()
    query = await rig.held_query()
    rig.pooler.pgbouncer.send_signal(signal.SIGSTOP)
    await rig.primary.reports("no answer")
    rig.pooler.pgbouncer.send_signal(signal.SIGCONT)
    await rig.primary.drained()
    rig.primary.end(serving=False)
    for _ in range(2):
        rig.primary.report = None
        await eventually("another report", lambda: rig.primary.report)
    assert not query.done()
    rig.primary.end()
    await rig.resumes(query)
    assert rig.pool_size() == "20"


@pytest.mark.timing
async def test_the_watcher_resumes_at_the_limit_although_the_primary_still_asks(rig: Rig) -> None:
    await rig.resumes(await rig.pause(limit=3.0))


async def test_a_pause_interrupts_no_login_and_refreshes_cached_parameters(
    rig: Rig, server: PlainServer
) -> None:
    await rig.query()
    rig.gate.set_routes(Routes(primary=None, term=2))
    await eventually("no server connection", lambda: not rig.pooler.console("SHOW SERVERS"))
    first = await rig.held_query()
    rig.primary.request()
    await rig.primary.reports("a server login has not finished")
    rig.gate.set_routes(rig.routes)
    await rig.primary.drained()
    await first
    with server.connect() as direct:
        direct.execute("ALTER ROLE postgres SET IntervalStyle = iso_8601")
    query = await rig.held_query()
    rig.primary.end()
    await rig.resumes(query)
    async with await rig.connect() as conn:
        assert conn.info.parameter_status("IntervalStyle") == "iso_8601"


@pytest.mark.timing
async def test_a_frozen_watcher_leaves_no_clients_paused(rig: Rig) -> None:
    query = await rig.pause()
    rig.pooler.watcher.send_signal(signal.SIGSTOP)
    await rig.resumes(query)
    rig.pooler.watcher.send_signal(signal.SIGCONT)
    query = await rig.pause()
    rig.primary.end()
    await rig.resumes(query)


async def test_a_killed_watcher_leaves_no_clients_paused(rig: Rig) -> None:
    pooler = rig.pooler
    query = await rig.pause()
    pooler.watcher.kill()
    await rig.resumes(query)
    assert rig.pool_size() == "20"

    pooler.start_watcher()
    query = await rig.pause()
    both = descendants(pooler.watcher.pid)
    send(both, signal.SIGSTOP)
    send(both, signal.SIGKILL)
    rig.primary.end()
    pooler.start_watcher()
    await rig.resumes(query)
    assert rig.pool_size() == "20"


async def test_an_operators_pause_stays_and_a_restarted_pgbouncer_is_paused(rig: Rig) -> None:
    pooler = rig.pooler
    pooler.console("PAUSE")
    query = await rig.pause()
    rig.primary.end()
    await eventually("the end", lambda: not rig.primary.report.drained)
    assert not rig.primary.report.obstacle
    pooler.console("RESUME")  # This fails unless PgBouncer is still paused.
    await rig.resumes(query)

    pooler.pgbouncer.kill()
    pooler.pgbouncer.wait(LIMIT_S)
    rig.primary.request()
    await rig.primary.drained()
    pooler.start_pgbouncer()
    await eventually("a pause", lambda: pooler.log("pgbouncer").count("PAUSE command") == 2)


async def test_pgbouncer_takes_the_password_that_an_agent_writes(rig: Rig) -> None:
    def logs_in() -> bool:
        with suppress(psycopg.OperationalError):
            psycopg.connect(rig.pooler.conninfo("postgres"), **login).close()
            return True
        return False

    login = {"password": "new", "dbname": "pgbouncer", "connect_timeout": 90}
    assert not logs_in()
    _update_auth_file(
        rig.pooler.base / "userlist.txt", Credentials(user="postgres", password="new")
    )
    await eventually("PgBouncer knows the new password", logs_in)


@pytest.mark.parametrize("has_query", [True, False], ids=["generated", "file-without-a-query"])
async def test_a_lookup_ignores_the_search_path_of_the_database(
    rig: Rig, server: PlainServer, has_query: bool
) -> None:
    """The database's own pg_authid and pg_shadow are empty, so a lookup there finds nobody."""
    pooler, name = rig.pooler, f"app_{has_query}".lower()
    login = {"user": name, "dbname": name, "password": "four", "connect_timeout": 90}

    def logs_in() -> bool:
        with suppress(psycopg.OperationalError):
            psycopg.connect(pooler.conninfo(name), **login).close()
            return True
        return False

    direct = {"host": HOST, "port": server.port, "user": "postgres", "password": server.password}
    with psycopg.connect(**direct, autocommit=True) as conn:
        conn.execute(f"CREATE ROLE {name} LOGIN PASSWORD 'four'".encode())
        conn.execute(f"CREATE DATABASE {name} OWNER {name}".encode())
        conn.execute(f"ALTER DATABASE {name} SET search_path = public, pg_catalog".encode())
    with psycopg.connect(**direct, dbname=name) as conn:
        for table in ("pg_authid", "pg_shadow"):
            conn.execute(f"CREATE TABLE public.{table} (LIKE pg_catalog.{table})".encode())

    file = pooler.base / "pgbouncer.ini"
    text = re.sub(r"(?m)^\* = .*", r"\g<0> auth_user=postgres", file.read_text())
    file.write_text(text if has_query else re.sub(r"(?m)^auth_query.*", "", text))
    pooler.watcher.terminate()
    await asyncio.to_thread(pooler.watcher.wait, LIMIT_S)
    pooler.console("RELOAD")
    if has_query:
        assert await asyncio.to_thread(logs_in)
        return
    pooler.start_watcher()
    for _ in range(2):
        await eventually(
            "the query is replaced", lambda: "OPERATOR" in str(pooler.console("SHOW CONFIG"))
        )
        assert await asyncio.to_thread(logs_in)
        pooler.console("RELOAD")


async def test_a_query_that_is_removed_later_is_replaced(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    pooler = rig.pooler
    monkeypatch.setattr(pgbouncer_lookup, "_CHECK_EVERY_S", 0.0)
    pooler.watcher.terminate()
    await asyncio.to_thread(pooler.watcher.wait, LIMIT_S)
    lookup = pgbouncer_lookup.UnsafeLookup(pooler.base / f".s.PGSQL.{pooler.port}")
    await lookup.replace()

    file = pooler.base / "pgbouncer.ini"
    file.write_text(re.sub(r"(?m)^auth_query.*", "", file.read_text()))
    await lookup.replace()
    pooler.console("RELOAD")
    assert "OPERATOR" not in str(pooler.console("SHOW CONFIG"))
    await lookup.replace()
    assert "OPERATOR" in str(pooler.console("SHOW CONFIG"))


@pytest.mark.parametrize(
    "query",
    [pgbouncer_lookup.QUERY, None, *pgbouncer_lookup.OUTDATED_QUERIES],
    ids=["generated", "default", "file-of-0.7", "advice-of-0.7"],
)
async def test_a_role_without_a_valid_password_gets_no_session(
    rig: Rig, server: PlainServer, query: str | None
) -> None:
    """The pool keeps its server connection, so PostgreSQL is not asked for another login."""
    pooler = rig.pooler
    name = f"app_{pooler.port}"

    def admitted_after(change: str) -> list[str]:
        with server.connect() as direct:
            direct.execute(f"ALTER ROLE {name} {change}".encode())
        admitted: list[str] = []
        for password in ("four", "five", "md5"):
            login = {"user": name, "password": password, "connect_timeout": 90}
            with suppress(psycopg.OperationalError):
                psycopg.connect(pooler.conninfo("postgres"), **login).close()
                admitted.append(password)
        return admitted

    with server.connect() as direct:
        direct.execute(f"CREATE ROLE {name} LOGIN".encode())
    file = pooler.base / "pgbouncer.ini"
    text = re.sub(r"(?m)^\* = .*", r"\g<0> auth_user=postgres", file.read_text())
    file.write_text(re.sub(r"(?m)^auth_query.*", f"auth_query = {query}" if query else "", text))
    pooler.pgbouncer.kill()
    pooler.pgbouncer.wait(LIMIT_S)
    pooler.start_pgbouncer()
    await eventually("a safe query", lambda: "random" in str(pooler.console("SHOW CONFIG")))

    for change, expected in (
        ("PASSWORD 'four'", ["four"]),
        ("VALID UNTIL 'yesterday'", []),
        ("VALID UNTIL 'infinity'", ["four"]),
        ("PASSWORD NULL", []),
        ("PASSWORD 'five'", ["five"]),
        ("NOLOGIN", []),
    ):
        assert await asyncio.to_thread(admitted_after, change) == expected, change
