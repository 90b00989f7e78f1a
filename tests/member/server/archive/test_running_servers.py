"""The archive of real servers between failovers: a flush, the slot, reports, and an exit."""

import asyncio
import shutil
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import LiteralString

import pytest
from psycopg import AsyncConnection
from psycopg.conninfo import make_conninfo

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import Work, WorkPlan
from pgregent.common.ports.postgres import FOLLOWED, ArchiveIncomplete, Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.atomic_files import make_dir
from pgregent.common.utilities.wal_names import format_lsn, segment_number
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import Divergence, Problem
from pgregent.member.server.archive import (
    archiver_progress,
    backlog,
    completeness,
    flush,
    passes,
    restore_command,
    saved_state,
    spool,
    standby_slot,
)
from pgregent.member.server.archive.saved_state import ArchiveState
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.datadir import archive_status
from pgregent.postgres.queries import archive as archive_queries
from pgregent.postgres.queries.archive import ARCHIVE_SLOT
from tests.member.server.archive.archiving_helpers import observe_until, promote, switch_wal
from tests.member.server.storage.clone_helpers import NOBODY, configure, directory, follow, member
from tests.operations.backups.restore.files import write
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import run, shown
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.postgresql.trio import RealTrio, label

pytestmark = pytest.mark.slow

HANGING = "while test -e {0}/hangs; do sleep 0.05; done"
COMMAND = HANGING + "; test ! -e {0}/down && cp %p {0}/%f"


@pytest.fixture(autouse=True)
def frequent_passes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(passes, "PASS_EVERY", 0.05)


async def primary(trio: RealTrio, mode: str = "on") -> tuple[LocalServer, Path]:
    """Start n1, and return it with the archive that all members have."""
    archive = directory(trio, "archive")
    for name in trio.servers:
        parameters = {"archive_mode": mode, "archive_command": COMMAND.format(archive)}
        configure(member(trio, name), parameters)
    await trio.make_primary("n1")
    return member(trio, "n1"), archive


async def standby(trio: RealTrio, name: str = "n2") -> LocalServer:
    await member(trio, "n1").keep_slots((name,))
    await member(trio, name).clone(trio.upstream("n1"))
    await follow(trio, name, "n1")
    return member(trio, name)


def notes_of(server: LocalServer) -> ArchiveState:
    return saved_state.read(server.config.state_dir)


def number(name: str) -> int:
    return segment_number(name, SEGMENT_SIZE)


async def one(server: LocalServer, query: LiteralString) -> object:
    return (await shown(server, query))[0][0]


async def current_segment(server: LocalServer) -> str:
    return str(await one(server, "SELECT pg_walfile_name(pg_current_wal_insert_lsn())"))


async def some_passes(server: LocalServer, count: int = 6) -> tuple[Problem, ...]:
    """Leave the time for some passes, and return the problems that were seen in it."""
    found: set[Problem] = set()
    for _ in range(count):
        found.update((await server.observe()).problems)
        await asyncio.sleep(passes.PASS_EVERY)
    return tuple(found)


async def sessions(server: LocalServer) -> set[object]:
    """Return the sessions in which agents ask about the archive."""
    query = (
        "SELECT pid FROM pg_stat_activity"
        " WHERE backend_type = 'client backend' AND query !~ 'pg_stat_activity'"
        " AND query ~ 'AS segment_size|archive_status'"
    )
    return {pid for (pid,) in await shown(server, query)}


async def without_sessions(server: LocalServer) -> None:
    async def has_none() -> bool:
        return not await sessions(server)

    await pg.eventually("the sessions have ended", has_none)


async def exit_agent(server: LocalServer, *, immediate: bool = False) -> None:
    server.prepare_exit(lambda _: None)
    await server.stop(immediate)
    await server.complete_archive(has_successor=False)


@pytest.mark.parametrize("checkpoint", [True, False])
async def test_a_flush_archives_a_commit_after_all_others(trio: RealTrio, checkpoint: bool) -> None:
    n1, archive = await primary(trio)
    redo: LiteralString = "SELECT redo_lsn FROM pg_control_checkpoint()"
    xid: LiteralString = "SELECT pg_snapshot_xmax(pg_current_snapshot())::text"
    name, before = await current_segment(n1), (await one(n1, redo), await one(n1, xid))
    said: list[str] = []
    assert await flush.archive_all(n1.config, said.append, checkpoint=checkpoint) == ""
    assert (archive / name).stat().st_size == SEGMENT_SIZE
    assert (await one(n1, redo) != before[0]) == checkpoint == ("checkpoint" in "".join(said))
    assert await one(n1, xid) != before[1]


