"""Tests the gate, which is the built-in entry point, against real PostgreSQL 15 and against small
TCP servers."""

import asyncio
import contextlib
import ctypes
import os
import resource
import shutil
import signal
import socket
import struct
import subprocess
import time
from collections.abc import AsyncGenerator, Generator, Iterator
from dataclasses import asdict
from pathlib import Path
from typing import Any, cast

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from pgregent.core.errors import Refused
from pgregent.core.routing.routes import Address, Routes
from pgregent.entry.gate.proxy import protocol
from pgregent.entry.gate.proxy.server import Gate
from tests.entry.gate.stage import (
    LOOPBACK,
    SSL_REQUEST,
    TLS_RECORD,
    Raw,
    Staging,
    kind,
    ro_address,
    rw_address,
    startup,
    within,
)
from tests.rigs.cluster.plain import as_postgres, own
from tests.rigs.places import make_directory
from tests.rigs.ports import free_port
from tests.rigs.waiting import LIMIT_S, eventually, until

BULK_BYTES = 50_000_000

pytestmark = [
    pytest.mark.event_loops("asyncio", "uvloop"),
    pytest.mark.postgresql(18),
]


# --- servers -----------------------------------------------------------------------------------


class Postgres:
    """A PostgreSQL of the tests' own."""

    def __init__(self, bin_dir: Path, folder: Path) -> None:
        self.data = folder / "data"
        self.address = (LOOPBACK, free_port())
        self.bin_dir = bin_dir
        self._as = asdict(as_postgres())
        own(folder)
        self._run(bin_dir / "initdb", "-D", self.data, "-A", "trust", "-U", "postgres", "--no-sync")
        self._process: subprocess.Popen[Any] | None = None

    def _run(self, *command: object) -> None:
        subprocess.run(
            [str(part) for part in command],
            check=True,
            capture_output=True,
            timeout=LIMIT_S,
            cwd=self.data.parent,
            **self._as,
        )

    def start(self) -> None:
        settings = {
            "port": self.address[1],
            "listen_addresses": LOOPBACK,
            "unix_socket_directories": self.data,
            "fsync": "off",
        }
        options = [text for name, value in settings.items() for text in ("-c", f"{name}={value}")]
        with (self.data.parent / "log").open("ab") as log:
            self._process = subprocess.Popen(
                [str(self.bin_dir / "postgres"), "-D", str(self.data), *options],
                stdout=log,
                stderr=log,
                cwd=self.data,
                **self._as,
            )
        until("PostgreSQL starts", lambda: self.sql("SELECT 1"), ignoring=psycopg.OperationalError)

    def stop(self) -> None:
        if self._process is not None:
            self._process.send_signal(signal.SIGQUIT)
            self._process.wait(LIMIT_S)

    def dsn(self, address: Address, **more: str) -> str:
        wanted = {"user": "postgres", "dbname": "postgres", "connect_timeout": "90"} | more
        return make_conninfo(host=address[0], port=str(address[1]), **wanted)

    def sql(self, *statements: str) -> list[tuple[Any, ...]]:
        """Run these, bypassing the gate; returns the rows of the last one."""
        with psycopg.connect(self.dsn(self.address), autocommit=True) as connection:
            cursor = connection.cursor()
            for statement in statements:
                cursor.execute(statement.encode())
            return cursor.fetchall() if cursor.description else []

    @contextlib.contextmanager
    def with_ssl(self) -> Generator[None]:
        key, certificate = self.data / "server.key", self.data / "server.crt"
        self._run(
            *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"),
            *("-subj", "/CN=localhost", "-keyout", key, "-out", certificate),
        )
        key.chmod(0o600)
        self.sql("ALTER SYSTEM SET ssl = on", "SELECT pg_reload_conf()")
        try:
            self._wait_for_ssl("require")
            yield
        finally:
            self.sql("ALTER SYSTEM RESET ssl", "SELECT pg_reload_conf()")
            self._wait_for_ssl("disable")

    def _wait_for_ssl(self, mode: str) -> None:
        def is_applied() -> bool:
            with psycopg.connect(self.dsn(self.address, sslmode=mode)) as connection:
                shown = connection.execute("SHOW ssl").fetchone()
            return shown == (("on",) if mode == "require" else ("off",))

        until("the reload has changed `ssl`", is_applied, ignoring=psycopg.OperationalError)


