"""A restore finds commits, restore points and the end of the WAL, wherever a record lies."""

from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.timeline_history import STUB, history_name
from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from tests.operations.backups.decisions.facts import minute
from tests.operations.backups.restore.written_wal import MAJOR, PAGE, SIZE, Wal
from tests.rigs.refusals import refused

pytestmark = pytest.mark.postgresql(MAJOR)


def commits_by_segment(wal: Wal, *segments: tuple[float, ...]) -> dict[float, int]:
    """Archive one segment for each argument. Return the LSN of the commit at each time."""
    lsns: dict[float, int] = {}
    for times in segments:
        lsns |= {at: wal.commit(at) for at in times}
        wal.switch()
    wal.archive()
    return lsns


async def test_the_last_commit_before_a_position_is_found(
    installed: ServerConfig, wal: Wal
) -> None:
    """Concurrent transactions can take their times in another order than their LSNs."""
    lsns = commits_by_segment(wal, (1, 3, 2), (), (4, 5))
    wal.roll_back(6)
    wal.archive_all()
    async with wal.opened(installed) as (archive, search, _):
        positions = (lsns[1], lsns[4], lsns[5], 4 * SIZE, wal.end)
        found = [await search.last_commit(archive.segments(1), lsn) for lsn in positions]
    assert found == [None, *map(minute, (3, 4, 5, 6))]


async def test_the_first_commit_from_a_position_on_is_found(
    installed: ServerConfig, wal: Wal
) -> None:
    lsns = commits_by_segment(wal, (1, 2), (), (3, 4))
    async with wal.opened(installed) as (archive, search, _):
        positions = (0, lsns[2], lsns[2] + 1, lsns[4] + 1)
        found = [await search.first_commit(archive.segments(1), lsn) for lsn in positions]
    assert found == [*map(minute, (1, 2, 3)), None]


async def test_the_commit_before_each_time_is_found(installed: ServerConfig, wal: Wal) -> None:
    lsns = commits_by_segment(wal, (), (1, 2), (), (), (3, 4, 5), (6,), (), (), ())
    async with wal.opened(installed) as (archive, search, _):
        found = [await search.commit_before(archive.segments(1), minute(at)) for at in range(8)]
    assert found == [0, *lsns.values(), lsns[6]]


async def test_no_commit_after_the_time_is_recovered_if_the_clock_went_back(
    installed: ServerConfig, wal: Wal
) -> None:
    lsns = commits_by_segment(wal, (1, 5, 2))
    async with wal.opened(installed) as (archive, search, _):
        assert await search.commit_before(archive.segments(1), minute(3)) == lsns[1]


@pytest.mark.parametrize("fault", ["record", "first record", "truncated"])
async def test_damage_is_refused_only_if_it_may_hide_a_commit_before_the_time(
    installed: ServerConfig, wal: Wal, fault: str
) -> None:
    lsns = commits_by_segment(wal, (1, 2), (3,), (4, 5), (6, 7), (8,))
    if fault == "truncated":
        wal.path(3).write_bytes(b"")
    else:
        wal.damage(lsns[5 if fault == "record" else 4])
    async with wal.opened(installed) as (archive, search, _):
        segments = archive.segments(1)
        assert await search.commit_before(segments, minute(1)) == lsns[1]
        with refused("", wal.path(3).name):
            await search.commit_before(segments, minute(5))
        assert await search.commit_before(segments, minute(6)) == lsns[6]


async def test_the_end_of_a_partial_segment_is_not_taken_for_damage_before_it(
    installed: ServerConfig, wal: Wal
) -> None:
    lsns = commits_by_segment(wal, (1,))
    wal.commit(2)
    wal.archive(partial=True)
    async with wal.opened(installed) as (archive, search, _):
        assert await search.commit_before(archive.segments(1), minute(1)) == lsns[1]


