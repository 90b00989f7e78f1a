"""Tests that the end of WAL which a real standby reports is the end of its last complete record."""

import asyncio
import random
import re
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.wal_names import format_lsn, parse_lsn
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal import records
from pgregent.postgres.wal.layout import PAGE
from tests.member.server.wal.wal_holes_helpers import cable
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.postgresql.trio import Trio, label, real_standbys, real_trio

RECORD = re.compile(r"len \(rec/tot\):\s+\d+/\s*(\d+),.*? lsn: ([0-9A-F/]+), prev")


async def flush_lsn(conn: sql.Connection) -> int:
    row = await (await conn.execute("SELECT pg_current_wal_flush_lsn()::text AS lsn")).fetchone()
    assert row is not None
    return parse_lsn(row["lsn"])


async def _emit(trio: Trio, sizes: list[int]) -> tuple[int, int]:
    """Write records of these sizes on n1, and return its end of WAL before and after."""
    there = trio.upstream("n1")
    conn = await sql.connect(sql.Server(there.host, there.port), pg.ADMIN, timeout=5)
    try:
        began = await flush_lsn(conn)
        for size in sizes:
            await conn.execute(
                "SELECT pg_logical_emit_message(true, 'x', repeat('x', %s))", (size,)
            )
        return began, await flush_lsn(conn)
    finally:
        await sql.close(conn)


async def test_records_end_where_pg_waldump_finds_the_next_ones(bin_dir: Path) -> None:
    chance = random.Random(1)
    async with real_trio(bin_dir) as trio:
        await trio.make_primary("n1")
        sizes = [chance.choice((1, 100, 8_000, 100_000, 500_000)) for _ in range(100)]
        began, end = await _emit(trio, sizes)
        config = trio.servers["n1"].config
        command = [config.bin_dir / "pg_waldump", "-p", config.data_dir / "pg_wal"]
        command += ["-s", format_lsn(began), "-e", format_lsn(end)]
        dump = await asyncio.to_thread(subprocess.check_output, command, text=True)
        starts = [parse_lsn(found[2]) for found in RECORD.finditer(dump)]
        assert len(starts) >= 200 and starts[-1] // SEGMENT_SIZE > began // SEGMENT_SIZE
        # Up to 40 bytes before a record may be the header of its page.
        long = [n for n in range(1, len(starts) - 1) if starts[n + 1] - starts[n] > 80]
        for number in chance.choices(long, k=500):
            cut = chance.randrange(starts[number] + 1, starts[number + 1] - 40)
            found = records.last_complete_record_end(config.data_dir, 1, began, cut, 1000)
            assert starts[number - 1] < found <= starts[number]
            assert records.recent_record_end(config.data_dir, 1, cut) == found


async def test_a_vote_does_not_scan_the_backlog_of_replay(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio:
        await trio.make_primary("n1")
        began, last = await _emit(trio, [10_000] * 20)
        await _emit(trio, [10_000])
        observer = trio.servers["n1"]._observer
        async with observer.connection() as conn:
            status = await status_queries.observe(conn)
            torn = last + PAGE - last % PAGE
            lagging = replace(status, in_recovery=True, replay_lsn=began, receive_lsn=torn)
            end = await observer.wal_end(conn, lagging, max_records=5)
        assert end is not None and last <= end.lsn < torn


@pytest.mark.postgresql(15)
async def test_received_wal_ends_within_a_record_only_at_a_page_boundary(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio:
        n1, n2, _ = await real_standbys(trio)
        start, _ = await _emit(trio, [])
        sizes = [1, 3_000, 20_000, 300_000] * 25
        writers = asyncio.gather(*(_emit(trio, sizes) for _ in range(4)))
        ends: set[int] = set()
        async with n2.config.local_session() as conn:
            while not writers.done():
                ends.add((await status_queries.observe(conn, timeout=10.0)).receive_lsn)
        await writers
        for end in sorted(end for end in ends if end > start and records.is_record_end(end)):
            start = records.last_complete_record_end(n1.config.data_dir, 1, start, end, 10_000)
            assert start == end


async def test_the_beginning_of_a_record_is_not_in_a_vote(bin_dir: Path) -> None:
    """The old primary died while it sent the record. The other standbys have more of it, or less.
    Since the next timeline begins before it, no standby has to be rewound."""
    async with real_trio(bin_dir) as trio:
        _, _, n3 = await real_standbys(trio)
        async with cable(trio.upstream("n1").port, 1 << 40) as (port, network):
            await n3.follow(
                label("n3"), placeholder_names(), Upstream(name="n1", host="127.0.0.1", port=port)
            )

            async def streams() -> bool:
                return bool(network.tasks) and (await n3.observe()).streaming

            await trio.eventually("n3 streams through it", streams)
            network.left = 200_000
            began, _ = await _emit(trio, [1_000_000])
            await network.used_up.wait()

            async def has_begun_it() -> bool:
                async with n3._observer.connection() as conn:
                    return (await status_queries.observe(conn)).receive_lsn > began + 50_000

            await trio.eventually("n3 has the beginning of the record", has_begun_it)
            vote = (await n3.seal(1, placeholder_names())).position
        assert vote.lsn <= began + 100