@pytest.fixture(scope="module")
def postgres(bin_dir: Path) -> Iterator[Postgres]:
    folder = make_directory("gate-")
    server = None
    try:
        server = Postgres(bin_dir, folder)
        server.start()
        yield server
    finally:
        if server is not None:
            server.stop()
        shutil.rmtree(folder)


Connection = psycopg.AsyncConnection[tuple[Any, ...]]


async def connect(postgres: Postgres, address: Address, **more: str) -> Connection:
    dsn = postgres.dsn(address, **more)
    return await within(psycopg.AsyncConnection.connect(dsn, autocommit=True))


# --- routing -----------------------------------------------------------------------------------


async def test_routes_to_the_primary_and_to_the_least_loaded_standby(stage: Staging) -> None:
    s = await stage()
    primary, one, two = [await s.fake(name) for name in ("primary", "one", "two")]
    s.gate.set_routes(Routes(primary=primary.address, term=1, standbys=(one.address, two.address)))
    assert await (await s.raw()).welcome() == "primary"
    names = [await (client := await s.raw(ro=True)).welcome() for _ in range(4)]
    assert sorted(names) == ["one", "one", "two", "two"]
    client.writer.close()
    await eventually("a session ends", lambda: s.gate.sessions == 4)
    assert await (await s.raw(ro=True)).welcome() == names[3]
    assert s.gate.sessions == 5 and s.gate.held == 0


async def test_read_only_falls_back_to_the_primary(stage: Staging) -> None:
    s = await stage()
    primary = await s.fake("primary")
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    assert await (await s.raw(ro=True)).welcome() == "primary"
    s.gate.set_routes(Routes(primary=primary.address, term=1, standbys=((LOOPBACK, free_port()),)))
    assert await (await s.raw(ro=True)).welcome() == "primary", "the standby refuses"


async def test_a_host_name_is_resolved(stage: Staging) -> None:
    s = await stage()
    primary = await s.fake("primary")
    s.gate.set_routes(Routes(primary=("localhost", primary.address[1]), term=1))
    assert await (await s.raw()).welcome() == "primary"


async def test_postgres_through_the_gate(stage: Staging, postgres: Postgres) -> None:
    s = await stage()
    s.gate.set_routes(Routes(primary=postgres.address, term=1))
    async with await connect(postgres, rw_address(s.gate)) as connection:
        cursor = await connection.execute("SELECT inet_server_port()")
        assert await cursor.fetchone() == (postgres.address[1],)
        assert s.gate.sessions == 1
    await eventually("no session is left", lambda: s.gate.sessions == 0)
    with pytest.raises(psycopg.OperationalError, match='database "nowhere" does not exist'):
        await connect(postgres, rw_address(s.gate), dbname="nowhere")


async def test_an_error_arrives_though_the_server_hangs_up_behind_it(stage: Staging) -> None:
    s = await stage()
    primary = await s.fake("primary", "rejects")
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    for _ in range(50):
        assert b"C28P01" in await within((await s.raw()).reader.read())
    await eventually("no session is left", lambda: s.gate.sessions == 0)


async def test_a_taken_port_is_refused() -> None:
    with socket.create_server((LOOPBACK, 0)) as taken:
        gate = Gate()
        with pytest.raises(Refused, match=f"{taken.getsockname()[1]}.*[Aa]ddress already in use"):
            await gate.start((LOOPBACK, 0), taken.getsockname())


# --- holding -----------------------------------------------------------------------------------


async def test_holds_until_a_primary_comes(stage: Staging, postgres: Postgres) -> None:
    s = await stage()
    s.gate.set_routes(Routes(primary=None, term=1, reason="An election runs."))
    work = asyncio.ensure_future(connect(postgres, rw_address(s.gate)))
    await eventually("the client is held", lambda: s.gate.held == 1)
    s.gate.set_routes(Routes(primary=postgres.address, term=2))
    async with await within(work):
        assert s.gate.held == 0


async def test_holds_while_the_primary_refuses(stage: Staging) -> None:
    s = await stage()
    port = free_port()
    s.gate.set_routes(Routes(primary=(LOOPBACK, port), term=1))
    clients = [await s.raw() for _ in range(20)]
    await eventually("all are held", lambda: s.gate.held == 20)
    await s.fake("late", port=port)
    assert {await client.welcome() for client in clients} == {"late"}


