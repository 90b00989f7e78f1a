"""These tests catch the mutants of the PostgreSQL adapter. Each puts a real server into a state in
which a careless seal, barrier or rewind would go wrong."""

import asyncio
import os
import signal
from collections.abc import AsyncGenerator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.errors import Unavailable
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.member.server.actions import primary as adapter
from pgregent.member.server.conf import conf_files
from pgregent.member.server.conf.conf_files import RoleSettings
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql
from pgregent.postgres.formats.conf_format import BASE_CONF, ROLE_CONF
from pgregent.postgres.programs import liveness
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.system.postmaster import children_titled
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.trio import Trio, any_of, label, real_trio
from tests.rigs.waiting import LIMIT_S, eventually

NOBODY = placeholder_names()
WRONG_SEAL_S = 4.0
"""The time in which a seal that does not wait would be reported."""


@pytest.fixture
async def trio(bin_dir: Path) -> AsyncGenerator[Trio]:
    async with real_trio(bin_dir) as made:
        yield made


async def ask(trio: Trio, name: str, query: str) -> list[tuple[object, ...]]:
    server = sql.Server("127.0.0.1", trio.upstream(name).port)
    conn = await sql.connect(server, pg.ADMIN, timeout=LIMIT_S)
    try:
        cursor = await conn.execute(query.encode())
        found = await cursor.fetchall() if cursor.description else []
        return [tuple(row.values()) for row in found]
    finally:
        await sql.close(conn)


async def pair(trio: Trio, *, base_conf: str = "") -> tuple[LocalServer, LocalServer]:
    """n2 streams from the primary n1; `base_conf`: what the operator's own file of n2 says."""
    await trio.make_primary("n1")
    n1, n2 = trio.servers["n1"], trio.servers["n2"]
    assert isinstance(n1, LocalServer) and isinstance(n2, LocalServer)
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    base = n2.config.data_dir / BASE_CONF
    base.write_text((base.read_text() if base.exists() else "") + base_conf)
    await n2.start(label("n2"), NOBODY, trio.upstream("n1"), True, trio.deadline)

    async def streams() -> bool:
        return (await n2.observe()).streaming

    await eventually("n2 streams", streams)
    return n1, n2


async def test_a_seal_waits_for_a_walreceiver_that_does_not_go(trio: Trio) -> None:
    _, n2 = await pair(trio)
    query = "SELECT pid FROM pg_stat_wal_receiver"
    ((receiver,),) = await ask(trio, "n2", query)
    assert isinstance(receiver, int)
    os.kill(receiver, signal.SIGSTOP)
    sealing = asyncio.create_task(n2.seal(1, NOBODY))
    try:
        done, _ = await asyncio.wait({sealing}, timeout=WRONG_SEAL_S)
        assert not done, "it is sealed, and its walreceiver is there"
    finally:
        os.kill(receiver, signal.SIGCONT)
        with suppress(Unavailable):
            await sealing
    assert await ask(trio, "n2", query) == []


