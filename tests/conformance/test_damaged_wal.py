"""A real standby whose received WAL is damaged, and one whose replay only waits."""

from pathlib import Path

import pytest

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.server import LocalServer
from pgregent.adapters.postgres.wal.layout import record_start
from pgregent.adapters.postgres.wal.segments import segment_name
from pgregent.core.errors import Refused
from pgregent.core.synchronous_standbys import placeholder_names
from pgregent.core.types import MEMBER_UNFIT, PgState, Postgres
from tests.conformance.segments import SEGMENT_SIZE
from tests.conformance.trio import Trio, any_of, real_standbys, real_trio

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
