"""Tests the agent's queries on real servers, and a failover that is built from those queries."""

import asyncio
import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.common.utilities.atomic_files import remove_file
from pgregent.common.utilities.timeline_history import fork_point, parse_history
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.promotion import promotion
from pgregent.postgres.conf import agent_files
from pgregent.postgres.connections import sql
from pgregent.postgres.programs import installation
from pgregent.postgres.queries import barrier as barrier_queries
from pgregent.postgres.queries import config as config_queries
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.queries import roles as role_queries
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal.timelines import (
    history_files,
    remove_trailing_stubs,
    wal_timeline_at,
    write_stubs,
)
from tests.rigs.postgresql.pg import (
    ADMIN,
    SUPERUSER,
    Pg,
    Servers,
    eventually,
    servers_of,
    streams,
)
from tests.rigs.refusals import refused
from tests.rigs.waiting import LIMIT_S

pytestmark = pytest.mark.postgresql(15, 18)

ANY_1_B = 'ANY 1 ("b")'


@pytest.fixture(scope="module")
def installed(bin_dir: Path) -> Iterator[Servers]:
    with servers_of(bin_dir) as servers:
        yield servers


@pytest.fixture
def servers(installed: Servers) -> Iterator[Servers]:
    yield installed
    installed.close()


async def set_names(pg: Pg, names: str) -> None:
    """Set synchronous_standby_names, with the checkpoint needed if it was empty before."""
    pg.set_role(agent_files.Role(synchronous_standby_names=names))
    async with pg.session() as conn:
        await conn.execute("SELECT pg_reload_conf()")
        await promotion_queries.checkpoint(conn, timeout=LIMIT_S)


async def barrier_done(pg: Pg, names: str) -> int:
    return await eventually(
        "barrier", lambda: barrier_queries.commit_barrier(pg.server, ADMIN, names=names, timeout=5)
    )


async def test_observe_both_sides(servers: Servers) -> None:
    a = await servers.primary("a")
    async with a.session() as conn:
        await slot_queries.create_slot(conn, "b")
        await slot_queries.create_slot(conn, "b")
        assert [
            (s.name, s.active, s.restart_lsn > 0) for s in await slot_queries.physical_slots(conn)
        ] == [("b", False, True)]
    b = await servers.standby("b", a, cluster_name="x")
    b.configure(max_connections=101)
    b.set_role(agent_files.Role(upstream=b.upstream(a), slot="b"))
    await b.execute("SELECT pg_reload_conf()")

    async def slot_in_use() -> bool:
        return await a.execute("SELECT active FROM pg_replication_slots") == [(True,)]

    await eventually("slot in use", slot_in_use)
    await eventually("b streams", lambda: streams(b, a))
    await set_names(a, ANY_1_B)
    lsn = await barrier_done(a, ANY_1_B)
    primary, standby = await a.status(), await b.status()
    assert (primary.in_recovery, standby.in_recovery) == (False, True)
    assert (primary.timeline, standby.timeline) == (1, 1)
    assert primary.system_identifier == standby.system_identifier > 0
    assert primary.version // 10000 == installation.postgres_version(servers.bin_dir).major
    assert primary.flush_lsn >= lsn and standby.receive_lsn >= lsn
    assert (primary.receive_lsn, standby.flush_lsn) == (0, 0)
    assert time.time() - 600 < primary.started_at < time.time() + 1
    assert primary.synchronous_standby_names == ANY_1_B
    (sender,) = primary.walsenders
    assert (sender.application_name, sender.user) == ("b", SUPERUSER)
    assert sender.streaming and sender.flush_lsn >= lsn
    receiver = standby.walreceiver
    assert receiver is not None
    assert (receiver.sender_port, receiver.received_timeline) == (a.port, 1)
    with pytest.raises(Refused, match="is active"):
        async with a.session() as conn:
            await slot_queries.drop_slot(conn, "b")
    await b.execute("SELECT pg_wal_replay_pause()")
    async with b.session() as conn:
        assert (await status_queries.observe(conn)).replay_paused


async def test_slots_are_created_and_dropped_once(servers: Servers) -> None:
    a = await servers.primary("a")
    async with a.session() as conn:
        await slot_queries.create_slot(conn, "n")
        await slot_queries.create_slot(conn, "n")
        (slot,) = await slot_queries.physical_slots(conn)
        assert slot.restart_lsn > 0
        await slot_queries.drop_slot(conn, "n")
        await slot_queries.drop_slot(conn, "n")
        assert await slot_queries.physical_slots(conn) == ()
        with pytest.raises(Refused, match="invalid character"):
            await slot_queries.create_slot(conn, "No-Slot")


