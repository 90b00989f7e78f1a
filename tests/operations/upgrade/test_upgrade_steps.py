"""Tests one member's check and steps of an upgrade, on real servers without agents."""

import asyncio
import os
import signal
from collections.abc import Iterator
from dataclasses import replace

import pytest

from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.upgrade.check.member import check
from pgregent.operations.upgrade.check.report import Report
from pgregent.operations.upgrade.steps import facts, last_checkpoint
from pgregent.operations.upgrade.steps.conclusion import Conclusion
from tests.operations.upgrade.check.examples import config_of, run
from tests.rigs.cluster.plain import PlainCluster, PlainServer
from tests.rigs.postgresql.versions import bin_dir_of
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("micromamba")

_PARAMETERS = {"wal_level": "logical", "autovacuum": "off", "fsync": "off"}


@pytest.fixture(scope="module")
def pair() -> Iterator[list[PlainServer]]:
    with PlainCluster(bin_dir_of(17), 2, _PARAMETERS) as cluster:
        run(cluster.servers[0], "ALTER SYSTEM SET synchronous_commit = local")
        run(cluster.servers[0], "SELECT pg_reload_conf()")
        yield cluster.servers


async def _check(config: ServerConfig, major: int) -> Report:
    return await check(config, bin_dir_of(major), ["plain1", "plain2"], lambda step: None)


async def test_slow_replay_is_waited_for_and_paused_replay_is_named(
    pair: list[PlainServer], monkeypatch: pytest.MonkeyPatch
) -> None:
    primary, standby = pair
    monkeypatch.setattr(last_checkpoint, "REPLAY_IDLE_S", 0.1)

    def write() -> int:
        ((lsn,),) = run(primary, "SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint")
        run(primary, "CHECKPOINT")
        received = f"SELECT pg_last_wal_receive_lsn() - '0/0' > {lsn}"
        until("the standby has the WAL", lambda: run(standby, received) == [(True,)])
        return int(str(lsn))

    async with config_of(standby).local_session() as conn:
        ((pid,),) = run(standby, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'")
        os.kill(int(str(pid)), signal.SIGSTOP)
        try:
            waiting = asyncio.create_task(last_checkpoint.wait_for_replay(conn, write()))
            await asyncio.wait([waiting], timeout=0.5)
        finally:
            os.kill(int(str(pid)), signal.SIGCONT)
        await waiting

        run(standby, "SELECT pg_wal_replay_pause()")
        try:
            state = "SELECT pg_get_wal_replay_pause_state()"
            until("replay is paused", lambda: run(standby, state) == [("paused",)])
            with pytest.raises(Refused):
                await last_checkpoint.wait_for_replay(conn, write())
            report = await _check(config_of(standby), 18)
        finally:
            run(standby, "SELECT pg_wal_replay_resume()")
    assert not report.blockers
    assert any("pg_wal_replay_resume" in note for note in report.notes)


async def test_each_pass_analyzes_a_table_once_although_another_fails(
    pair: list[PlainServer],
) -> None:
    primary = pair[0]
    run(
        primary,
        "CREATE TABLE parts (i int) PARTITION BY RANGE (i)",
        "CREATE TABLE part PARTITION OF parts DEFAULT",
        "CREATE TABLE broken AS SELECT 1 AS i",
        "CREATE TABLE plain AS SELECT 1 AS i",
        "CREATE STATISTICS ON (1 / (i - 1)) FROM broken",
    )
    conclusion, config = Conclusion(1), config_of(primary)
    for _ in range(2):
        with pytest.raises(Refused, match=r"public\.broken"):
            await conclusion.run(config, lambda step: None, analyze=True)
    run(primary, "UPDATE broken SET i = 2")

    await conclusion.run(config, lambda step: None, analyze=True)

    counts = run(primary, "SELECT relname, analyze_count FROM pg_stat_user_tables ORDER BY 1")
    assert counts == [("broken", 1), ("part", 3), ("parts", 3), ("plain", 3)]


async def test_no_dump_is_started_that_would_fill_the_lock_table() -> None:
    small = {"max_locks_per_transaction": "10", "max_connections": "10"}
    with PlainCluster(bin_dir_of(17), 1, _PARAMETERS | small) as plain:
        (server,) = plain.servers
        run(server, *(f"CREATE TABLE t{number} ()" for number in range(101)))
        (blocker,) = (await _check(config_of(server), 18)).blockers
        async with config_of(server).local_session() as conn:
            cluster = await facts.cluster(conn)
        databases = await facts.read_databases(config_of(server).local_session)
        (database,) = (one for one in databases if one.name == "postgres")

    assert "max_locks_per_transaction to 20" in blocker
    for tables, jobs in (((1, 2), 8), ((5, 60, 30, 20), 2), ((101, 1), 1), ((12,) * 50, 8)):
        databases = [replace(database, tables=count) for count in tables]
        assert cluster.parallel_dumps(databases, 8) == jobs