@pytest.mark.parametrize("behaviour", ["closes", "starting"])
async def test_many_held_clients_retry_one_at_a_time(stage: Staging, behaviour: str) -> None:
    s = await stage()
    primary = await s.fake("primary", behaviour)
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    clients = [await s.raw() for _ in range(100)]
    await eventually("all are held", lambda: s.gate.held == 100)
    before, began = primary.connections, time.monotonic()
    await eventually("ten more attempts", lambda: primary.connections >= before + 10)
    assert time.monotonic() - began >= 9 * 0.025
    primary.behaviour = "echo"
    assert {await client.welcome() for client in clients} == {"primary"}


async def test_a_held_client_leaves_a_silent_primary_for_the_next(stage: Staging) -> None:
    s = await stage()
    frozen, other = await s.fake("frozen", "silent"), await s.fake("other")
    s.gate.set_routes(Routes(primary=frozen.address, term=1))
    client = await s.raw()
    await eventually("the attempt arrives", lambda: frozen.received)
    s.gate.set_routes(Routes(primary=None, term=1))
    await eventually("the attempt is called back", lambda: not frozen.writers)
    assert s.gate.held == 1
    s.gate.set_routes(Routes(primary=other.address, term=2))
    assert await client.welcome() == "other"


async def test_a_client_that_leaves_while_held_is_dropped(stage: Staging) -> None:
    s = await stage()
    clients = [await s.raw() for _ in range(5)]
    await eventually("all are held", lambda: s.gate.held == 5)
    for client in clients:
        client.writer.close()
    await eventually("no client is held", lambda: s.gate.held == 0)


@pytest.mark.parametrize("sslmode", ["disable", "prefer"])
async def test_hold_timeout_as_a_client_sees_it(
    stage: Staging, postgres: Postgres, sslmode: str
) -> None:
    s = await stage(hold_timeout=0.3)
    s.gate.set_routes(Routes(primary=None, term=1, reason="Node b is not reachable."))
    with pytest.raises(psycopg.OperationalError, match=r"FATAL.*Node b is not reachable") as caught:
        await connect(postgres, rw_address(s.gate), sslmode=sslmode)
    assert "held for 0.3 s" in str(caught.value)
    assert s.gate.held == 0


async def test_without_a_hold_a_healthy_primary_is_reached(stage: Staging, postgres) -> None:
    s = await stage(hold_timeout=0, connect_timeout=30)
    s.gate.set_routes(Routes(primary=postgres.address, term=1))
    async with await connect(postgres, rw_address(s.gate)) as connection:
        assert await (await connection.execute("SELECT 1")).fetchall() == [(1,)]


async def test_hold_timeout_carries_57p03(stage: Staging) -> None:
    s = await stage(hold_timeout=0.2)
    s.gate.set_routes(Routes(primary=(LOOPBACK, free_port()), term=1))
    for opening in (startup(), SSL_REQUEST):
        client = await s.raw(opening)
        if opening is SSL_REQUEST:
            assert await within(client.reader.readexactly(1)) == b"N"
            client.writer.write(startup())
        error = await within(client.reader.read())
        assert error[:1] == b"E" and b"SFATAL\0" in error and b"C57P03\0" in error
        assert b"Connection refused" in error


async def test_libpq_tries_its_next_host_after_57p03(stage: Staging, postgres: Postgres) -> None:
    s = await stage(hold_timeout=0.2)
    hosts = {"host": f"{LOOPBACK},{LOOPBACK}"}
    ports = f"{rw_address(s.gate)[1]},{postgres.address[1]}"
    dsn = make_conninfo(postgres.dsn(postgres.address), **hosts, port=ports)
    async with await within(psycopg.AsyncConnection.connect(dsn)) as connection:
        assert connection.info.port == postgres.address[1]


# --- cutting -----------------------------------------------------------------------------------


async def test_another_term_cuts_and_no_primary_does_not(stage: Staging) -> None:
    s = await stage()
    old, new = await s.fake("old"), await s.fake("new")
    s.gate.set_routes(Routes(primary=old.address, term=1))
    client = await s.raw()
    await client.welcome()
    s.gate.set_routes(Routes(primary=None, term=1, reason="An election runs."))
    client.writer.write(b"still here")
    assert await client.until(b"here")
    s.gate.set_routes(Routes(primary=old.address, term=1))
    client.writer.write(b"still here")
    assert await client.until(b"here"), "it resumed in the same term"
    s.gate.set_routes(Routes(primary=new.address, term=2))
    assert await client.closed()
    await eventually("the sessions are closed", lambda: not old.writers and s.gate.sessions == 0)
    again = await s.raw()
    assert await again.welcome() == "new"
    s.gate.set_routes(Routes(primary=new.address, term=3))
    assert await again.closed(), "the same server in another term"


