"""Tests that a real standby misses no commit if its last WAL record continues in a segment that it
lacks.

A primary dies during a bulk load. On its standbys, or its own disk, the last record is cut off at
or after the end of a segment. The new primary's timeline forks before that segment.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.wal_names import parse_lsn
from pgregent.core.errors import Unavailable
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.core.types.observation import PgState
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.standby.sealed_wal import SealedWal
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal import torn_record
from pgregent.postgres.wal.control_file import controldata
from pgregent.postgres.wal.layout import PAGE
from pgregent.postgres.wal.records import WalFiles
from pgregent.postgres.wal.timelines import newest_segments
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.postgresql.trio import Trio, any_of, label, real_standbys, real_trio

pytestmark = pytest.mark.postgresql(14)


NOBODY = placeholder_names()
BULK = {"wal_writer_delay": "10s", "wal_writer_flush_after": "1GB", "wal_buffers": "64kB"}
"""A long transaction's WAL is then flushed only at the end of each segment."""


async def _emit(conn: sql.Connection, size: int) -> int:
    """Write a record of about this size, and return where it ends."""
    query = t"SELECT pg_logical_emit_message(false, 'x', repeat('x', {size}))::text"
    return parse_lsn(await sql.value(conn, query))


async def _fill_segment(trio: Trio, in_last_page: bool) -> int:
    """Leave a record half-way from one segment to the next; returns where that one begins. A record
    that begins `in_last_page` is torn only after all of the next segment."""
    there = trio.upstream("n1")
    conn = await sql.connect(sql.Server(there.host, there.port), pg.ADMIN, timeout=5)
    try:
        await conn.execute("SELECT pg_switch_wal()")
        at = await _flushed(conn)
        border = (at // SEGMENT_SIZE + 1) * SEGMENT_SIZE
        await conn.execute(
            "SELECT count(pg_logical_emit_message(false, 'x', repeat('x', 8000)))"
            " FROM generate_series(1, %s)",
            ((border - at - 300_000) // 8100,),
        )
        while in_last_page and await _emit(conn, 4000) < border - 6000:
            pass
        await _emit(conn, SEGMENT_SIZE + 100_000 if in_last_page else 1_000_000)
        assert await _flushed(conn) == border + in_last_page * SEGMENT_SIZE
        return border
    finally:
        await sql.close(conn)


async def _flushed(conn: sql.Connection) -> int:
    row = await (await conn.execute("SELECT pg_current_wal_flush_lsn()::text AS lsn")).fetchone()
    assert row is not None
    return parse_lsn(row["lsn"])


async def _load(
    trio: Trio, in_last_page: bool = False
) -> tuple[int, LocalServer, LocalServer, LocalServer]:
    """Both standbys get the segment; returns where the next one begins."""
    for server in trio.servers.values():
        assert isinstance(server, LocalServer)
        server.config = replace(server.config, parameters={**server.config.parameters, **BULK})
    n1, n2, n3 = await real_standbys(trio)
    border = await _fill_segment(trio, in_last_page)

    async def has_segment() -> bool:
        found = []
        for server in (n2, n3):
            async with server._observer.connection() as conn:
                found.append((await status_queries.observe(conn)).receive_lsn)
        return min(found) >= border + in_last_page * SEGMENT_SIZE

    await trio.eventually("both have the segment", has_segment)
    return border, n1, n2, n3


async def _load_and_die(trio: Trio) -> tuple[int, LocalServer, LocalServer, LocalServer]:
    border, n1, n2, n3 = await _load(trio)
    await n1.stop(True)
    return border, n1, n2, n3


async def _promote(server: LocalServer, term: int, border: int) -> None:
    assert (await server.seal(term, NOBODY)).position.lsn < border
    await server.promote(term, NOBODY)
    await server.keep_slots(("n1", "n2", "n3"))


async def _confirms_what_it_has(trio: Trio, primary: str, standby: str) -> None:
    """The standby confirms commits, is promoted when the primary is lost, and has them all."""
    old, new = trio.servers[primary], trio.servers[standby]
    await old.apply_names(any_of(standby), True)

    async def streams() -> bool:
        return (await new.observe()).streaming

    await trio.eventually(f"{standby} streams", streams)
    writes = [await trio.write(primary) for _ in range(3)]

    async def acknowledged() -> bool:
        return all(write.acked for write in writes)

    await trio.eventually("they are acknowledged", acknowledged)
    await old.stop(True)
    await new.seal(3, NOBODY)
    await new.promote(3, NOBODY)
    assert await trio.held(standby) >= {write.number for write in writes}


async def test_a_standby_that_voted(bin_dir: Path) -> None:
    """Its agent is restarted after the vote."""
    async with real_trio(bin_dir) as trio:
        border, _, n2, n3 = await _load_and_die(trio)
        assert (await n3.seal(2, NOBODY)).position.lsn < border
        n3._wal = SealedWal(n3._observer, n3._files)
        await _promote(n2, 2, border)
        await n3.follow(label("n3"), NOBODY, trio.upstream("n2"))
        await _confirms_what_it_has(trio, "n2", "n3")


async def test_a_standby_whose_end_of_wal_was_read_from_its_files(bin_dir: Path) -> None:
    """Every start begins that search, which can end after the standby has streamed and sealed."""
    async with real_trio(bin_dir) as trio:
        border, _, n2, n3 = await _load_and_die(trio)
        await n3.seal(2, NOBODY)
        n3._wal = SealedWal(n3._observer, n3._files)

        async def has_read_end() -> bool:
            n3._background.start_wal_end_search(n3.config)
            return n3._observer.starting_wal_end is not None

        await trio.eventually("the end of WAL is read", has_read_end)
        await _promote(n2, 2, border)
        await n3.follow(label("n3"), NOBODY, trio.upstream("n2"))
        await _confirms_what_it_has(trio, "n2", "n3")


async def test_a_standby_that_did_not_vote(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio:
        border, _, n2, n3 = await _load_and_die(trio)
        await _promote(n2, 2, border)
        await n3.follow(label("n3"), NOBODY, trio.upstream("n2"))
        await _confirms_what_it_has(trio, "n2", "n3")


@pytest.mark.parametrize("how", ["streaming", "files"])
async def test_a_voter_that_catches_up_gets_the_whole_record(bin_dir: Path, how: str) -> None:
    """Recovery has its start in memory, but other standbys and crash recovery need the file. After
    a restart, the voter might accept no connections."""
    async with real_trio(bin_dir) as trio:
        border, n1, n2, n3 = await _load(trio, in_last_page=True)
        voted = (await n3.seal(1, NOBODY)).position.lsn
        assert border - PAGE <= voted < border
        n3._wal, processes = SealedWal(n3._observer, n3._files), n3.processes()
        again = (await n3.seal(1, NOBODY)).position.lsn
        kept = await trio.acknowledged("n1", 1)
        await trio.has_all_of("n2", "n1")
        await n1.observe()
        await n1.stop(True)
        if how == "streaming":
            end = (await n2.seal(1, NOBODY)).position.lsn
            await n3.catch_up(1, NOBODY, trio.upstream("n2"), end)
        else:
            end = (await n1.read_wal_end(1)).position.lsn
            await n3.complete_wal(1, NOBODY, trio.upstream("n1"), end)
        await n3.promote(2, "")
        assert await trio.held("n3") == kept
        assert _last_page(n3, border) == _last_page(n1, border)
        assert (again, n3.processes()) == (voted, processes)


async def test_a_voter_that_catches_up_to_a_later_timeline(bin_dir: Path) -> None:
    """Its agent is restarted after the vote."""
    async with real_trio(bin_dir) as trio:
        border, _, n2, n3 = await _load_and_die(trio)
        await n3.seal(2, NOBODY)
        n3._wal = SealedWal(n3._observer, n3._files)
        await _promote(n2, 2, border)
        await n2.apply_names("", True)
        kept = await trio.acknowledged("n2", 1)
        end = (await n2.observe()).position
        assert end is not None
        await n3.catch_up(3, NOBODY, trio.upstream("n2"), end.lsn, later_timeline=True)
        await n3.promote(3, "")
        assert await trio.held("n3") == kept


def _last_page(server: LocalServer, border: int) -> bytes:
    with WalFiles(data_dir=server.config.data_dir, timeline=1, size=SEGMENT_SIZE) as wal:
        return wal.read(border - PAGE, PAGE)


def _truncate_wal(server: LocalServer, border: int, kept: int) -> None:
    """Keep only the first bytes of the WAL after `border`, as if no more had been written."""
    for number, (_, path) in newest_segments(server.config.data_dir).items():
        if number * SEGMENT_SIZE > border or not kept:
            if number * SEGMENT_SIZE >= border:
                path.unlink()
        elif number * SEGMENT_SIZE == border:
            with open(path, "r+b") as segment:
                segment.seek(kept)
                segment.write(bytes(SEGMENT_SIZE - kept))


async def test_the_old_primary(bin_dir: Path) -> None:
    """It comes back as a standby of the new one."""
    async with real_trio(bin_dir) as trio:
        border, n1, n2, _ = await _load_and_die(trio)
        await _promote(n2, 2, border)
        _truncate_wal(n1, border, 0)
        await n1.start(label("n1"), NOBODY, trio.upstream("n2"), True, trio.deadline)
        await _confirms_what_it_has(trio, "n2", "n1")


async def test_the_beginning_is_found_wherever_the_wal_ends(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio:
        border, n1, _, _ = await _load_and_die(trio)
        data_dir = n1.config.data_dir
        known = controldata(n1.config.bin_dir, data_dir).redo_lsn
        _, path = newest_segments(data_dir)[border // SEGMENT_SIZE - 1]
        complete = path.read_bytes()
        for kept in (100_000, 8192 * 3, 0):
            _truncate_wal(n1, border, kept)
            assert torn_record.erase(data_dir, known)
            assert not torn_record.erase(data_dir, known)
            path.write_bytes(complete)


async def test_a_standby_that_came_back_to_its_primary_by_itself(bin_dir: Path) -> None:
    """n1 is promoted again at its old address, while n3 has no agent."""
    async with real_trio(bin_dir) as trio:
        border, n1, _, n3 = await _load_and_die(trio)
        _truncate_wal(n1, border, 0)
        await n1.start(label("n1"), NOBODY, None, True, trio.deadline)
        await _promote(n1, 2, border)
        there = trio.upstream("n1")
        conn = await sql.connect(sql.Server(there.host, there.port), pg.ADMIN, timeout=5)
        await n1.apply_names("", False)
        while await _flushed(conn) < border:
            await conn.execute("SELECT pg_switch_wal()")
            await conn.execute("SELECT pg_logical_emit_message(true, 'x', 'x')")
        await sql.close(conn)

        async def has_ended() -> bool:
            return (await n3.observe()).state is PgState.STOPPED

        async def receives() -> bool:
            return (await n3.observe()).upstream_timeline == 2 or await has_ended()

        # If recovery comes to the gap before the agent does, it ends the server with a PANIC.
        await trio.eventually("n3 receives timeline 2", receives)
        try:
            await n3.follow(label("n3"), NOBODY, there)
        except Unavailable:
            await trio.eventually("n3 has ended", has_ended)
            await n3.start(label("n3"), NOBODY, there, True, trio.deadline)
        await _confirms_what_it_has(trio, "n1", "n3")
