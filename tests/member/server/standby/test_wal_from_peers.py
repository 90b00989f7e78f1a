"""Tests how a standby completes and repairs its WAL files from another member's."""

from functools import partial
from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.core.types.register import Position
from pgregent.member.server.standby import catch_up_from_peer, wal_repair
from pgregent.member.server.standby.catch_up_from_peer import fetch_missing_wal, read_part
from pgregent.postgres.wal.layout import PAGE
from tests.member.server.standby.scripted import FILES, SOURCE, Site, Standby, files_of, names
from tests.operations.backups.restore.written_wal import SIZE
from tests.rigs.durability import all_synced

PART = 2 * PAGE


def segments(standby: Standby) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in standby.pg_wal.iterdir() if path.is_file()}


@pytest.fixture
def peer(site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Standby:
    """It has several parts more of segment 1, all of segment 2, and several parts of segment 3."""
    monkeypatch.setattr(catch_up_from_peer, "MAX_PART", PART)
    for number in (1, 2, 3):
        site.write(number)
        site.wal.filler(2 * PART + 100)
    (tmp_path / "peer").mkdir()
    made = Standby(tmp_path / "peer")
    made.take(site.wal)
    return made


async def fetch(peer: Standby, number: int, start: int, end: int) -> tuple[int, bytes]:
    return read_part(peer.config.data_dir, number, start, end)


@pytest.mark.parametrize("until", [SIZE + PAGE, 2 * SIZE, 3 * SIZE + PAGE, 3 * SIZE + PART + PAGE])
async def test_a_standby_gets_exactly_the_missing_wal(
    site: Site, peer: Standby, until: int
) -> None:
    standby = site.standby
    await fetch_missing_wal(standby.config, FILES, partial(fetch, peer), standby.lsn, until)
    wanted = b"".join(files_of(site.wal).values())[: until - SIZE] + bytes(-until % SIZE)
    found = b"".join(content for _, content in sorted(segments(standby).items()))
    assert found == wanted


async def test_a_segment_from_two_timelines_is_not_installed(site: Site, peer: Standby) -> None:
    async def changing(number: int, start: int, end: int) -> tuple[int, bytes]:
        return 2 if start else 1, (await fetch(peer, number, start, end))[1]

    with pytest.raises(Refused, match="timeline"):
        await fetch_missing_wal(site.standby.config, FILES, changing, 2 * SIZE, 3 * SIZE)
    assert list(segments(site.standby)) == names(1, 1)


@pytest.mark.parametrize(
    ("number", "start", "end"),
    [(1, -1, 8), (1, 8, 8), (1, 0, PART + 1), (1, SIZE - 8, SIZE + 1), (4, 0, 8)],
)
def test_a_request_for_wal_that_does_not_exist_or_for_too_much_is_refused(
    peer: Standby, number: int, start: int, end: int
) -> None:
    with pytest.raises(Refused):
        read_part(peer.config.data_dir, number, start, end)


def damage(site: Site, lsn: int) -> None:
    with (site.standby.pg_wal / names(1, lsn // SIZE)[0]).open("r+b") as segment:
        segment.seek(lsn % SIZE)
        segment.write(b"\xff\xfe\xfd\xfc")


async def repair(site: Site, start: int) -> None:
    await wal_repair.repair(site.standby.config, FILES, SOURCE, start, Position(1, site.wal.end))


def share_wal(site: Site) -> None:
    site.primary.take(site.wal)
    site.standby.take(site.wal)


def kept(site: Site) -> dict[str, bytes]:
    folder = site.standby.config.state_dir / "damaged-wal"
    return {path.name: path.read_bytes() for path in folder.glob("*")}


async def test_a_record_in_two_segments_is_repaired_and_the_damaged_files_are_kept(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(wal_repair, "CHUNK", PAGE)
    site.write(2)
    site.wal.end = 3 * SIZE - 2 * PAGE
    site.wal.fill_segment(leaving=PAGE + 200)
    start = site.wal.filler(3 * PAGE)
    following = site.wal.filler()
    share_wal(site)
    for lsn in (start + 100, 3 * SIZE + 100, following + 4):
        damage(site, lsn)
    damaged = {name: segments(site.standby)[name] for name in names(1, 2, 3)}
    await repair(site, start)
    assert segments(site.standby) == files_of(site.wal)
    assert kept(site) == damaged
    damage(site, start + 4)
    with all_synced(site.wal.root):
        await repair(site, start)
    assert segments(site.standby) == files_of(site.wal) and kept(site) == damaged


async def test_only_the_newest_damaged_files_are_kept(site: Site) -> None:
    for number in range(1, 7):
        site.write(number)
        start = site.wal.commit(1)
        share_wal(site)
        damage(site, start + 4)
        await repair(site, start)
    assert sorted(kept(site)) == names(1, 3, 4, 5, 6)


async def test_a_record_that_ends_with_its_segment_needs_no_further_one(site: Site) -> None:
    site.wal.end = 2 * SIZE - PAGE
    site.wal.fill_segment(leaving=104)
    start = site.wal.filler(104)
    share_wal(site)
    damage(site, start + 4)
    await repair(site, start)
    assert segments(site.standby) == files_of(site.wal)


async def test_a_repair_of_later_records_alone_is_no_success(site: Site) -> None:
    start = site.wal.commit(1)
    site.wal.filler(2 * PAGE)
    later = site.wal.commit(2)
    share_wal(site)
    damage(site, start + 4)
    site.primary.files = segments(site.standby)
    damage(site, later + 4)
    with pytest.raises(Refused, match="no intact copy"):
        await repair(site, start)


@pytest.mark.parametrize(("lacking", "why"), [("primary", "removed"), ("standby", "is missing")])
async def test_a_repair_needs_both_copies(site: Site, lacking: str, why: str) -> None:
    start = site.wal.end
    site.wal.commit(1)
    share_wal(site)
    if lacking == "primary":
        site.primary.files.clear()
    else:
        (site.standby.pg_wal / names(1, 1)[0]).unlink()
    with pytest.raises(Refused, match=why):
        await repair(site, start)