async def test_read_only_sessions_end_with_their_standby(stage: Staging) -> None:
    s = await stage()
    primary, one, two = [await s.fake(name) for name in ("primary", "one", "two")]
    s.gate.set_routes(Routes(primary=primary.address, term=1, standbys=(one.address,)))
    on_one = await s.raw(ro=True)
    assert await on_one.welcome() == "one"
    s.gate.set_routes(Routes(primary=primary.address, term=1, lagging=(one.address,)))
    assert await (await s.raw(ro=True)).welcome() == "primary"
    s.gate.set_routes(Routes(primary=one.address, term=2, standbys=(two.address,)))
    on_one.writer.write(b"promoted")
    assert await on_one.until(b"promoted")
    s.gate.set_routes(Routes(primary=two.address, term=3))
    assert await on_one.closed()


async def test_psycopg_session_is_cut_in_the_middle_of_a_query(
    stage: Staging, postgres: Postgres
) -> None:
    s = await stage()
    s.gate.set_routes(Routes(primary=postgres.address, term=1))
    connection = await connect(postgres, rw_address(s.gate))
    work = asyncio.ensure_future(connection.execute("SELECT pg_sleep(60)"))
    await eventually("the query runs", lambda: postgres.sql(SLEEPERS) == [(1,)])
    s.gate.set_routes(Routes(primary=(LOOPBACK, free_port()), term=2))
    with pytest.raises(psycopg.OperationalError):
        await within(work)
    await connection.close()
    postgres.sql(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query LIKE '%pg_sleep(60)'"
    )


SLEEPERS = "SELECT count(*)::int FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(60)'"


async def test_a_server_that_dies_closes_its_clients(stage: Staging) -> None:
    s = await stage()
    primary = await s.fake()
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    client = await s.raw()
    await client.welcome()
    await primary.stop()
    assert await client.closed()
    await eventually("no session is left", lambda: s.gate.sessions == 0)


# --- cancel requests ---------------------------------------------------------------------------


async def cancelled(postgres: Postgres, connection: Connection) -> None:
    """Cancel as libpq 17 and later do, with the connection's own sslmode."""
    work = asyncio.ensure_future(connection.execute("SELECT pg_sleep(60)"))
    await eventually("the query runs", lambda: postgres.sql(SLEEPERS) == [(1,)])
    await connection.cancel_safe()
    with pytest.raises(psycopg.errors.QueryCanceled):
        await within(work)
    await connection.execute("SELECT 1")