@pytest.mark.parametrize(
    ("fault", "limit", "why"),
    [("down", "FAILING_AFTER", "fails for"), ("hangs", "FLUSH_STALLED_AFTER", "hangs")],
)
async def test_a_flush_waits_for_a_broken_archive_and_then_says_why(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch, fault: str, limit: str, why: str
) -> None:
    n1, archive = await primary(trio)
    (archive / fault).touch()
    monkeypatch.setattr(flush, "FAILING_AFTER", 3600.0 if fault == "down" else 0.0)
    said: list[str] = []
    flushing = asyncio.create_task(flush.archive_all(n1.config, said.append, checkpoint=False))
    await pg.eventually("it keeps waiting", lambda: len(said) > 3 or flushing.done())
    assert not flushing.done()
    monkeypatch.setattr(flush, limit, 0.0)
    assert why in await flushing
    (archive / fault).unlink()


@pytest.mark.parametrize("archived", [99, 3])
async def test_a_flush_lasts_as_long_as_its_backlog_shrinks(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch, archived: int
) -> None:
    """The archiver hangs. In its place, the test marks a file as archived every 20 s."""
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(flush, "time", clock)
    n1, archive = await primary(trio)
    (archive / "hangs").touch()
    backup_files(n1, 10)
    said: list[str] = []

    def archive_one(text: str) -> None:
        clock.now += 20
        said.append(text)
        if len(said) <= archived:
            archive_status.mark_done(n1.config, archive_status.ready_files(n1.config)[0])

    why = await flush.archive_all(n1.config, archive_one, checkpoint=False)
    assert "files" in said[0] and "files" not in said[-1]
    assert (why == "") if archived == 99 else ("hangs" in why and len(said) == 6)
    (archive / "hangs").unlink()


async def test_a_server_that_does_not_archive_has_nothing_to_flush_or_to_leave(
    trio: RealTrio,
) -> None:
    n1, archive = await primary(trio, "off")
    assert "archive_mode is off" in await flush.archive_all(n1.config, print, checkpoint=False)
    assert await some_passes(n1) == ()
    await without_sessions(n1)
    await exit_agent(n1, immediate=True)
    assert not n1.may_have_unarchived_wal() and not [*archive.iterdir()]
    assert not (n1.config.state_dir / saved_state.FILE).exists()


async def test_the_watermark_and_the_slot_follow_the_primarys_archiver(trio: RealTrio) -> None:
    n1, archive = await primary(trio)
    n2 = await standby(trio)

    async def kept_from(segment: int) -> None:
        async def is_kept() -> bool:
            await asyncio.gather(n1.observe(), n2.observe())
            async with n2.config.local_session() as conn:
                at = ((await archive_queries.status(conn)).slot_lsn or 0) // SEGMENT_SIZE
            return notes_of(n1).watermark == notes_of(n2).watermark == at == segment

        await pg.eventually(f"WAL is kept from {segment}", is_kept)

    first = number(await switch_wal(n1)) + 1
    await trio.acknowledged("n1", 1)
    await kept_from(first)
    (archive / "hangs").touch()
    for _ in range(2):
        await switch_wal(n1)
    await trio.acknowledged("n1", 1)
    await trio.has_all_of("n2", "n1")
    await asyncio.gather(some_passes(n1), some_passes(n2))
    await kept_from(first)
    assert await shown(n1, "SELECT slot_name FROM pg_replication_slots") == [("n2",)]
    assert await some_passes(n2) == () and not notes_of(n2).guessed
    (archive / "hangs").unlink()
    await kept_from(first + 2)
    await some_passes(n2, 2)
    # Neither agent logs in or writes its state again for each pass.
    file = n2.config.state_dir / saved_state.FILE
    before = await sessions(n1), await sessions(n2), file.stat().st_mtime_ns
    await asyncio.gather(some_passes(n1), some_passes(n2))
    assert (await sessions(n1), await sessions(n2), file.stat().st_mtime_ns) == before
    assert number(await current_segment(n1)) == first + 2
    await n2.stop(immediate=True)

    async def has_only_its_own() -> bool:
        return await sessions(n1) < before[0]

    await pg.eventually("the standby's session ends", has_only_its_own)