async def test_application_role_and_database(servers: Servers) -> None:
    a = await servers.primary("a", log_statement="all", log_min_duration_statement=0)
    app = sql.Credentials(user='a"pp', password="s'ecret%\\pa ss")
    assert "ecret" not in repr(app)
    async with a.session() as conn:
        for _ in range(2):
            await role_queries.ensure_role(conn, app)
            await role_queries.ensure_database(conn, "a-db", app.user)
    conn = await sql.connect(a.server, app, timeout=5, dbname="a-db", settings={"search_path": "x"})
    await conn.execute("CREATE SCHEMA x CREATE TABLE t (i int)")
    await sql.close(conn)
    rows = await a.execute("SELECT rolsuper, rolreplication FROM pg_roles WHERE rolname = 'a\"pp'")
    assert rows == [(False, False)]
    log = a.log.read_text()
    assert "CREATE DATABASE" in log
    assert "SCRAM" not in log and "ecret" not in log
    wrong = sql.Credentials(user=app.user, password="wrong-word")
    with pytest.raises(Unavailable, match="password authentication failed") as caught:
        await sql.connect(a.server, wrong, timeout=5)
    assert "wrong-word" not in str(caught.value)


async def test_queries_to_a_frozen_server_time_out(servers: Servers) -> None:
    a = await servers.primary("a")
    async with a.session() as conn, a.session() as other:
        a.signal_all(signal.SIGSTOP)
        for work in (
            status_queries.observe(conn, timeout=0.3),
            sql.connect(a.server, ADMIN, timeout=0.3),
            barrier_queries.commit_barrier(a.server, ADMIN, names="", timeout=0.3),
        ):
            # The server stays frozen meanwhile, so only the call's own timeout can end it.
            with pytest.raises(Unavailable):
                await work
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.3):
                await status_queries.observe(other, timeout=5)
        a.signal_all(signal.SIGCONT)
        with pytest.raises(Unavailable):  # The late answer must not be taken for this one's.
            await status_queries.observe(conn, timeout=60)
    assert not (await a.status()).in_recovery


async def test_connect_to_closed_port_fails_immediately() -> None:
    with pytest.raises(Unavailable, match=r"127\.0\.0\.1:1"):
        async with asyncio.timeout(LIMIT_S):
            await sql.connect(sql.Server("127.0.0.1", 1), ADMIN, timeout=600)


async def waiting_barriers(pg: Pg) -> int:
    rows = await pg.execute(
        "SELECT count(*)::int FROM pg_stat_activity"
        " WHERE wait_event = 'SyncRep' AND application_name = 'pgregent barrier'"
    )
    (count,) = rows[0]
    assert isinstance(count, int)
    return count


async def approach_wraparound(pg: Pg) -> None:
    """Leave 20 million transaction IDs. PostgreSQL then sends a warning with each new one."""
    await pg.execute(
        "UPDATE pg_database SET datfrozenxid = (txid_current() + 2^31 + 2e7)::int8::text::xid"
        " WHERE datname = 'template0'"
    )
    await pg.execute("VACUUM FREEZE")
    warnings: list[str] = []
    async with pg.session() as conn:
        conn.add_notice_handler(lambda notice: warnings.append(notice.source_function or ""))
        await conn.execute("SELECT txid_current()")
    assert warnings == ["GetNewTransactionId"]


async def test_barrier(servers: Servers) -> None:
    a = await servers.primary("a", autovacuum_naptime="1h")
    b = await servers.standby("b", a)
    await a.execute("ALTER ROLE admin SET client_min_messages = error")
    await approach_wraparound(a)
    with pytest.raises(Unavailable, match="is still ''"):
        await barrier_queries.commit_barrier(a.server, ADMIN, names=ANY_1_B, timeout=LIMIT_S)
    await set_names(a, ANY_1_B)
    lsn = await barrier_done(a, ANY_1_B)
    assert (await b.status()).receive_lsn >= lsn

    b.signal_all(signal.SIGSTOP)

    async def left_by_a_barrier() -> int:
        with pytest.raises(Unavailable):
            await barrier_queries.commit_barrier(a.server, ADMIN, names=ANY_1_B, timeout=0.4)
        return await waiting_barriers(a)

    for _ in range(3):  # They stay in the server, but do not pile up.
        assert await eventually("a barrier waits", left_by_a_barrier) == 1

    waiting = asyncio.create_task(
        barrier_queries.commit_barrier(a.server, ADMIN, names=ANY_1_B, timeout=LIMIT_S)
    )

    async def cut_short() -> bool:
        await a.execute(
            "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
        )
        return waiting.done()

    await eventually("barrier cut short", cut_short)
    with pytest.raises(Unavailable, match="canceling wait for synchronous replication"):
        await waiting

    b.signal_all(signal.SIGCONT)
    assert await barrier_done(a, ANY_1_B) > lsn


