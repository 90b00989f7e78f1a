"""Tests on real servers when a handover switches to a new WAL segment, so that the new timeline
forks at the start of a segment."""

from collections.abc import Iterator
from dataclasses import replace
from typing import LiteralString

import pytest

from pgregent.common.adapters import round_trips
from pgregent.common.adapters.faults import frozen
from pgregent.common.utilities.wal_names import segment_name
from pgregent.member.server.archive.saved_state import read
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.promotion.segment_filling import Wal, useful_padding
from tests.member.server.archive.archiving_helpers import COPY, observe_until, promote
from tests.member.server.storage.clone_helpers import NOBODY, configure, directory, member
from tests.rigs.postgresql.members import shown
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.postgresql.trio import NAMES, RealTrio, any_of, real_standbys

MB = 1 << 20


@pytest.fixture(autouse=True)
def distant_member() -> Iterator[None]:
    """These servers have no agents, whose connections would show the round trip."""
    round_trips.note("n2", "127.0.0.1", 0.03)
    yield
    round_trips.forget("n2")


async def segment(server: LocalServer, function: LiteralString = "pg_current_wal_flush_lsn") -> int:
    return int(str((await shown(server, f"SELECT {function}() - '0/0'"))[0][0])) // SEGMENT_SIZE


async def fill_half_a_segment(primary: LocalServer) -> int:
    """Make commits synchronous, and return the number of the half-filled segment."""
    await primary.apply_names(any_of("n2", "n3"), True, True)
    await shown(primary, "SELECT pg_switch_wal()")
    await shown(primary, "SELECT pg_logical_emit_message(true, '', repeat('x', 8388608))")
    return await segment(primary)


@pytest.mark.postgresql(15, 18)
async def test_a_handover_forks_at_the_start_of_a_segment(trio: RealTrio) -> None:
    n1, n2, n3 = await real_standbys(trio)
    half = await fill_half_a_segment(n1)
    rows = await trio.acknowledged("n1")
    await n1.checkpoint()
    assert await segment(n1) == half, "a restart gains nothing from a switch"
    round_trips.note("n2", "127.0.0.1", 0.002)
    await n1.checkpoint(hands_over=True)
    assert await segment(n1) == half, "close members gain nothing either"
    round_trips.note("n2", "127.0.0.1", 0.03)
    for _ in range(2):
        await n1.checkpoint(hands_over=True)
        assert await segment(n1) == half + 1
    await n1.stop(False, hands_over=True)
    assert await segment(n3, "pg_last_wal_receive_lsn") == half + 1
    fork = (await n2.seal(1, NOBODY)).position.lsn
    assert 0 < fork - (half + 1) * SEGMENT_SIZE < MB
    await n2.promote(2, "")
    assert rows <= await trio.held("n2")


async def test_wal_that_any_member_could_decode_is_not_filled(trio: RealTrio) -> None:
    for name in NAMES:
        configure(member(trio, name), {"wal_level": "logical"})
    n1, _, _ = await real_standbys(trio)
    half = await fill_half_a_segment(n1)
    await n1.checkpoint(hands_over=True)
    assert await segment(n1) == half


async def test_with_archiving_only_the_shutdown_switches(trio: RealTrio) -> None:
    archive = directory(trio, "archive")
    parameters = {"archive_mode": "on", "archive_command": COPY.format(archive)}
    for name in NAMES:
        configure(member(trio, name), parameters)
    n1, n2, _ = await real_standbys(trio)
    half = await fill_half_a_segment(n1)
    await n1.checkpoint(hands_over=True)
    assert await segment(n1) == half
    end = (await n2.observe()).position
    assert end and end.lsn % SEGMENT_SIZE > 12 * MB, "the shutdown has little left to pad"
    await observe_until(n2, "it tracks the archive", lambda: read(n2.config.state_dir).watermark)
    await n1.stop(False, hands_over=True)
    await promote(n2, 2)
    assert await segment(n2) == half + 1
    for name in (segment_name(1, number, SEGMENT_SIZE) for number in (half - 1, half)):
        assert (archive / name).read_bytes() == (n1.config.data_dir / "pg_wal" / name).read_bytes()


async def test_a_frozen_standby_ends_the_filling(trio: RealTrio) -> None:
    n1, _, n3 = await real_standbys(trio)
    half = await fill_half_a_segment(n1)
    with frozen([int(str((await shown(n3, "SELECT pid FROM pg_stat_wal_receiver"))[0][0]))]):
        await n1.checkpoint(hands_over=True)
    await n1.checkpoint(hands_over=True)
    end = (await n1.observe()).position
    assert end and end.lsn < half * SEGMENT_SIZE + 9 * MB


def test_no_switch_is_made_that_would_cost_more_than_it_saves() -> None:
    wal, free = (
        Wal(
            lsn=40 * MB,
            segment_size=16 * MB,
            archives=False,
            standbys=2,
            synchronous=True,
            standby_lsn=40 * MB,
            is_decodable=False,
        ),
        10_000 * MB,
    )
    assert useful_padding(wal, MB, free) == 8 * MB
    assert 0 < useful_padding(replace(wal, archives=True), MB, free) < 6 * MB
    assert not useful_padding(wal, 50 * MB, free), "a bulk load"
    assert not useful_padding(wal, 0, 20 * MB), "a full disk"
    for other in (
        replace(wal, lsn=49 * MB),
        replace(wal, segment_size=64 * MB),
        replace(wal, standbys=1),
        replace(wal, synchronous=False),
        replace(wal, standby_lsn=MB),
    ):
        assert not useful_padding(other, 0, free), other