async def test_a_standby_asks_a_new_upstream_at_once(trio: RealTrio) -> None:
    n1, _ = await primary(trio)
    configure(member(trio, "n2"), {"archive_mode": "off"})
    n2 = await standby(trio)
    async with n2.config.local_session() as conn:
        status = await archive_queries.status(conn)
    watermark, old = standby_slot.Watermark(), ArchiveState(watermark=1, guessed=True)
    try:
        assert await watermark.update(n2.config, status, trio.upstream("n3"), old) == old
        assert watermark.query_failed
        notes = await watermark.update(n2.config, status, trio.upstream("n1"), old)
        assert notes.watermark > 1 and not notes.guessed
        assert await watermark.update(n1.config, status, trio.upstream("n2"), old) == old
        assert not watermark.query_failed, "a standby without a slot answers that it does not know"
        await without_sessions(n2)
    finally:
        await watermark.close()


async def test_no_session_of_the_archive_blocks_create_database(trio: RealTrio) -> None:
    n1, _ = await primary(trio)
    async with n1.config.local_session() as conn:
        status = await archive_queries.status(conn)
    await run(n1, "CREATE DATABASE other")
    address = make_conninfo(
        host="127.0.0.1", port=n1.config.port, user=pg.SUPERUSER, password=pg.PASSWORD
    )
    async with await AsyncConnection.connect(address, dbname="other", autocommit=True) as other:
        await other.execute("DROP DATABASE postgres WITH (FORCE)")
    watermark = standby_slot.Watermark()
    try:
        await some_passes(n1)
        await watermark.update(n1.config, status, trio.upstream("n1"), ArchiveState())
        await run(n1, "CREATE DATABASE postgres")
    finally:
        await watermark.close()


async def test_the_slot_gives_way_to_those_of_members_and_consumers(trio: RealTrio) -> None:
    n1, _ = await primary(trio, "off")
    await some_passes(n1, 3)
    last = max([number(await switch_wal(n1)) for _ in range(3)])
    async with n1.config.local_session() as conn:

        async def retain(watermark: int, *, use_slots: bool = True, **seen: int) -> int | None:
            status = replace(await archive_queries.status(conn), **seen)
            config = config_with(n1.config, use_slots=use_slots)
            await standby_slot.retain_wal(conn, config.slots, status, watermark)
            return (await archive_queries.status(conn)).slot_lsn

        least = standby_slot.MIN_FREE_SLOTS
        assert await retain(0) is await retain(1, use_slots=False) is None
        assert await retain(1, free_slots=least - 1) is None
        assert (start := await retain(1, free_slots=least))
        assert await retain(1, free_slots=1) == start
        assert await retain(last) == last * SEGMENT_SIZE
        assert await retain(last + 5, lsn=last * SEGMENT_SIZE + 40) == last * SEGMENT_SIZE + 40
        assert await retain(last, free_slots=0) is None
        assert await retain(last) and await retain(last, slot_lsn=0) is None
        assert await retain(last) and await retain(0) is None


@pytest.mark.parametrize("mode", ["on", "always"])
async def test_only_an_archiver_that_runs_is_reported_as_stalled(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch, mode: str
) -> None:
    monkeypatch.setattr(archiver_progress, "FAILING_AFTER", 0.0)
    n1, archive = await primary(trio, mode)
    n2 = await standby(trio)
    await flush.archive_all(n1.config, print, checkpoint=False)
    (archive / "hangs").touch()
    name = await switch_wal(n1)
    await trio.acknowledged("n1", 1)
    await trio.has_all_of("n2", "n1")
    assert await some_passes(n1) == ()
    if mode == "on":
        await some_passes(n2)
        archive_status.mark_ready(n2.config, name)
    monkeypatch.setattr(archiver_progress, "STALLED_AFTER", 0.1)

    async def reports(server: LocalServer, *problems: Problem) -> None:
        async def does() -> bool:
            return (await server.observe()).problems == problems

        await pg.eventually(f"it reports {problems}", does)

    await reports(n1, archiver_progress.with_log(archiver_progress.STALLED, n1.config))
    if mode == "always":
        await reports(n2, archiver_progress.with_log(archiver_progress.STALLED, n2.config))
        assert not notes_of(n2).watermark, "it archives all WAL itself"
        assert await shown(n2, "SELECT slot_name FROM pg_replication_slots") == []
    else:
        assert await some_passes(n2) == ()
    (archive / "hangs").unlink()
    await reports(n1)
    await pg.eventually("all is archived", lambda: not archive_status.ready_files(n1.config))
    assert await some_passes(n1) == ()


