"""Tests that a real standby reconnects quickly, and creates sparse WAL segments, only around a
failover."""

from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.asyncio_tasks import Poll, now
from pgregent.common.utilities.atomic_files import temporary_path
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.member.server.conf import conf_files
from pgregent.member.server.control import walreceiver_tuning
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.conf import agent_files
from pgregent.postgres.connections import sql
from pgregent.postgres.formats import conf_format
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.trio import any_of, label, real_standbys, real_trio

NOBODY = placeholder_names()
INTERVAL = "wal_retrieve_retry_interval"


async def observe_until(server: LocalServer, parameter: str, wanted: str) -> None:
    async with server.config.local_session() as conn:

        async def is_set() -> bool:
            await server.observe()
            return await sql.value(conn, t"SELECT current_setting({parameter})") == wanted

        await pg.eventually(f"{parameter} is {wanted}", is_set)


def failed_walreceivers(server: LocalServer) -> int:
    return server.config.log_file.read_text().count("could not connect to the primary server")


async def test_a_standby_without_its_upstream_starts_few_walreceivers(
    bin_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(walreceiver_tuning, "FAILOVER_S", 1.0)
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        await n3.stop(True)
        await n1.stop(False)
        await observe_until(n2, INTERVAL, "1s")
        began, before = now(), failed_walreceivers(n2)
        async for _ in Poll(timeout=3.0, interval=0.05):
            await n2.observe()
        assert 0 < failed_walreceivers(n2) - before <= 2 * (now() - began) + 3

        n2.tuning._awaits_promotion = lambda: True
        await observe_until(n2, INTERVAL, "20ms")

        # A change that cannot be written is tried again.
        obstacle = temporary_path(n2.config.passfile)
        obstacle.mkdir()
        n2.tuning._awaits_promotion = lambda: False
        async for _ in Poll(timeout=2.0, interval=0.05):
            await n2.observe()
        obstacle.rmdir()
        await observe_until(n2, INTERVAL, "1s")


async def test_neither_a_returning_upstream_nor_a_failover_waits_for_the_next_retry(
    bin_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(walreceiver_tuning, "FAILOVER_S", 1.0)
    monkeypatch.setattr(agent_files, "SLOW_RETRY_INTERVAL", "1h")
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        await n1.stop(False)
        for standby in (n2, n3):
            await observe_until(standby, INTERVAL, "1h")
        await n2.observe()
        await n1.start("", "", None, False, trio.deadline)
        write = await trio.write("n1")
        await trio.has_all_of("n2", "n1")

        await n1.stop(False)
        await observe_until(n2, INTERVAL, "1h")
        await n2.seal(1, NOBODY)
        await n2.promote(2, NOBODY, ("n3",))
        await n3.follow(label("n3"), NOBODY, trio.upstream("n2"))
        await trio.has_all_of("n3", "n2")
        assert write.number in await trio.held("n3")


async def test_segments_are_sparse_only_for_a_change_of_timeline(
    bin_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(conf_files, "SPARSE_NEEDS_BYTES", 0)
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        await n1.stop(False)
        await n2.promote(2, NOBODY, ("n3",))
        await n3.follow(label("n3"), NOBODY, trio.upstream("n2"))
        await n2.apply_names(any_of("n3"), False)
        acknowledged = await trio.acknowledged("n2", 1)
        segment = min((n3.config.data_dir / "pg_wal").glob("000000020*")).stat()
        assert segment.st_blocks * 512 < segment.st_size == 16 << 20
        await observe_until(n3, "wal_init_zero", "on")

        await n2.stop(True)
        sealed = await n3.seal(1, NOBODY)
        await n3.stop(True)
        assert await n3.read_wal_end(1) == sealed
        await n3.start("", NOBODY, None, True, trio.deadline)
        await n3.promote(3, NOBODY)
        assert acknowledged <= await trio.held("n3")

        role = conf_files.RoleSettings(
            label="n1", names=NOBODY, upstream=trio.upstream("n3"), sparse_segments=True
        )
        for parameters, needed in (({"wal_init_zero": "on"}, 0), ({}, 1 << 62)):
            monkeypatch.setattr(conf_files, "SPARSE_NEEDS_BYTES", needed)
            conf_files.write_role(replace(n1.config, parameters=parameters), role)
            assert "wal_init_zero" not in (n1.config.conf_dir / conf_format.ROLE_CONF).read_text()
