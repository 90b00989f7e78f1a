"""Tests detecting and repairing damaged WAL on a real standby. Replay that only waits must not
count as damage."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from pgregent.common.utilities.wal_names import format_lsn, segment_name
from pgregent.core.errors import Refused
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.problem_kinds import MEMBER_UNFIT
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql
from pgregent.postgres.wal import kept_segment
from pgregent.postgres.wal.layout import PAGE, record_start
from pgregent.postgres.wal.segment_files import install_segment
from tests.member.server.wal.damaged_wal_helpers import damage_record, segment_with
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.postgresql.trio import Trio, any_of, real_standbys, real_trio

NOBODY = placeholder_names()

pytestmark = pytest.mark.postgresql(15)


async def run(server: LocalServer, statement: str) -> None:
    async with server.config.local_session() as conn:
        await conn.execute(statement.encode())


async def observed(trio: Trio, server: LocalServer, field: str) -> Postgres:
    async def is_set() -> Postgres | None:
        seen = await server.observe()
        return seen if getattr(seen, field) else None

    seen = await trio.eventually(field, is_set)
    assert seen is not None
    return seen


@pytest.mark.parametrize("damage", ["length", "zeros before a switch"])
async def test_a_standby_is_promoted_only_after_its_wal_is_repaired(
    bin_dir: Path, damage: str
) -> None:
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        await n1.apply_names(any_of("n2", "n3").replace("ANY 1", "ANY 2"), True)
        await run(n2, "SELECT pg_wal_replay_pause()")
        await observed(trio, n2, "replay_paused")
        await trio.acknowledged("n1", 1)
        start = (await n1.observe()).replay_lsn
        acked = await trio.acknowledged("n1")
        if damage != "length":
            await run(n1, "SELECT pg_switch_wal()")
        await received(trio, n1, n2, n3)
        await n1.stop(True)
        number, offset = divmod(record_start(start, SEGMENT_SIZE), SEGMENT_SIZE)
        path = n2.config.data_dir / "pg_wal" / segment_name(1, number, SEGMENT_SIZE)
        with path.open("r+b") as segment:
            segment.seek(offset)
            segment.write(b"\xff\xff\xff\x01" if damage == "length" else bytes(16))
        damaged = path.read_bytes()
        votes = [(await server.seal(1, NOBODY)).position for server in (n2, n3)]
        assert votes[0] == votes[1], "the vote covers all that the standby has confirmed"
        await run(n2, "SELECT pg_wal_replay_resume()")
        with pytest.raises(Refused):
            await n2.promote(2, NOBODY)
        seen = await observed(trio, n2, "damaged_wal")
        assert (seen.state, seen.replay_lsn) == (PgState.STANDBY, start)
        assert MEMBER_UNFIT in [problem.kind for problem in seen.problems]
        await n2.repair_wal(trio.upstream("n3"), start, votes[1])
        assert await trio.held("n2") >= acked
        assert (await n2.promote(2, NOBODY)).start == votes[0].lsn
        assert (n2.config.state_dir / "damaged-wal" / path.name).read_bytes() == damaged


async def received(trio: Trio, primary: LocalServer, *standbys: LocalServer) -> None:
    async def have_all() -> bool:
        return len({(await server.observe()).position for server in (primary, *standbys)}) == 1

    await trio.eventually("the standbys have all WAL", have_all)


async def test_delayed_replay_is_not_damage(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio:
        n1, n2, _ = await real_standbys(trio)
        await run(n2, "ALTER SYSTEM SET recovery_min_apply_delay = '1h'")
        await run(n2, "SELECT pg_reload_conf()")

        async def is_behind() -> bool:
            await trio.acknowledged("n1", 1)
            query = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'RecoveryApplyDelay'"
            async with n2.config.local_session() as conn:
                return bool(await sql.fetch(conn, query, timeout=5.0))

        await trio.eventually("replay waits", is_behind)
        await n1.stop(True)
        assert not (await observed(trio, n2, "replay_delayed")).damaged_wal


def assert_readable(server: LocalServer, start: int, end: int) -> None:
    command = [server.config.bin_dir / "pg_waldump", "-q", "-p", server.config.data_dir]
    subprocess.run([*command, "-s", format_lsn(start), "-e", format_lsn(end)], check=True)


async def replayed(trio: Trio, server: LocalServer) -> int:
    await trio.held(server.config.name)
    return (await server.observe()).replay_lsn


@pytest.mark.parametrize("how", ["streaming", "files"])
async def test_a_catch_up_from_a_damaged_source_keeps_the_intact_wal(
    bin_dir: Path, how: str
) -> None:
    """n2 has the last commits, and has not noticed that an earlier record is damaged."""
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        await n1.apply_names(any_of("n2"), True)
        await received(trio, n1, n2, n3)
        await run(n2, "SELECT pg_wal_replay_pause()")
        await observed(trio, n2, "replay_paused")
        acked = await trio.acknowledged("n1", 1)
        await received(trio, n1, n3)
        start = await replayed(trio, n3)
        acked |= await trio.acknowledged("n1", 1)
        await received(trio, n1, n3)
        await n3.seal(1, NOBODY)
        acked |= await trio.acknowledged("n1", 1)
        await n1.stop(True)
        end = (await n2.seal(1, NOBODY)).position
        damage_record(n2, start)
        if how == "streaming":
            await n3.catch_up(1, NOBODY, trio.upstream("n2"), end.lsn)
        else:
            await n2.stop(True)
            await n3.complete_wal(1, NOBODY, trio.upstream("n2"), end.lsn)
        assert await trio.held("n3") == acked
        assert_readable(n3, start, end.lsn)


async def test_frozen_replay_is_not_damage_and_a_repair_copies_no_damage(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        await n1.apply_names(any_of("n2", "n3").replace("ANY 1", "ANY 2"), True)
        query = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'RecoveryWalStream'"

        async def freeze() -> int:
            async with n2.config.local_session() as conn:
                for row in await sql.fetch(conn, query, timeout=5.0):
                    os.kill(row["pid"], signal.SIGSTOP)
                    if await sql.fetch(conn, query, timeout=5.0):
                        return row["pid"]
                    os.kill(row["pid"], signal.SIGCONT)
            return 0

        startup = await trio.eventually("recovery is frozen while it waits for WAL", freeze)
        try:
            acked = await trio.acknowledged("n1", 1)
            middle = await replayed(trio, n3)
            acked |= await trio.acknowledged("n1", 1)
            await received(trio, n1, n2, n3)
            await n1.stop(True)
            seen = await observed(trio, n2, "problems")
            assert not seen.damaged_wal and seen.position is not None
            damage_record(n2, seen.replay_lsn)
        finally:
            os.kill(startup, signal.SIGCONT)
        await observed(trio, n2, "damaged_wal")
        await replayed(trio, n3)
        damage_record(n3, middle)
        await n2.repair_wal(trio.upstream("n3"), seen.replay_lsn, seen.position)
        assert_readable(n2, seen.replay_lsn, seen.position.lsn)
        assert await trio.held("n2") == acked


async def test_the_wal_behind_a_fork_never_gets_into_the_new_timeline(bin_dir: Path) -> None:
    """n2 is promoted without its last WAL, which stays in recycled segments and in a kept one."""

    async def fill(server: LocalServer, length: int) -> None:
        message = f"pg_logical_emit_message(true, 'x', repeat('x', {length}))"
        query = f"SELECT {message} FROM generate_series(1, {4 * PAGE // length})"
        await run(server, f"SET synchronous_commit = local; {query}")

    async with real_trio(bin_dir) as trio:
        n1, n2, _ = await real_standbys(trio)
        await run(n1, "SELECT pg_switch_wal()")
        await fill(n1, 50)
        await received(trio, n1, n2)
        await trio.held("n2")
        fork = (await n2.seal(1, NOBODY)).position.lsn
        following = fork + -fork % SEGMENT_SIZE
        await fill(n1, 300)
        await run(n1, "SELECT pg_switch_wal()")
        await fill(n1, 300)
        await n2.promote(2, NOBODY)
        await fill(n2, 70)
        await run(n2, "SELECT pg_switch_wal()")
        await fill(n2, 70)
        await n2.stop(True)
        data = n2.config.data_dir
        first, second = (
            data / "pg_wal" / segment_name(2, lsn // SEGMENT_SIZE, SEGMENT_SIZE)
            for lsn in (fork, following)
        )

        # The segment is complete, or a walreceiver has not got beyond the fork.
        whole, at = first.read_bytes(), fork % SEGMENT_SIZE
        damage_record(n1, fork)
        for content in (whole, whole[:at].ljust(SEGMENT_SIZE, b"\0")):
            first.write_bytes(content)
            kept = segment_with(n2, fork).with_suffix(".kept")
            kept.write_bytes(segment_with(n1, fork).read_bytes())
            kept_segment.put_back(data)
            assert first.read_bytes() == content and not kept.exists()

        # A walreceiver may have begun to overwrite the recycled file. The new one may be short.
        damage_record(n1, following)  # Like a record that began in the previous segment.
        whole, recycled = second.read_bytes(), segment_with(n1, following).read_bytes()
        for streamed, length in ((0, SEGMENT_SIZE), (PAGE + 999, SEGMENT_SIZE), (0, 999)):
            content = whole[:length].ljust(SEGMENT_SIZE, b"\0")
            second.write_bytes(whole[:streamed] + recycled[streamed:])
            (data / "restored").write_bytes(content)
            install_segment(data / "restored", second, None, None)
            assert second.read_bytes() == content, (streamed, length)
