"""Tests clusters whose WAL segments are smaller or larger than initdb's default."""

import asyncio
import sys
from collections.abc import AsyncGenerator
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.timeline_history import HistoryEntry, history_name
from pgregent.common.utilities.wal_names import format_lsn, parse_lsn, segment_name, segment_number
from pgregent.core.errors import Refused
from pgregent.core.types.problem_kinds import ARCHIVE_FAILING, ARCHIVE_GAP
from pgregent.member.server.archive import passes, restore_command
from pgregent.member.server.conf import dry_run
from pgregent.member.server.datadir import preflight
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.standby import catch_up_from_peer
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.queries import wal as wal_queries
from pgregent.postgres.queries.archive import ARCHIVE_SLOT
from pgregent.postgres.wal import torn_record
from pgregent.postgres.wal.control_file import controldata
from pgregent.postgres.wal.first_segment import complete_first_segments
from pgregent.postgres.wal.layout import LONG_HEADER, PAGE, SHORT_HEADER
from pgregent.postgres.wal.segment_files import MAX_PART, NewSegment
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.timelines import (
    forks,
    newest_segments,
    segment_in_history,
    wal_timeline_at,
)
from tests.member.server.archive.archiving_helpers import promote, switch_wal
from tests.member.server.storage.clone_helpers import (
    NOBODY,
    configure,
    directory,
    follow,
    member,
    session,
)
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import shown
from tests.rigs.postgresql.segments import fake_data_dir
from tests.rigs.postgresql.trio import RealTrio, any_of, real_trio
from tests.rigs.refusals import refused

MB = 1 << 20
SIZES = pytest.mark.parametrize("size", [MB, 64 * MB], ids=["1MB", "64MB"])