async def test_a_walsender_that_has_not_seen_the_reload_is_ended(
    servers: Servers,
) -> None:
    """On the way from ANY 1 to ANY 2, one walsender was stopped before it saw the reload."""
    a = await servers.primary("a")
    standbys = [await servers.standby(name, of=a) for name in ("b@1", "c@1")]
    for each in standbys:
        await eventually(f"{each.name} streams", lambda each=each: streams(each, of=a))
    await set_names(a, 'ANY 1 ("b@1", "c@1")')
    await barrier_done(a, 'ANY 1 ("b@1", "c@1")')

    async with a.session() as conn:
        await config_queries.wait_for_walsender_reload(conn)
    senders = dict(await a.execute("SELECT application_name, pid FROM pg_stat_replication"))
    stale = senders["c@1"]
    os.kill(stale, signal.SIGSTOP)
    try:
        a.set_role(agent_files.Role(synchronous_standby_names='ANY 2 ("b@1", "c@1")'))
        async with a.session() as conn:
            await conn.execute("SELECT pg_reload_conf()")

        async def seen() -> bool:
            rows = await a.execute("SHOW synchronous_standby_names")
            return str(rows[0][0]).startswith("ANY 2")

        await eventually("the postmaster has the names", seen)
        async with a.session() as conn:
            with pytest.raises(Unavailable, match=f"{stale}"):
                await config_queries.wait_for_walsender_reload(
                    conn, terminate_after=0.05, timeout=0.5
                )
    finally:
        os.kill(stale, signal.SIGCONT)
    async with a.session() as conn:
        await config_queries.wait_for_walsender_reload(conn)
    senders = dict(await a.execute("SELECT application_name, pid FROM pg_stat_replication"))
    assert senders.get("c@1") != stale
    await barrier_done(a, 'ANY 2 ("b@1", "c@1")')


async def test_seal(servers: Servers) -> None:
    a = await servers.primary("a")
    b = await servers.standby("b", a)
    async with b.session() as conn:
        b.set_role(agent_files.Role())
        await conn.execute("SELECT pg_reload_conf()")
        await eventually("sealed", lambda: status_queries.is_walreceiver_gone(conn), every=0.001)
        await a.execute("CREATE TABLE t ()")
        assert (await status_queries.observe(conn)).receive_lsn < (await a.status()).flush_lsn


async def test_without_its_password_file_a_walreceiver_does_not_come_back(servers: Servers) -> None:
    """So a seal can be proved: none runs now, and none with the old primary_conninfo can begin."""
    a = await servers.primary("a")
    b = await servers.standby("b", a, wal_retrieve_retry_interval="50ms")
    async with b.session() as conn:
        receiver = (await status_queries.observe(conn)).walreceiver
        assert receiver is not None
        remove_file(b.passfile)
        os.kill(receiver.pid, signal.SIGTERM)
        await eventually(
            "walreceiver ends", lambda: status_queries.is_walreceiver_gone(conn), every=0.001
        )
        await a.execute("CREATE TABLE t ()")
        log_at = len(b.log.read_text())
        await eventually(
            "recovery tried again",
            lambda: b.log.read_text()[log_at:].count("no password supplied") >= 1,
        )
        status, there = await status_queries.observe(conn), await a.status()
        assert status.walreceiver is None and there.walsenders == ()
        assert status.receive_lsn < there.flush_lsn