async def test_a_full_disk_does_not_keep_the_slot_from_advancing(trio: RealTrio) -> None:
    n1, _ = await primary(trio)
    n2 = await standby(trio)
    await observe_until(n2, "it has a watermark", lambda: notes_of(n2).watermark)
    file = n2.config.state_dir / saved_state.FILE
    file.unlink()
    write(file, {"no file can replace this directory": ""})
    after = (number(await switch_wal(n1)) + 1) * SEGMENT_SIZE
    await trio.acknowledged("n1", 1)

    async def has_advanced() -> bool:
        await n2.observe()
        async with n2.config.local_session() as conn:
            return (await archive_queries.status(conn)).slot_lsn == after

    await pg.eventually("the slot advances", has_advanced)
    assert any(work.has_failed for work in n2._runner.work if "archive" in work.plan.name)


async def test_a_standby_that_reads_the_archive_keeps_no_wal_for_it(trio: RealTrio) -> None:
    n1, archive = await primary(trio)
    n2 = await standby(trio)
    await observe_until(n2, "it has a watermark", lambda: notes_of(n2).watermark)
    await n2.stop(immediate=False)
    await n2.reconfigure(replace(n2.config, nostream=True, restore_command=f"cp {archive}/%f %p"))
    await switch_wal(n1)
    after = number(await switch_wal(n1)) + 1
    saved_state.write(n2.config.state_dir, replace(notes_of(n2), guessed=True))
    await n2.start(label("n2"), NOBODY, trio.upstream("n1"), True, trio.deadline)
    await observe_until(n2, "it has restored all", lambda: notes_of(n2).watermark == after)
    assert await some_passes(n2) == () and not notes_of(n2).guessed
    assert (ARCHIVE_SLOT,) not in await shown(n2, "SELECT slot_name FROM pg_replication_slots")


async def test_the_notes_of_another_cluster_and_a_lost_session_are_overcome(trio: RealTrio) -> None:
    n1, _ = await primary(trio)
    saved_state.write(n1.config.state_dir, ArchiveState(system_id=1, watermark=99, history=9))
    system_id = n1.config.control_data().system_identifier
    await observe_until(n1, "it has own notes", lambda: notes_of(n1).system_id == system_id)
    for pid in await sessions(n1):
        await run(n1, f"SELECT pg_terminate_backend({pid})")
    after = number(await switch_wal(n1)) + 1
    await observe_until(n1, "the watermark moves", lambda: notes_of(n1).watermark == after)


@pytest.mark.parametrize("has_checked", [True, False])
async def test_an_exit_archives_the_last_commit_with_the_newest_command(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch, has_checked: bool
) -> None:
    if not has_checked:
        monkeypatch.setattr(archive_queries, "_STATUS", "SELECT no_answer()")
    n1, archive = await primary(trio)
    await some_passes(n1)
    name = await current_segment(n1)
    n1.prepare_exit(lambda _: None)
    (archive / "down").touch()
    await n1.stop(immediate=False)
    assert n1.may_have_unarchived_wal() and not (archive / name).exists()
    other = directory(trio, "other")
    write(n1.config.data_dir, {"postgresql.auto.conf": f"archive_command = 'cp %p {other}/%f'\n"})
    await n1.complete_archive(has_successor=False)
    assert (other / name).exists()