async def test_records_that_cross_the_end_of_a_segment_are_found(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.commit(1)
    wal.fill_segment(leaving=16)
    crossing = wal.commit(2)
    wal.commit(3)
    wal.fill_segment(leaving=40)
    point = wal.restore_point("point")
    wal.archive_all()
    async with wal.opened(installed) as (archive, search, _):
        segments = archive.segments(1)
        # Without its successor, the segment seems to be damaged. That must not be remembered.
        assert await search.last_commit(segments[:1], 2 * SIZE) == minute(1)
        assert await search.commit_before(segments, minute(2)) == crossing
        assert await search.restore_point(segments, "point") == point


async def test_the_last_restore_point_of_a_name_counts(installed: ServerConfig, wal: Wal) -> None:
    wal.restore_point("point")
    wal.switch()
    last = [wal.restore_point(name) for name in ("point", "point", "point 2")][1]
    wal.switch()
    wal.archive_all()
    async with wal.opened(installed) as (archive, search, _):
        assert await search.restore_point(archive.segments(1), "point") == last
        assert await search.restore_point(archive.segments(1), "poi") is None


async def test_each_new_tablespace_is_found_once_and_few_segments_are_kept(
    installed: ServerConfig, wal: Wal
) -> None:
    created = []
    for number in range(5):
        created.append((wal.create_tablespace(f"/disk {number}"), f"/disk {number}"))
        wal.create_tablespace("")
        wal.archive_all()
    async with wal.opened(installed) as (archive, search, scratch):
        assert sorted(await search.new_tablespaces(archive.segments(1))) == created
        assert len(list(scratch.glob("0*"))) == 2


async def test_a_position_is_before_the_end_only_if_a_record_follows(
    installed: ServerConfig, wal: Wal
) -> None:
    switches = [wal.switch() for _ in range(3)]
    wal.archive()
    async with wal.opened(installed) as (archive, search, _):
        positions = (switches[0], switches[1] + 24, switches[2], switches[2] + 24, wal.end)
        found = [await search.has_record_from(archive.segments(1), lsn) for lsn in positions]
    assert found == [True, True, True, False, False]


async def test_a_record_that_the_archive_has_only_in_part_does_not_count(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.fill_segment(leaving=64)
    whole = wal.filler()
    cut = wal.filler(SIZE + PAGE)
    wal.archive()
    async with wal.opened(installed) as (archive, search, _):
        segments = archive.segments(1)
        assert not await search.has_record_from(segments, cut)
        assert await search.has_record_from(segments, whole)


async def test_the_same_segment_of_two_timelines_is_not_confused(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.commit(1)
    empty, new = wal.fork(2), wal.fork(3)
    for one, at in ((wal, 2), (new, 3)):
        one.commit(at)
        one.archive_all()
    empty.archive()
    async with wal.opened(installed) as (archive, search, _):
        found = [await search.last_commit(archive.segments(n), wal.end) for n in (1, 3, 2)]
    assert found == [minute(2), minute(3), minute(1)]


async def test_a_segment_of_another_cluster_is_refused(installed: ServerConfig, wal: Wal) -> None:
    other = Wal(wal.root, system_id=2)
    for one in (wal, other):
        one.archive_all()
    other.path(1).replace(wal.path(1))
    async with wal.opened(installed) as (archive, search, _):
        with refused("", wal.path(1).name, "another cluster"):
            await search.last_commit(archive.segments(1), wal.end)


async def test_a_missing_pg_waldump_is_not_taken_for_wal_without_commits(
    installed: ServerConfig, wal: Wal
) -> None:
    commits_by_segment(wal, (1,))
    async with wal.opened(replace(installed, bin_dir=wal.root)) as (archive, search, _):
        with refused("", "pg_waldump"):
            await search.last_commit(archive.segments(1), wal.end)


async def test_all_history_files_are_read_or_the_restore_fails(
    config: ServerConfig, wal: Wal
) -> None:
    wal.archive_all()
    histories = {number: STUB * number for number in range(2, 8)}
    for number, text in histories.items():
        wal.path(1).with_name(history_name(number)).write_bytes(text)
    async with wal.opened(config) as (archive, _, _):
        assert archive.histories == histories
    wal.path(1).with_name(history_name(8)).symlink_to("gone")
    with pytest.raises(Refused, match=f"fetch {history_name(8)}"):
        async with wal.opened(config):
            pass


# --- whether a recovery has ended before the end of the archive --------------------------------


async def continues(config: ServerConfig, wal: Wal, *lsns: int) -> list[bool]:
    async with wal.opened(config) as (archive, search, _):
        return [await search.continues_after(archive.segments(1)[-1], lsn) for lsn in lsns]


async def test_any_record_after_the_end_of_a_recovery_is_noticed(
    config: ServerConfig, wal: Wal
) -> None:
    earlier = wal.commit(1)
    wal.switch()
    wal.filler(2 * PAGE)
    last = wal.switch()
    wal.archive()
    assert await continues(config, wal, earlier, last, last + 24) == [True, True, False]


@pytest.mark.parametrize(("leaving", "follows"), [(0, False), (32, True)])
async def test_a_destroyed_record_is_noticed_if_another_begins_on_a_later_page(
    config: ServerConfig, wal: Wal, leaving: int, follows: bool
) -> None:
    wal.fill_segment(leaving=PAGE + 64)
    destroyed = wal.filler(64 + PAGE - 24 - leaving)
    if follows:
        wal.filler(leaving)
    wal.archive()
    assert await continues(config, wal, destroyed) == [True]
    wal.damage(destroyed)
    assert await continues(config, wal, destroyed) == [follows]


async def test_a_recovery_may_end_at_a_record_whose_rest_is_not_archived(
    config: ServerConfig, wal: Wal
) -> None:
    wal.fill_segment(leaving=PAGE + 64)
    cut = wal.filler(2 * PAGE)
    wal.archive()
    assert await continues(config, wal, cut) == [False]


async def test_a_partial_segment_may_end_with_a_torn_record_and_recycled_pages(
    config: ServerConfig, wal: Wal
) -> None:
    wal.fill_segment(leaving=SIZE - 3 * PAGE)
    wal.switch()
    torn = [wal.commit(1), wal.commit(2)][1]
    wal.archive(partial=True)
    partial: Path = wal.path(2, ".partial")
    partial.write_bytes(partial.read_bytes()[:PAGE] + wal.path(1).read_bytes()[PAGE:])
    assert await continues(config, wal, torn) == [False]
