"""Tests on real servers that an unused clone does not make the primary retain WAL forever."""

from pathlib import Path

import pytest

from pgregent.member.server.datadir import replacement
from pgregent.postgres.connections import sql
from tests.rigs.postgresql.trio import real_standbys, real_trio


async def test_an_unused_clone_retains_no_wal(
    bin_dir: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """n2 was stuck, so it began to clone n1. Then it streams again, and the clone is not used."""
    monkeypatch.setattr(replacement, "UNUSED_AFTER", 0.5)
    async with real_trio(bin_dir) as trio:
        n1, n2, _ = await real_standbys(trio)

        async def keeps_wal() -> bool:
            conn = await sql.connect(
                n1.config.local, n1.config.superuser, timeout=5.0, superuser=True
            )
            try:
                rows = await conn.execute("SELECT FROM pg_replication_slots WHERE temporary")
                return bool(await rows.fetchall())
            finally:
                await sql.close(conn)

        async def lets_go() -> bool:
            return not await keeps_wal()

        await n2.prepare_clone(trio.upstream("n1"))
        assert await keeps_wal()
        await trio.eventually("the slot is gone", lets_go)
