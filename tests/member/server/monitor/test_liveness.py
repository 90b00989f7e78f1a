"""Tests when a real server counts as alive, even if it rejects the agent, and how the agent's own
sessions behave."""

import asyncio
import os
import signal
import time
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.ports.postgres import Answer
from pgregent.core.errors import Unavailable
from pgregent.core.fitness import responsiveness
from pgregent.core.types.observation import PgState
from pgregent.member.server.conf import first_hba
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.monitor import observer
from pgregent.member.server.process.guard_client import Guard, Started
from pgregent.member.server.promotion import promotion
from pgregent.postgres.connections import sql
from pgregent.postgres.connections.probe import probe
from pgregent.postgres.programs import liveness
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.system.postmaster import children_titled
from tests.member.server.monitor.liveness_helpers import (
    error,
    fake_server,
    primary,
    soon,
    wait_for_login,
)
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import server_alone
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import SMALL, Members, run, shown, streams
from tests.rigs.waiting import LIMIT_S

__all__ = ["soon"]

NOT_THE_AGENT = ("host all shop all scram-sha-256", "host replication all all scram-sha-256")


async def stays_alive(server: LocalServer, why: str) -> None:
    """Assert that the agent reports the rejected login, and still sees a responsive primary."""

    async def refused() -> bool:
        return why in (await server.observe()).login_error

    await pg.eventually(f"it is refused: {why}", refused)
    before = await server.observe()
    await asyncio.sleep(1.5)  # Longer than the silence that counts.
    after = await server.observe()
    assert before.state is after.state is PgState.PRIMARY
    assert after.answered_at > before.answered_at
    assert after.fault is None or after.fault.of_disk


async def test_a_server_whose_connections_are_all_in_use_is_alive(members: Members) -> None:
    server = await primary(members, max_connections="12")
    clients: list[sql.Connection] = []
    try:
        with pytest.raises(Unavailable, match="too many clients"):
            while True:
                clients.append(await sql.connect(server.config.local, pg.ADMIN, timeout=5))
        await stays_alive(server, "too many clients")
    finally:
        for client in clients:
            await sql.close(client)
    await wait_for_login(server)


async def test_reload_applies_new_superuser_password(members: Members) -> None:
    server = await primary(members)
    await run(server, "ALTER ROLE admin PASSWORD 'of this quarter'")
    await stays_alive(server, "password authentication failed")
    new = sql.Credentials(user="admin", password="of this quarter")
    await server.reconfigure(replace(server.config, superuser=new, rewind=new))
    assert (await server.observe()).login_error == ""


async def test_a_password_may_be_in_the_file_before_the_role_has_it(members: Members) -> None:
    server = await primary(members)
    new = sql.Credentials(user="admin", password="of this quarter")
    await server.reconfigure(replace(server.config, superuser=new, rewind=new))
    await server.checkpoint()
    await run(server, "ALTER ROLE admin PASSWORD 'of this quarter'")
    await server.checkpoint()
    assert (await server.observe()).login_error == ""