async def test_a_seal_waits_for_a_walreceiver_that_is_still_to_come(trio: Trio) -> None:
    """Recovery has asked a frozen postmaster for it, and is frozen itself."""
    _, n2 = await pair(trio)
    ((receiver,),) = await ask(trio, "n2", "SELECT pid FROM pg_stat_wal_receiver")
    postmaster = n2.processes()[1]
    assert isinstance(receiver, int) and postmaster is not None
    (startup,) = children_titled(postmaster, b"postgres: n2: startup")

    async def is_requested() -> bool:
        status = Path(f"/proc/{postmaster}/status").read_text()
        pending = int(status.partition("ShdPnd:")[2].split()[0], 16)
        waits = Path(f"/proc/{receiver}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
        return waits and bool(pending >> (signal.SIGUSR1 - 1) & 1)

    async def has_stopped() -> bool:
        return liveness.is_stopped(postmaster)

    os.kill(postmaster, signal.SIGSTOP)
    sealing = None
    try:
        # Until it has run, the postmaster would take SIGUSR1 before SIGSTOP.
        await eventually("the postmaster stops", has_stopped)
        os.kill(receiver, signal.SIGTERM)
        await eventually("recovery asks for a walreceiver", is_requested)
        os.kill(startup, signal.SIGSTOP)
        sealing = asyncio.create_task(n2.seal(1, NOBODY))
        done, _ = await asyncio.wait({sealing}, timeout=WRONG_SEAL_S)
        assert not done, "it is sealed, and a walreceiver can follow"
    finally:
        for pid in (postmaster, startup):
            os.kill(pid, signal.SIGCONT)
        if sealing is not None:
            await sealing
    assert await ask(trio, "n2", "SELECT pid FROM pg_stat_wal_receiver") == []


async def test_a_sealed_standby_restores_nothing_from_the_operators_archive(trio: Trio) -> None:
    _, n2 = await pair(trio, base_conf="restore_command = 'cp /nowhere/%f %p'\n")
    try:
        await n2.seal(1, NOBODY)
    finally:  # On a busy machine, a restore_command that still runs also makes the seal time out.
        assert await ask(trio, "n2", "SHOW restore_command") == [("",)]


async def test_a_barrier_waits_also_where_the_operators_sessions_do_not(
    trio: Trio, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1, n2 = await pair(trio)
    await ask(trio, "n1", f"ALTER ROLE {pg.SUPERUSER} SET synchronous_commit = local")
    await n1.stop(False)
    await n1.start("", NOBODY, None, False, trio.deadline)
    await n1.apply_names(any_of("n2"), True)
    await n1.barrier(any_of("n2"))
    await n2.seal(1, NOBODY)
    monkeypatch.setattr(adapter, "BARRIER_TIMEOUT", 0.5)
    with pytest.raises(Unavailable, match="no standby has acknowledged"):
        await n1.barrier(any_of("n2"))


async def test_standby_names_are_applied_with_a_checkpoint(trio: Trio) -> None:
    """Commits wait for no standby until the checkpointer has loaded the names."""
    await trio.make_primary("n1")
    query = "SELECT checkpoint_lsn FROM pg_control_checkpoint()"
    before = await ask(trio, "n1", query)
    await trio.servers["n1"].apply_names(any_of("n2"), True)
    assert await ask(trio, "n1", query) != before, "there was no checkpoint"


async def test_a_rewind_waits_for_a_checkpoint_on_the_new_timeline(trio: Trio) -> None:
    """Until then, pg_rewind before version 16 would report that no rewind is required."""
    n1, n2 = await pair(trio)
    await n2.seal(1, NOBODY)
    await n1.stop(False)
    (checkpointer,) = children_titled(n2.processes()[1] or 0, b"postgres: n2: checkpointer")
    os.kill(checkpointer, signal.SIGSTOP)
    try:
        await n2.promote(2, NOBODY)
        rewinding = asyncio.create_task(n1.rewind(trio.upstream("n2")))

        async def waits_or_has_ended() -> bool:
            query = "SELECT 1 FROM pg_stat_activity WHERE wait_event ~ '^Checkpoint(Start|Done)'"
            return rewinding.done() or bool(await ask(trio, "n2", query))

        await eventually("the rewind waits or ends", waits_or_has_ended)
        assert not rewinding.done(), "the rewind did not wait for a checkpoint"
    finally:
        os.kill(checkpointer, signal.SIGCONT)
    await rewinding


@pytest.mark.needs("root")
async def test_a_seal_needs_no_free_space(trio: Trio, tmp_path: Path) -> None:
    n2 = trio.servers["n2"]
    assert isinstance(n2, LocalServer)
    with pg.small_disk(tmp_path / "disk", 1) as disk:
        config = replace(n2.config, data_dir=disk / "data")
        for folder in (config.data_dir, config.state_dir):
            folder.mkdir()
        (config.data_dir / "PG_VERSION").write_text("15\n")
        conf_files.write_role(
            config, RoleSettings(label=label("n2"), names=NOBODY, upstream=trio.upstream("n1"))
        )
        config.passfile.unlink()
        with suppress(OSError):
            (disk / "ballast").write_bytes(bytes(1 << 20))
        conf_files.write_role(config, RoleSettings(names=NOBODY))
        assert "primary_conninfo = ''" in (config.data_dir / ROLE_CONF).read_text()


async def test_a_delay_from_alter_system_does_not_hold_up_a_promotion(trio: Trio) -> None:
    n1, n2 = await pair(trio)
    await ask(trio, "n2", "ALTER SYSTEM SET recovery_min_apply_delay = '1h'")
    await ask(trio, "n2", "SELECT pg_reload_conf()")
    await n1.apply_names(any_of("n2"), True)
    await n1.barrier(any_of("n2"))
    await n2.seal(1, NOBODY)
    assert (await n2.promote(2, NOBODY)).timeline == 2


async def test_a_promotion_without_progress_times_out(
    trio: Trio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pgregent.member.server.promotion.promotion.PROMOTE_TIMEOUT", 1.0)
    _, n2 = await pair(trio)
    await n2.seal(1, NOBODY)
    query = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'"
    ((startup,),) = await ask(trio, "n2", query)
    assert isinstance(startup, int)
    promote = promotion_queries.promote

    async def frozen(conn: sql.Connection, **options: object) -> object:
        os.kill(startup, signal.SIGSTOP)
        return await promote(conn, **options)

    monkeypatch.setattr(promotion_queries, "promote", frozen)
    try:
        with pytest.raises(Unavailable, match="timed out waiting for the promotion"):
            await n2.promote(2, NOBODY)
    finally:
        os.kill(startup, signal.SIGCONT)