@contextlib.asynccontextmanager
async def psql_sleeping(
    postgres: Postgres, address: Address, sslmode: str = "prefer"
) -> AsyncGenerator[asyncio.subprocess.Process]:
    """A psql that cancels at SIGINT as libpq before 17 does: in the clear, on one connection."""
    await eventually("no query runs", lambda: postgres.sql(SLEEPERS) == [(0,)])
    process = await asyncio.create_subprocess_exec(
        *(str(postgres.bin_dir / "psql"), "-X", "-d", postgres.dsn(address, sslmode=sslmode)),
        *("-c", "SELECT pg_sleep(60)"),
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        await eventually("the query runs", lambda: postgres.sql(SLEEPERS) == [(1,)])
        yield process
        process.send_signal(signal.SIGINT)
        _, errors = await within(process.communicate())
        assert b"canceling statement due to user request" in errors
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()


async def test_cancel_on_the_read_write_port(stage: Staging, postgres: Postgres) -> None:
    s = await stage()
    s.gate.set_routes(Routes(primary=postgres.address, term=1))
    async with await connect(postgres, rw_address(s.gate)) as connection:
        await cancelled(postgres, connection)
    async with psql_sleeping(postgres, rw_address(s.gate)):
        pass
    async with psql_sleeping(postgres, rw_address(s.gate)):
        s.gate.set_routes(Routes(primary=None, term=1))


@pytest.mark.parametrize("sslmode", ["disable", "prefer"])
async def test_cancel_on_the_read_only_port_finds_its_standby(
    stage: Staging, postgres: Postgres, sslmode: str
) -> None:
    s = await stage()
    other = await s.fake("other", "refuses TLS")
    s.gate.set_routes(Routes(primary=None, term=1, standbys=(postgres.address,)))
    async with await connect(postgres, ro_address(s.gate), sslmode=sslmode) as connection:
        s.gate.set_routes(Routes(primary=None, term=1, standbys=(other.address, postgres.address)))
        await cancelled(postgres, connection)
    s.gate.set_routes(Routes(primary=None, term=1, standbys=(postgres.address,)))
    async with psql_sleeping(postgres, ro_address(s.gate), sslmode):
        s.gate.set_routes(Routes(primary=None, term=1, standbys=(other.address, postgres.address)))
    assert {kind(packet) for packet in other.received} <= {protocol.Kind.NEGOTIATION}
    assert len(other.received) == (sslmode == "prefer")


async def test_cancel_finds_a_long_key_that_comes_in_pieces(stage: Staging) -> None:
    s = await stage()
    one, two = await s.fake("one"), await s.fake("two")
    s.gate.set_routes(Routes(primary=None, term=1, standbys=(one.address, two.address)))
    names = {await (await s.raw(ro=True)).welcome() for _ in range(2)}
    assert names == {"one", "two"}
    request = struct.pack("!II", 8 + len(two.key), 80877102) + two.key
    assert await (await s.raw(request, ro=True)).closed()
    assert request in two.received and request not in one.received
    unknown = request[:-1] + bytes([request[-1] ^ 1])
    assert await (await s.raw(unknown, ro=True)).closed()
    assert unknown in one.received and unknown in two.received


@pytest.mark.needs("openssl")
@pytest.mark.postgresql(15)  # The embedded one has no TLS.
async def test_cancel_of_a_tls_session_reaches_its_standby(
    stage: Staging, postgres: Postgres
) -> None:
    s = await stage()
    other = await s.fake("other")
    with postgres.with_ssl():
        s.gate.set_routes(Routes(primary=None, term=1, standbys=(postgres.address,)))
        async with psql_sleeping(postgres, ro_address(s.gate), "require"):
            s.gate.set_routes(
                Routes(primary=None, term=1, standbys=(other.address, postgres.address))
            )
        # As libpq 17 and later do it: the request is under TLS, too.
        s.gate.set_routes(Routes(primary=None, term=1, standbys=(postgres.address,)))
        ro = ro_address(s.gate)
        async with await connect(postgres, ro, sslmode="require") as connection:
            s.gate.set_routes(
                Routes(primary=None, term=1, standbys=(other.address, postgres.address))
            )
            await cancelled(postgres, connection)
    assert other.connections == 1


async def test_tls_clients_go_to_the_standby_with_tls_sessions(stage: Staging) -> None:
    """It may be a cancel request, and nobody on the way can read whose it is."""
    s = await stage()
    one, two = [await s.fake(name, "takes TLS") for name in ("one", "two")]
    both = Routes(primary=None, term=1, standbys=(one.address, two.address))
    s.gate.set_routes(both)
    clients = [await s.raw(SSL_REQUEST, ro=True) for _ in range(10)]
    assert {await client.until(b"S") for client in clients} == {b"S"}
    assert (one.connections, two.connections) == (10, 0)
    s.gate.set_routes(Routes(primary=None, term=1, standbys=(two.address,)))
    assert all([await client.closed() for client in clients])
    moved = [await s.raw(SSL_REQUEST, ro=True) for _ in range(3)]
    assert {await client.until(b"S") for client in moved} == {b"S"}
    s.gate.set_routes(both)
    await (await s.raw(TLS_RECORD, ro=True)).until(b"S")
    assert (one.connections, two.connections) == (10, 4)


async def test_standbys_without_tls_share_the_clients_that_ask_for_it(stage: Staging) -> None:
    s = await stage()
    one, two = [await s.fake(name, "has no TLS") for name in ("one", "two")]
    s.gate.set_routes(Routes(primary=None, term=1, standbys=(one.address, two.address)))
    names: list[str] = []
    for _ in range(8):
        client = await s.raw(SSL_REQUEST, ro=True)
        assert await client.until(b"N") == b"N"
        client.writer.write(startup())
        names.append(await client.welcome())
    assert sorted(names) == ["one"] * 4 + ["two"] * 4


# --- TLS ---------------------------------------------------------------------------------------


@pytest.mark.needs("openssl")
@pytest.mark.postgresql(15)  # The embedded one has no TLS.
async def test_ssl_request_passes_through(stage: Staging, postgres: Postgres) -> None:
    s = await stage()
    s.gate.set_routes(Routes(primary=postgres.address, term=1))
    with pytest.raises(psycopg.OperationalError, match="server does not support SSL"):
        await connect(postgres, rw_address(s.gate), sslmode="require")
    async with await connect(postgres, rw_address(s.gate), sslmode="prefer") as connection:
        assert not connection.pgconn.ssl_in_use
    with postgres.with_ssl():
        async with await connect(postgres, rw_address(s.gate), sslmode="require") as connection:
            assert connection.pgconn.ssl_in_use
            await cancelled(postgres, connection)


# --- bulk data ---------------------------------------------------------------------------------


def reset_peak_memory() -> None:
    Path("/proc/self/clear_refs").write_text("5")


def memory_bytes(field: str) -> int:
    lines = Path("/proc/self/status").read_text().splitlines()
    return next(int(line.split()[1]) * 1024 for line in lines if line.startswith(field))


async def test_copy_out_with_a_slow_reader(stage: Staging, postgres: Postgres) -> None:
    s = await stage()
    s.gate.set_routes(Routes(primary=postgres.address, term=1))
    rows = BULK_BYTES // 1000
    query = f"COPY (SELECT repeat('x', 999) FROM generate_series(1, {rows})) TO STDOUT"
    stalled = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'ClientWrite'"
    async with await connect(postgres, rw_address(s.gate)) as connection:
        reset_peak_memory()
        before = memory_bytes("VmHWM")
        async with connection.cursor() as cursor, cursor.copy(query.encode()) as copy:
            received = len(await copy.read())
            await eventually("the server waits for its client", lambda: postgres.sql(stalled))
            async for data in copy:
                received += len(data)
        assert received == rows * 1000
        assert memory_bytes("VmHWM") - before < BULK_BYTES // 4


async def test_copy_in(stage: Staging, postgres: Postgres) -> None:
    s = await stage()
    s.gate.set_routes(Routes(primary=postgres.address, term=1))
    postgres.sql("DROP TABLE IF EXISTS bulk", "CREATE UNLOGGED TABLE bulk (line text)")
    block = (b"x" * 999 + b"\n") * 100
    async with await connect(postgres, rw_address(s.gate)) as connection:
        reset_peak_memory()
        before = memory_bytes("VmHWM")
        async with connection.cursor() as cursor, cursor.copy("COPY bulk FROM STDIN") as copy:
            for _ in range(BULK_BYTES // len(block)):
                await copy.write(block)
        assert memory_bytes("VmHWM") - before < BULK_BYTES // 4
    assert postgres.sql("SELECT count(*)::int, sum(length(line))::int FROM bulk") == [
        (BULK_BYTES // 1000, BULK_BYTES // 1000 * 999)
    ]


async def test_a_server_that_does_not_read_stops_its_client_only(stage: Staging) -> None:
    s = await stage()
    deaf = await s.fake("deaf", "deaf")
    s.gate.set_routes(Routes(primary=deaf.address, term=1))
    client = await s.raw()
    await client.welcome()
    sent = 0
    with contextlib.suppress(TimeoutError):
        while sent < 10 * BULK_BYTES:
            client.writer.write(bytes(100_000))
            sent += 100_000
            async with asyncio.timeout(1):
                await client.writer.drain()
    assert sent < BULK_BYTES, "kernel and gate together take only so much"
    assert await (await s.raw()).welcome() == "deaf"


async def test_half_close_lets_the_answer_through(stage: Staging) -> None:
    s = await stage()
    primary = await s.fake()
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    client = await s.raw()
    await client.welcome()
    client.writer.write(b"last words")
    client.writer.write_eof()
    assert await within(client.reader.read()) == b"last wordsBYE"
    await eventually("no session is left", lambda: s.gate.sessions == 0)


async def test_a_packet_that_trickles_in(stage: Staging) -> None:
    s = await stage()
    primary = await s.fake("primary")
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    slow = await s.raw(startup()[:5])
    assert await (await s.raw()).welcome() == "primary"
    for byte in startup()[5:]:
        slow.writer.write(bytes([byte]))
        await slow.writer.drain()
    assert await slow.welcome() == "primary"


async def test_a_client_hello_that_comes_in_two_segments(stage: Staging) -> None:
    s = await stage()
    primary = await s.fake("primary", "takes TLS")
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    for size in (1, 4, 5, 1448):
        client = await s.raw(TLS_RECORD[:size])
        await asyncio.sleep(0.05)  # the second segment was lost, and is sent again
        client.writer.write(TLS_RECORD[size:])
        assert await client.until(b"S") == b"S"


def test_the_longest_startup_packet_that_postgresql_takes() -> None:
    longest = startup("x" * (10_004 - len(startup(""))))
    assert len(longest) == 10_004 and kind(longest) is protocol.Kind.STARTUP
    assert kind(startup("x" * (10_005 - len(startup(""))))) is protocol.Kind.OPAQUE


# --- limits ------------------------------------------------------------------------------------


@pytest.mark.slow
async def test_a_thousand_idle_sessions(stage: Staging) -> None:
    s = await stage()
    assert len(set(resource.getrlimit(resource.RLIMIT_NOFILE))) == 1, "raised to the hard limit"
    primary = await s.fake("primary")
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    clients = [await s.raw() for _ in range(1000)]
    await asyncio.gather(*(client.welcome() for client in clients))
    assert s.gate.sessions == 1000
    clients[500].writer.write(b"awake")
    assert await clients[500].until(b"awake")
    s.gate.set_routes(Routes(primary=None, term=2))
    assert all(await asyncio.gather(*(client.closed() for client in clients)))
    await eventually(
        "the sessions are closed", lambda: s.gate.sessions == 0 and not primary.writers
    )


async def test_accept_pauses_when_there_is_no_room(stage: Staging) -> None:
    s = await stage(max_sessions=2)
    primary = await s.fake("primary")
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    first, second = await s.raw(), await s.raw()
    await first.welcome()
    await second.welcome()
    third, fourth = await s.raw(), await s.raw()
    waiting = asyncio.ensure_future(third.welcome())
    began = time.process_time()
    done, _ = await asyncio.wait([waiting], timeout=0.5)
    assert not done and time.process_time() - began < 0.1, "waits, and does not spin"
    first.writer.close()
    assert await within(waiting) == "primary"
    second.writer.close()
    assert await fourth.welcome() == "primary"


async def test_accept_survives_running_out_of_descriptors(stage: Staging) -> None:
    s = await stage()
    primary = await s.fake("primary")
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    client = socket.socket()
    spare = os.dup(0)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (spare, hard))
        began = time.process_time()
        client.connect(rw_address(s.gate))
        client.sendall(startup())
        await asyncio.sleep(0.5)
        assert time.process_time() - began < 0.1 and s.gate.held + s.gate.sessions == 0
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        os.close(spare)
    reader, writer = await asyncio.open_connection(sock=client)
    assert await Raw(reader, writer).welcome() == "primary"
    writer.close()


def drop_incoming_packets(sock: socket.socket) -> None:
    """Drop all that arrives before TCP sees it, as when the machine has vanished."""
    drop_all = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))
    program = struct.pack("HL", 1, ctypes.addressof(drop_all))
    sock.setsockopt(socket.SOL_SOCKET, 26, program)  # SO_ATTACH_FILTER


@pytest.mark.timing
@pytest.mark.needs("root")  # Some kernels attach a filter only for root.
async def test_a_vanished_client_is_noticed_and_a_slow_one_left_alone(stage: Staging) -> None:
    s = await stage(dead_after=1.0)
    primary = await s.fake("primary")
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    slow, vanished = await s.raw(), await s.raw()
    for client in (slow, vanished):
        await client.welcome()
        cast(asyncio.Transport, client.writer.transport).pause_reading()
    flood = list(primary.writers)
    for writer in flood:
        writer.write(bytes(30_000_000))
    drop_incoming_packets(vanished.writer.get_extra_info("socket"))
    for writer in flood:
        writer.write(b"X")
    await eventually("one session is left", lambda: s.gate.sessions == 1)
    await asyncio.sleep(2)  # the slow one reads nothing for several times `dead_after`
    assert s.gate.sessions == 1
    cast(asyncio.Transport, slow.writer.transport).resume_reading()
    assert (await within(slow.reader.readexactly(30_000_001))).endswith(b"X")