async def test_an_exit_after_a_crash_names_what_is_missing(trio: RealTrio) -> None:
    n1, _ = await primary(trio)
    await some_passes(n1)
    with pytest.raises(ArchiveIncomplete, match=r"^the WAL archive may lack.*current WAL segment"):
        await exit_agent(n1, immediate=True)
    control = n1.config.data_dir / "global/pg_control"
    content = control.read_bytes()
    control.unlink()
    with pytest.raises(ArchiveIncomplete, match="could not check"):
        await n1.complete_archive(has_successor=False)
    control.write_bytes(content)


async def test_an_exit_archives_nothing_of_data_that_has_been_replaced(trio: RealTrio) -> None:
    await primary(trio)
    n2 = await standby(trio)
    await some_passes(n2)
    n2.prepare_exit(lambda _: None)
    await n2.stop(immediate=False)
    assert n2.may_have_unarchived_wal()
    await n2.clone(trio.upstream("n1"))
    assert not n2.may_have_unarchived_wal()
    await n2.complete_archive(has_successor=False)


@pytest.mark.parametrize(
    ("name", "system_id", "is_queued"),
    [(FOLLOWED, 0, True), (FOLLOWED, 1, False), ("n2", 0, False)],
)
async def test_only_a_demoted_cluster_archives_its_shutdown_checkpoint(
    trio: RealTrio, name: str, system_id: int, is_queued: bool
) -> None:
    n1, archive = await primary(trio)
    await observe_until(n1, "it has a watermark", lambda: notes_of(n1).watermark)
    await n1.stop(immediate=False)
    notes, control = notes_of(n1), n1.config.control_data()
    saved_state.write(n1.config.state_dir, replace(notes, system_id=system_id or notes.system_id))
    stale = write(spool.directory(n1.config.data_dir), {"archive/main/out/1.ok": ""}) / "archive"
    n1.config = replace(n1.config, restore_command=f"cp {archive}/%f %p")
    (archive / "down").touch()
    await n1.start(label("n1"), NOBODY, Upstream(name=name, host="", port=0), True, trio.deadline)
    last = f"{1:08X}{control.checkpoint_lsn // SEGMENT_SIZE:016X}"
    assert (last in archive_status.ready_files(n1.config)) == is_queued and not stale.exists()
    if is_queued:
        await some_passes(n1)
        (archive / "down").unlink()
        await exit_agent(n1)
        assert (archive / last).exists()


async def test_a_clone_does_not_inherit_the_watermark_of_the_former_data(trio: RealTrio) -> None:
    await primary(trio)
    n2 = member(trio, "n2")
    await n2.clone(trio.upstream("n1"))
    system_id = n2.config.control_data().system_identifier
    saved_state.write(n2.config.state_dir, ArchiveState(system_id=system_id, watermark=99))
    await n2.start(label("n2"), NOBODY, None, True, trio.deadline)
    assert notes_of(n2).watermark < 99


def backup_files(server: LocalServer, count: int) -> list[str]:
    """Queue files for the archive that no checkpoint removes."""
    names = [f"{1:08X}{20 + n:016X}.00000028.backup" for n in range(count)]
    write(server.config.data_dir / "pg_wal", dict.fromkeys(names, "label"))
    archive_status.mark_ready(server.config, *names)
    return names


async def test_refused_files_of_a_standbys_backlog_do_not_block_the_others(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backlog, "PAUSES", Backoff(first=0.01, limit=0.01))
    n1, archive = await primary(trio)
    command = f"echo %f >> {archive}/tried && test ! -e {archive}/%f && cat %p > {archive}/%f"
    configure(member(trio, "n2"), {"archive_command": command})
    n2 = await standby(trio)
    await some_passes(n2)
    *refused, last = names = backup_files(n2, 5)
    write(archive, dict.fromkeys(refused, "another"))
    work = Work(WorkPlan(name="archiving", backoff=backlog.PAUSES))
    own = backlog.OwnCommand()
    work.start(backlog.archive, n2.config, n2.config.local_session, work, own)
    try:
        await pg.eventually("it fails", lambda: work.has_failed and (archive / last).exists())
        await pg.eventually("one is done", lambda: archive_status.ready_files(n2.config) == refused)
        assert (archive / "tried").read_text().split()[:5] == names
        for name in refused:
            (archive / name).unlink()
        await pg.eventually("all is archived", lambda: not work.is_running)
        assert not archive_status.ready_files(n2.config)
    finally:
        work.cancel()
    (archive / "down").touch()
    backup_files(n1, 1)
    # It has its own archiver.
    await backlog.archive(n1.config, n1.config.local_session, work, own)