@pytest.mark.parametrize(
    ("size", "name"),
    [(MB, "000000030000000200000C00"), (1024 * MB, "000000030000000200000003")],
)
def test_names_of_segments(tmp_path: Path, size: int, name: str) -> None:
    data, lsn = fake_data_dir(tmp_path, size), parse_lsn("2/C0000028")
    (data / "pg_wal" / name).touch()
    assert segment_in_history(b"1\t2/C0000028\tx\n", 3, lsn // size, size) == name
    assert newest_segments(data) == {lsn // size: (3, data / "pg_wal" / name)}
    assert wal_timeline_at(data, lsn) == 3
    assert wal_timeline_at(data, lsn + size) is None


def test_a_size_is_never_guessed(tmp_path: Path) -> None:
    with pytest.raises(Refused, match="could not read"):
        segment_size(tmp_path)
    with refused("bad_control_file"):
        segment_size(fake_data_dir(tmp_path, 3 * MB))


def _pages(start: int, length: int) -> bytearray:
    """Pages of WAL from the LSN `start` on, each with its address and no record."""
    content = bytearray(length)
    for at in range(0, length, PAGE):
        content[at + 8 : at + 16] = (start + at).to_bytes(8, sys.byteorder)
    return content


@SIZES
def test_a_hole_before_a_fork_is_filled(tmp_path: Path, size: int) -> None:
    data, before = fake_data_dir(tmp_path, size), size - PAGE
    old, new = (data / "pg_wal" / segment_name(timeline, 70, size) for timeline in (1, 2))
    history = f"1\t{format_lsn(70 * size + before)}\tx\n"
    (data / "pg_wal" / history_name(2)).write_text(history)
    complete = _pages(70 * size, size)
    old.write_bytes(complete)
    new.write_bytes(complete[:PAGE].ljust(size, b"\0"))
    complete_first_segments(data)
    assert new.read_bytes() == complete[:before] + bytes(PAGE)


@SIZES
def test_a_record_that_continues_in_a_missing_segment_is_erased(tmp_path: Path, size: int) -> None:
    data, content = fake_data_dir(tmp_path, size), _pages(70 * size, size)
    at = size - PAGE + SHORT_HEADER
    content[at : at + 4] = (2 * PAGE).to_bytes(4, sys.byteorder)
    path = data / "pg_wal" / segment_name(1, 70, size)
    path.write_bytes(content)
    assert torn_record.erase(data, 70 * size + LONG_HEADER)
    assert path.read_bytes() == content[:at].ljust(size, b"\0")


def test_a_file_that_is_not_the_segment_is_not_installed(tmp_path: Path) -> None:
    path = fake_data_dir(tmp_path, MB) / "pg_wal" / segment_name(1, 3, MB)
    path.write_bytes(b"old")
    with refused("bad_segment"), NewSegment(path, None) as new:
        new.install(MB, None, archived=True)
    assert [*path.parent.iterdir()] == [path] and path.read_bytes() == b"old"


def test_an_agent_sends_a_large_segment_only_in_parts(tmp_path: Path) -> None:
    data = fake_data_dir(tmp_path, 64 * MB)
    (data / "pg_wal" / segment_name(2, 70, 64 * MB)).write_bytes(bytes(40 * MB) + b"end")
    assert catch_up_from_peer.read_part(data, 70, 40 * MB, 40 * MB + 3) == (2, b"end")
    with pytest.raises(Refused, match="invalid byte range"):
        catch_up_from_peer.read_part(data, 70, 0, MAX_PART + 1)


@pytest.fixture
async def trio(
    bin_dir: Path, size: int, monkeypatch: pytest.MonkeyPatch
) -> AsyncGenerator[RealTrio]:
    """Members that create a cluster with such segments, and do not use initdb's postgresql.conf."""
    monkeypatch.setattr(passes, "PASS_EVERY", 0.1)
    async with real_trio(bin_dir) as made:
        options = ("--no-sync", f"--wal-segsize={size // MB}")
        for server in (member(made, "n1"), member(made, "n2")):
            server.config = config_with(server.config, initdb=options, custom_conf=b"")
        yield made


async def _pair(trio: RealTrio) -> tuple[LocalServer, LocalServer]:
    """A new primary, and its standby."""
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    system_id = await n1.initdb()
    preflight.check_data_dir(n1.config.data_dir, n1.config.bin_dir, system_id)
    await n1.start("", "", None, False, trio.deadline)
    await trio.prepare("n1")
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    return n1, n2


async def _emit(server: LocalServer, megabytes: int) -> None:
    """Write so much WAL, in records that are larger than the smallest segment."""
    message = "pg_logical_emit_message(false, 'x', repeat('x', 2 << 20))"
    await shown(server, f"SELECT count({message}) FROM generate_series(2, {megabytes}, 2)")


@pytest.mark.slow
@SIZES
async def test_a_failover_under_writes_and_a_rewind(trio: RealTrio, size: int) -> None:
    n1, n2 = await _pair(trio)
    assert segment_size(n2.config.data_dir) == size
    await n1.apply_names(any_of("n2"), True)
    await _emit(n1, 20)
    kept = await trio.acknowledged("n1")
    writing = asyncio.create_task(_emit(n1, 20))
    racing = await trio.write("n1")
    vote = await n2.seal(1, NOBODY)
    await writing
    lost = await trio.write("n1")
    await n1.stop(True)
    await n2.promote(2, any_of("n1"))
    assert forks(n2.config.data_dir)[2] == HistoryEntry(timeline=1, switch_lsn=vote.position.lsn)
    await n2.keep_slots(("n1",))
    await n1.prepare_rewind(trio.upstream("n2"), vote.position.lsn)
    await n1.rewind(trio.upstream("n2"))
    await follow(trio, "n1", "n2")
    kept |= await trio.acknowledged("n2") | ({racing.number} if racing.acked else set())
    held = await trio.held("n1")
    assert held >= kept and lost.number not in held
    assert (await n1.seal(2, NOBODY)).position.timeline == 2


@pytest.mark.slow
@SIZES
async def test_a_failover_takes_wal_from_the_old_primarys_disk(trio: RealTrio, size: int) -> None:
    n1, n2 = await _pair(trio)
    await _emit(n1, 18)
    kept = await trio.acknowledged("n1")
    await trio.has_all_of("n2", "n1")
    sealed = await n2.seal(1, NOBODY)
    await _emit(n1, 66)
    kept |= await trio.acknowledged("n1")
    await n1.observe()
    await n1.stop(True)
    end = (await n1.read_wal_end(1)).position
    assert end.lsn // size > sealed.position.lsn // size
    name = segment_name(1, sealed.position.lsn // size, size)
    with (path := n2.config.data_dir / "pg_wal" / name).open("rb") as of_walsender:
        assert (await n2.complete_wal(1, NOBODY, trio.upstream("n1"), end.lsn)).position == end
        is_current = of_walsender.read() == path.read_bytes()
    assert is_current, "a cascading standby would get what followed the old end of WAL"
    await n2.promote(2, "")
    assert await trio.held("n2") == kept


@pytest.mark.slow
@SIZES
async def test_a_new_primary_archives_what_the_old_one_had_not(
    trio: RealTrio, size: int, caplog: pytest.LogCaptureFixture
) -> None:
    archive = directory(trio, "archive")
    command = f"test ! -e {archive}/down && test ! -f {archive}/%f && cp %p {archive}/%f"
    for server in (member(trio, "n1"), member(trio, "n2")):
        configure(server, {"archive_mode": "on", "archive_command": command, "wal_keep_size": "0"})
        server.config = replace(server.config, restore_command=f"cp {archive}/%f %p")
    n1, n2 = await _pair(trio)
    after = (segment_number(await switch_wal(n1), size) + 1) * size

    async def slot_follows() -> bool:
        await n2.observe()
        at = await shown(n2, "SELECT slot_name, restart_lsn - '0/0' FROM pg_replication_slots")
        return at == [(ARCHIVE_SLOT, after)]

    await pg.eventually("the slot follows the archiver", slot_follows)
    assert "has removed WAL" not in caplog.text
    (archive / "down").touch()
    there, lacking = await switch_wal(n1), await switch_wal(n1)
    await trio.acknowledged("n1", 1)
    await trio.has_all_of("n2", "n1")

    config, copy = n2.config, archive / there
    async with restore_command.primary_session(config, trio.upstream("n1")) as primary:
        assert await restore_command.download(config, primary, copy, size)
        assert not await restore_command.download(config, primary, archive / ("F" * 24), size)
    await n1.stop(True)
    (archive / "down").unlink()
    await promote(n2, 2)
    for name in (there, lacking):
        assert (archive / name).read_bytes() == (n1.config.data_dir / "pg_wal" / name).read_bytes()
    assert not {one.kind for one in (await n2.observe()).problems} & {ARCHIVE_FAILING, ARCHIVE_GAP}

    conn = await session(trio, "n2")
    end = (await status_queries.observe(conn)).flush_lsn
    assert await wal_queries.has_wal(conn, end)
    assert await slot_queries.skip_wal(conn, end + 70 * MB) >= end + 70 * MB
    await sql.close(conn)


@pytest.mark.postgresql(15, 16, 18)
def test_the_size_is_found_in_each_versions_control_file(bin_dir: Path) -> None:
    reached, template, _ = pg.template_of(bin_dir)
    assert segment_size(template) == controldata(reached, template).wal_segment_size


@pytest.mark.parametrize(("size", "enough"), [(MB, 2), (64 * MB, 128), (1024 * MB, 2048)])
async def test_the_dry_run_requires_room_for_two_segments(trio: RealTrio, enough: int) -> None:
    n1 = member(trio, "n1")
    n1.config = replace(n1.config, parameters={"unix_socket_directories": ""})
    assert await dry_run.find_start_error(n1.config) == ""
    configure(n1, {"min_wal_size": f"{enough}MB", "max_wal_size": f"{enough}MB"})
    assert await dry_run.find_start_error(n1.config) == ""
    if enough > 2:
        configure(n1, {"max_wal_size": f"{enough - 1}MB"})
        assert f"max_wal_size is {enough - 1}MB" in await dry_run.find_start_error(n1.config)