async def test_sessions_that_block_replay(servers: Servers) -> None:
    a = await servers.primary("a", autovacuum=False)
    await a.execute("CREATE TABLE t AS SELECT 1 AS i")
    b = await servers.standby("b", a, max_standby_streaming_delay=-1)
    async with b.session() as conn:
        reader = await sql.connect(b.server, ADMIN, timeout=5, application_name="reader")
        idle = await sql.connect(b.server, ADMIN, timeout=5, application_name="reader")
        await reader.set_autocommit(False)
        await reader.execute("LOCK TABLE public.t IN ACCESS SHARE MODE")
        await a.execute("DROP TABLE t")
        target = (await a.status()).flush_lsn

        async def received() -> bool:
            return (await status_queries.observe(conn)).receive_lsn >= target

        async def replayed() -> bool:
            return (await status_queries.observe(conn)).replay_lsn >= target

        await eventually("WAL arrives", received)
        assert not await replayed()
        assert await promotion_queries.terminate_sessions_blocking_replay(conn) == 1
        await eventually("replay goes on", replayed)
        await idle.execute("SELECT 1")
        for other in (reader, idle):
            await sql.close(other)
    with refused("not_standby"):
        async with a.session() as conn:
            await promotion_queries.terminate_sessions_blocking_replay(conn)


async def seal(pg: Pg) -> None:
    pg.set_role(agent_files.Role())
    async with pg.session() as conn:
        await conn.execute("SELECT pg_reload_conf()")
        await eventually("sealed", lambda: status_queries.is_walreceiver_gone(conn))


async def test_failover_to_term_4_over_stubs(servers: Servers) -> None:
    """Terms 2 and 3 had no primary: timeline 4 descends from 1, and the others follow it."""
    a = await servers.primary("a")
    b = await servers.standby("b", a)
    c = await servers.standby("c", a)
    await set_names(a, 'ANY 1 ("b", "c")')
    await barrier_done(a, 'ANY 1 ("b", "c")')
    await a.execute("CREATE TABLE t AS SELECT 1 AS i")
    a.stop(signal.SIGKILL)

    await asyncio.gather(seal(b), seal(c))
    votes = {pg.name: (await pg.status()).receive_lsn for pg in (b, c)}
    winner, follower = (b, c) if votes["b"] >= votes["c"] else (c, b)
    for pg in (b, c):
        write_stubs(pg.data_dir, 4, servers.owner)
    sync_names = f'ANY 1 ("{follower.name}")'
    winner.set_role(agent_files.Role(synchronous_standby_names=sync_names))
    async with winner.session() as conn:
        await conn.execute("SELECT pg_reload_conf()")
        assert await promotion_queries.promote(conn, timeout=LIMIT_S) == 4
        with pytest.raises(Refused, match="recovery is not in progress"):
            await promotion_queries.promote(conn, timeout=LIMIT_S)
    follower.set_role(agent_files.Role(upstream=follower.upstream(winner)))
    async with follower.session() as conn:
        await conn.execute("SELECT pg_reload_conf()")
    await barrier_done(winner, sync_names)
    await eventually("follower streams", lambda: streams(follower, winner))
    history = history_files(winner.data_dir)
    assert [entry.timeline for entry in parse_history(history[4])] == [1]
    assert fork_point(history[4], 1) == votes[winner.name]
    assert history_files(follower.data_dir) == history

    # The control file does not know yet on which timeline a sealed follower's WAL is.
    await seal(follower)
    status = await follower.status()
    assert status.walreceiver is None
    assert wal_timeline_at(follower.data_dir, status.receive_lsn) == 4

    # With a late stub it would not start again; without, it does, and follows.
    write_stubs(follower.data_dir, 7, servers.owner)
    follower.stop()
    remove_trailing_stubs(follower.data_dir)
    await servers.start_standby(follower, winner)
    assert await follower.execute("SELECT i FROM t") == [(1,)]


async def test_a_cancelled_checkpoint_does_not_outlive_its_connection(servers: Servers) -> None:
    """Its query would read libpq's freed memory, and watch a descriptor that others reuse."""
    a = await servers.primary("a")
    pids = "SELECT pid FROM pg_stat_activity WHERE "
    [(checkpointer,)] = await a.execute(pids + "backend_type = 'checkpointer'")
    was_watched: list[bool] = []

    async def work() -> None:
        try:
            async with sql.session(a.server, ADMIN, timeout=LIMIT_S) as conn:
                descriptor = conn.fileno()
                await promotion.checkpoint(conn, None)
        finally:
            was_watched.append(asyncio.get_running_loop().remove_reader(descriptor))

    os.kill(checkpointer, signal.SIGSTOP)
    try:
        task = asyncio.create_task(work())
        await eventually("it waits", lambda: a.execute(pids + "query = 'CHECKPOINT'"))
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
    finally:
        os.kill(checkpointer, signal.SIGCONT)
    assert was_watched == [False]