async def test_a_standby_archives_its_backlog_only_if_that_is_known_to_be_the_clusters(
    trio: RealTrio,
) -> None:
    _, archive = await primary(trio)
    n2 = await standby(trio)
    await some_passes(n2)
    seen, member_of_ours = await n2.observe(), trio.upstream("n1")
    diverged = replace(seen, divergence=Divergence(lsn=1, comparisons=99))
    reading = replace(n2.config, restore_command="false")
    followed = replace(member_of_ours, name=FOLLOWED)
    (name,) = backup_files(n2, 1)
    runner = Runner()
    archiving = completeness.Archiving(n2._observer, runner, FileRunner("files"), bool)
    try:
        for config, observed, upstream in (
            (reading, seen, member_of_ours),
            (reading, seen, None),
            (n2.config, seen, followed),
            (reading, diverged, followed),
        ):
            archiving.start_due_work(config, observed, upstream, in_lineage=False)
            await asyncio.sleep(0.2)
            assert not (archive / name).exists()
        archiving.start_due_work(reading, seen, followed, in_lineage=False)
        await pg.eventually("it is archived", lambda: archive_status.is_done(n2.config, name))
        archiving.start_due_work(reading, diverged, followed, in_lineage=False)
    finally:
        archiving.stop()
    await n2.stop(immediate=False)
    backup_files(n2, 1)
    with pytest.raises(ArchiveIncomplete, match="known to be the cluster's"):
        await archiving.complete(n2.config, archiving.exit_wait(print), has_successor=False)
    await runner.end()