@pytest.mark.parametrize("file_first", [True, False], ids=["the-file-first", "the-role-first"])
async def test_a_standby_streams_again_with_a_new_replication_password(
    members: Members,
    file_first: bool,
) -> None:
    """Its connection is cut at the worst moment: when only one of the two has the new password."""
    server = await primary(members)
    await server.keep_slots(("n2",))
    standby = await members.add("n2")
    await members.start_standby(standby, server)
    new = replace(standby.config, replication=sql.Credentials(user="replicator", password="new"))
    if not file_first:
        await run(server, "ALTER ROLE replicator PASSWORD 'new'")
    await run(server, "SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
    await standby.reconfigure(new)
    await run(server, "SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
    await streams(standby)


async def test_reload_fixes_pg_hba_that_locks_the_agent_out(members: Members) -> None:
    server = await primary(members)
    before = server.config
    await server.reconfigure(config_with(before, pg_hba=NOT_THE_AGENT))
    await stays_alive(server, "pg_hba.conf")
    await server.reconfigure(config_with(before, pg_hba=first_hba.lines(before)))
    assert (await server.observe()).login_error == ""


async def test_without_the_database_postgres_it_works_in_another(members: Members) -> None:
    server = await primary(members)
    conn = await sql.connect(
        server.config.local, pg.ADMIN, timeout=5, dbname="template1", superuser=True
    )
    await conn.execute("ALTER DATABASE postgres ALLOW_CONNECTIONS false")
    await sql.close(conn)
    await server.checkpoint()
    successor = server_alone(server.config)
    members.made.append(successor)
    await server.close()
    await successor.open(lambda why, **_: None)
    assert (await successor.observe()).state is PgState.PRIMARY


async def test_a_stopped_postmaster_is_silent_though_its_sessions_go_on(members: Members) -> None:
    server = await primary(members)
    _, postmaster = server.processes()
    assert postmaster is not None

    async def silent() -> bool:
        return (await server.observe()).state is PgState.UNKNOWN

    os.kill(postmaster, signal.SIGSTOP)
    try:
        # Another CPU may run the process a moment longer.
        await pg.eventually("it is stopped", lambda: liveness.is_stopped(postmaster))
        stopped_at = observer.now()
        await pg.eventually("it is silent", silent)
        assert (await server.observe()).answered_at <= stopped_at
    finally:
        os.kill(postmaster, signal.SIGCONT)
    await pg.eventually("it answers", lambda: is_primary(server))


async def is_primary(server: LocalServer) -> bool:
    return (await server.observe()).state is PgState.PRIMARY


async def test_late_response_is_tolerated_under_cpu_load(
    members: Members,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The session is held up by a lock on what it reads, as it is by a machine that is too busy."""
    server = await primary(members)
    real, held = status_queries.observe, asyncio.Event()

    async def late(*arguments: object, **named: object) -> status_queries.PgStatus:
        await held.wait()
        return await real(*arguments, **named)  # type: ignore[arg-type]

    monkeypatch.setattr(status_queries, "observe", late)
    monkeypatch.setattr(observer.liveness, "machine_is_busy", lambda: True)
    before = await server.observe()
    after = await server.observe()
    assert before.state is after.state is PgState.PRIMARY
    assert after.answered_at > before.answered_at
    monkeypatch.setattr(observer.liveness, "machine_is_busy", lambda: False)
    await pg.eventually("it is silent", lambda: is_silent(server))
    held.set()
    await pg.eventually("it answers", lambda: is_primary(server))


async def test_busy_monitoring_connection_is_not_a_failure(
    members: Members,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A seal or a promotion has the session for as long as replay takes."""
    server = await primary(members)
    monkeypatch.setattr(responsiveness, "LOGIN_EVERY", 60.0)
    monkeypatch.setattr(responsiveness, "UNKNOWN_AFTER", 0.5)
    monkeypatch.setattr(observer.liveness, "machine_is_busy", lambda: False)
    monkeypatch.setattr(status_queries, "is_walreceiver_gone", lambda conn: asyncio.sleep(0, False))
    sealing = asyncio.create_task(server.seal(1, ""))
    seen = [await server.observe() for _ in range(4)]
    sealing.cancel()
    await asyncio.wait({sealing})
    assert {one.state for one in seen} == {PgState.PRIMARY}
    assert 0 < seen[-2].queried_at == seen[-1].queried_at, "a repeated status looks new"


@pytest.mark.timing
async def test_promotion_waits_while_replay_progresses(
    members: Members,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """If it were cancelled, another member would be elected and replay would start over. The other
    members cancel it unless they see replay progress."""
    server = await primary(members)
    await server.keep_slots(("n2",))
    standby = await members.add("n2")
    await members.start_standby(standby, server)
    await streams(standby)
    _, postmaster = standby.processes()
    assert postmaster is not None
    (startup,) = children_titled(postmaster, b"postgres: n2: startup")
    os.kill(startup, signal.SIGSTOP)
    try:
        text = "SELECT md5(n::text) AS t FROM generate_series(1, 400000) n"
        await run(server, f"CREATE TABLE public.much AS {text}")
        await run(server, "CREATE INDEX ON public.much (t)")
        await run(server, f"INSERT INTO public.much {text}")
        await streams(standby)  # An agent would have observed it all the time.
    finally:
        os.kill(startup, signal.SIGCONT)
    monkeypatch.setattr(promotion, "REPLAY_TIMEOUT", 0.3)
    promoting = asyncio.create_task(standby.promote(2, ""))
    seen: set[int] = set()
    while not promoting.done():
        now = await standby.observe()
        assert now.state in (PgState.STANDBY, PgState.PRIMARY)
        seen.add(now.replay_lsn)
    assert (await promoting).timeline == 2
    assert len(seen) > 2


async def is_silent(server: LocalServer) -> bool:
    return (await server.observe()).state is PgState.UNKNOWN


async def test_no_default_of_the_users_changes_a_session_of_the_agent(members: Members) -> None:
    defaults = {
        "default_transaction_isolation": "serializable",
        "default_transaction_read_only": "on",
    }
    server = await primary(members, **defaults)
    await run(server, "ALTER ROLE admin SET default_transaction_isolation = 'serializable'")
    await run(server, "ALTER ROLE admin SET search_path = 'public'")
    standby = await members.add("n2", postgresql={"parameters": {**SMALL, **defaults}})
    await server.keep_slots(("n2",))
    await members.start_standby(standby, server)
    seen = await standby.observe()
    assert (seen.state, seen.streaming) == (PgState.STANDBY, True)
    (row,) = await shown(server, "SELECT current_setting('search_path')")
    assert row == ("pg_catalog",)


@pytest.mark.postgresql(18)
def test_no_transaction_timeout_ends_what_an_agent_does(bin_dir: Path) -> None:
    async def works(servers: pg.Servers) -> None:
        server = await servers.primary("a", transaction_timeout="200ms")
        conn = await sql.connect(server.server, pg.ADMIN, timeout=5, superuser=True)
        await conn.execute("SELECT pg_sleep(0.5)")
        await sql.close(conn)

    with pg.servers_of(bin_dir) as servers:
        asyncio.run(works(servers))


async def test_monitoring_adds_almost_nothing_to_the_server_log(
    members: Members,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.undo()
    noisy = {"log_statement": "all", "log_connections": "on", "log_disconnections": "on"}
    server = await primary(members, log_min_duration_statement="0", **noisy)
    began = time.monotonic()
    await server.observe()
    lines = server.config.log_file.read_text().splitlines()
    for _ in range(100):
        await server.observe()
    added = server.config.log_file.read_text().splitlines()[len(lines) :]
    logins = 1 + (time.monotonic() - began) // responsiveness.LOGIN_EVERY
    assert len(added) <= 3 * logins, added
    assert not [line for line in added if "pg_is_in_recovery" in line]


async def test_ipv6_wildcard_is_reached_on_loopback(members: Members) -> None:
    server = await members.add(
        "n1", postgresql={"listen": f"[::]:{free_port()}", "connect_address": "[::1]:1"}
    )
    assert server.config.local.host == "::1"
    await members.start_primary(server)
    assert (await server.observe()).state is PgState.PRIMARY


async def test_start_fails_if_postmaster_exits_before_its_pid_is_known(
    members: Members,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    server = await members.add("n1", postgresql={"parameters": {**SMALL, "port": "1"}})
    pg.copy_tree(members.template, server.config.data_dir)
    start = Guard.start

    async def returns_late(self: Guard, *arguments: object, **named: object) -> Started:
        started = await start(self, *arguments, **named)  # type: ignore[arg-type]
        os.kill(started.pid, signal.SIGKILL)

        async def ended() -> bool:
            return (await self.status()).descendants == 0

        await pg.eventually("it ends", ended)
        await asyncio.sleep(0)
        return started

    monkeypatch.setattr(Guard, "start", returns_late)
    with pytest.raises(Unavailable, match="exited during startup"):
        async with asyncio.timeout(LIMIT_S):
            await server.start("", "", None, False, members.deadline)


# A server's first message, in any language.


@pytest.mark.parametrize(
    ("word", "answer"),
    [
        (error("FATAL", "57P03", "das Datenbanksystem startet"), Answer.REFUSED),
        (error("ВАЖНО", "57P03", "система баз данных запускается"), Answer.REFUSED),
        (error("ВАЖНО", "53300", "извините, уже слишком много клиентов"), Answer.ANSWERED),
        (error("致命错误", "28000", "没有用于主机的 pg_hba.conf 记录"), Answer.ANSWERED),
        (b"R\0\0\0\x08\0\0\0\x00", Answer.ANSWERED),
        (b"", Answer.REFUSED),
    ],
    ids=["starts-de", "starts-ru", "full-ru", "hba-zh", "asks-for-a-password", "closes"],
)
async def test_a_server_is_understood_in_any_language(word: bytes, answer: Answer) -> None:
    async with fake_server(word) as server:
        assert await probe(server, pg.ADMIN) is answer