async def test_an_idle_new_primary_switches_segments_until_the_archive_has_worked(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Stubs are queued only after a success, and a reset of the statistics has forgotten it."""
    monkeypatch.setattr(archiver_progress, "SWITCH_EVERY", 0.0)
    n1, archive = await primary(trio)
    n2 = await standby(trio)
    await observe_until(n2, "it has a watermark", lambda: notes_of(n2).watermark)
    await n1.stop(immediate=True)
    await promote(n2, 3)
    await n2.stop(immediate=False)
    (archive / "00000002.history").unlink()
    saved_state.write(n2.config.state_dir, ArchiveState())
    await n2.start("", "", None, False, trio.deadline)
    await pg.eventually("all is archived", lambda: not archive_status.ready_files(n2.config))
    await run(n2, "SELECT pg_stat_reset_shared('archiver')")
    (archive / "hangs").touch()
    before = number(await current_segment(n2))
    await observe_until(n2, "it switches", lambda: archive_status.ready_files(n2.config))
    await some_passes(n2, 10)
    assert number(await current_segment(n2)) <= before + 1, "one waiting segment is enough"
    (archive / "hangs").unlink()
    await observe_until(n2, "the stub is archived", (archive / "00000002.history").exists)


async def test_an_idle_server_is_queried_once_in_a_pass_and_never_reported(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1, _ = await primary(trio)
    await flush.archive_all(n1.config, print, checkpoint=False)
    await observe_until(n1, "it has a watermark", lambda: notes_of(n1).watermark)
    await some_passes(n1)
    monkeypatch.setattr(archiver_progress, "STALLED_AFTER", 0.1)
    assert await some_passes(n1) == ()
    monkeypatch.setattr(passes, "PASS_EVERY", 3600.0)
    await asyncio.sleep(0.5)
    last: LiteralString = (
        "SELECT query_start FROM pg_stat_activity"
        " WHERE query ~ 'AS segment_size' AND query !~ 'pg_stat_activity'"
    )
    before = await shown(n1, last)
    await asyncio.sleep(0.2)
    assert before and await shown(n1, last) == before


async def test_an_idle_primary_whose_archive_is_complete_switches_no_segment(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(archiver_progress, "SWITCH_EVERY", 0.0)
    monkeypatch.setattr(passes, "PASS_EVERY", 0.0)
    n1, _ = await primary(trio)
    await observe_until(n1, "it has a watermark", lambda: notes_of(n1).watermark)
    await trio.acknowledged("n1", 1)
    before = await current_segment(n1)
    await some_passes(n1, 50)
    assert await current_segment(n1) == before


async def test_a_standby_pauses_before_it_asks_a_failed_upstream_again(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(standby_slot, "PAUSES", Backoff(first=3600.0, limit=3600.0))
    n1, _ = await primary(trio)
    async with n1.config.local_session() as conn:
        status = await archive_queries.status(conn)
    watermark, old = standby_slot.Watermark(), ArchiveState(watermark=1)
    try:
        await watermark.update(n1.config, status, trio.upstream("n2"), old)
        await standby(trio)
        await watermark.update(n1.config, status, trio.upstream("n2"), old)
        assert watermark.query_failed
    finally:
        await watermark.close()


@pytest.mark.parametrize("timeline", [1, 2], ids=["after the fork", "no ancestor"])
async def test_a_backup_outside_of_the_primarys_history_is_not_completed(
    trio: RealTrio, timeline: int
) -> None:
    n1, _ = await primary(trio)
    n2 = await standby(trio)
    await n1.stop(immediate=True)
    await promote(n2, 3)
    start = f"START WAL LOCATION: 1/28 (file {timeline:08X}0000000100000000)\n"
    backup = write(n1.config.data_dir, {"backup_label": start})
    with pytest.raises(Refused, match="take a new backup"):
        await restore_command.complete_backup(n1.config, backup, trio.upstream("n2"))


async def test_a_backup_gets_its_wal_from_restore_command_then_the_primary_then_the_spare_command(
    trio: RealTrio,
) -> None:
    n1, archive = await primary(trio)
    backup = directory(trio, "backup")
    for name in ("global", "pg_wal", "pg_wal/archive_status"):
        make_dir(backup / name, n1.config.owner)
    shutil.copy(n1.config.data_dir / "global/pg_control", backup / "global")
    removed, in_both, on_primary = names = [await switch_wal(n1) for _ in range(3)]
    start = format_lsn(number(removed) * SEGMENT_SIZE + 40)
    write(backup, {"backup_label": f"START WAL LOCATION: {start} (file {removed})\n"})
    await pg.eventually("all is archived", lambda: not archive_status.ready_files(n1.config))
    (n1.config.data_dir / "pg_wal" / removed).unlink()
    await trio.acknowledged("n1", 1)
    last = await current_segment(n1)

    def command(source: str) -> str:
        return f"echo %f >> {archive}/{source} && cp {archive}/%f %p"

    config = replace(n1.config, restore_command=f"test %f = {in_both} && {command('own')}")
    with pytest.raises(Refused, match=f"n1 has removed {removed}"):
        await restore_command.complete_backup(config, backup, trio.upstream("n1"))
    await restore_command.complete_backup(config, backup, trio.upstream("n1"), command("spare"))
    assert [(archive / one).read_text().split() for one in ("own", "spare")] == [
        [in_both],
        [removed],
    ]
    for name in names:
        assert (backup / "pg_wal" / name).read_bytes() == (archive / name).read_bytes()
    assert {file.name for file in (backup / "pg_wal").glob("0*")} == {*names, last}
    done = {file.stem for file in backup.glob("pg_wal/archive_status/*.done")}
    assert done == {removed, in_both}, f"{on_primary} is not known to be archived"


async def test_only_a_primary_completes_a_backup_and_gives_it_its_history(trio: RealTrio) -> None:
    n1, _ = await primary(trio)
    n2 = await standby(trio)
    name = await current_segment(n1)
    start = f"START WAL LOCATION: {format_lsn(number(name) * SEGMENT_SIZE)} (file {name})\n"
    await n1.stop(immediate=True)
    backup = write(n1.config.data_dir, {"backup_label": start})
    with pytest.raises(Unavailable, match="not the primary"):
        await restore_command.complete_backup(n1.config, backup, trio.upstream("n2"))
    await promote(n2, 3)
    await restore_command.complete_backup(n1.config, backup, trio.upstream("n2"))
    wanted = ("00000002.history", "00000003.history", await current_segment(n2))
    assert all((backup / "pg_wal" / name).exists() for name in wanted)
