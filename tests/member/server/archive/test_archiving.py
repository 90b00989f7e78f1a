"""After a failover of real servers, the archive is complete, or the agent reports that it is
not."""

import os
import shutil
import signal
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.timeline_history import STUB, history_name
from pgregent.common.utilities.wal_names import format_lsn, segment_name, segment_number
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Unavailable
from pgregent.core.types.problem_kinds import ARCHIVE_GAP
from pgregent.member.server.archive import (
    archiver_progress,
    lookup,
    old_timelines,
    passes,
    restore_command,
    saved_state,
    standby_slot,
)
from pgregent.postgres.datadir import archive_status
from pgregent.postgres.queries.archive import ARCHIVE_SLOT
from pgregent.postgres.wal.control_file import controldata
from tests.member.server.archive.archiving_helpers import COPY, observe_until, promote, switch_wal
from tests.member.server.storage.clone_helpers import NOBODY, configure, directory, follow, member
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import shown
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.postgresql.trio import RealTrio

REFUSING = "test ! -f {0}/%f && cat %p > {0}/%f"
"""It refuses what the archive has, and the agent cannot derive a restore_command from it."""


@pytest.fixture(autouse=True)
def frequent_passes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(passes, "PASS_EVERY", 0.1)


async def kill_with_backlog(trio: RealTrio, command: str, segments: int) -> tuple[Path, list[str]]:
    """Kill n1 while these segments wait for the archive; n2 has them, and has made restartpoints.
    Returns the archive, which works again, and their names."""
    n1, n2, archive = member(trio, "n1"), member(trio, "n2"), directory(trio, "archive")
    command = f"test ! -e {archive}/down && {command.format(archive)}"
    for server in (n1, n2):
        configure(server, {"archive_mode": "on", "archive_command": command, "wal_keep_size": "0"})
    await trio.make_primary("n1")
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    after = segment_number(await switch_wal(n1), SEGMENT_SIZE) + 1

    async def slot_follows() -> bool:
        await n2.observe()
        at = await shown(n2, "SELECT slot_name, restart_lsn::text FROM pg_replication_slots")
        return at == [(ARCHIVE_SLOT, format_lsn(after * SEGMENT_SIZE))]

    await pg.eventually("the slot follows the archiver", slot_follows)
    (archive / "down").touch()
    names = [await switch_wal(n1) for _ in range(segments)]
    await n1.checkpoint()
    await trio.acknowledged("n1", 1)
    await trio.has_all_of("n2", "n1")
    await n2.checkpoint()
    await n1.stop(immediate=True)
    (archive / "down").unlink()
    return archive, names


@pytest.mark.slow
@pytest.mark.postgresql(18)
async def test_a_rehearsal_with_another_archive_leaves_no_gap_in_the_timelines(
    trio: RealTrio,
) -> None:
    """A restore stops searching for newer timelines at the first missing history file."""
    archive, _ = await kill_with_backlog(trio, COPY, 1)
    n2 = member(trio, "n2")
    state_dir = n2.config.state_dir
    saved_state.write(state_dir, replace(saved_state.read(state_dir), history=4))
    await promote(n2, 5)
    assert sorted(file.name for file in archive.glob("*.history")) == [
        history_name(timeline) for timeline in (2, 3, 4, 5)
    ]


@pytest.mark.slow
@pytest.mark.postgresql(15, 18)
async def test_a_new_primary_archives_the_backlog_and_skipped_timelines(trio: RealTrio) -> None:
    archive, names = await kill_with_backlog(trio, COPY, 3)
    lost = b"1\t0/9000000\ta primary that no member has heard of\n"
    (archive / "00000003.history").write_bytes(lost)
    n2 = member(trio, "n2")
    await promote(n2, 8)
    for name in names:
        original = member(trio, "n1").config.data_dir / "pg_wal" / name
        assert (archive / name).read_bytes() == original.read_bytes()
    found = [(archive / history_name(n)).read_bytes() for n in range(2, 8)]
    assert found == [STUB, lost, *[STUB] * 4]
    assert (await n2.observe()).problems == ()

    # As an earlier release has left it.
    await n2.stop(immediate=False)
    (n2.config.state_dir / saved_state.FILE).unlink()
    (archive / "00000002.history").unlink()
    await n2.start("", "", None, False, trio.deadline)
    await observe_until(n2, "the archive is repaired", (archive / "00000002.history").exists)


@pytest.mark.slow
@pytest.mark.parametrize("can_check", [True, False])
async def test_a_rejected_file_does_not_block_archiving(trio: RealTrio, can_check: bool) -> None:
    archive, (there, lacking) = await kill_with_backlog(trio, REFUSING, 2)
    n2 = member(trio, "n2")
    shutil.copyfile(n2.config.data_dir / "pg_wal" / there, archive / there)
    n2.config = replace(n2.config, restore_command=f"cp {archive}/%f %p" if can_check else "")
    await promote(n2, 2)
    assert (archive / lacking).exists()
    assert archive_status.is_done(n2.config, there)
    found = (await n2.observe()).problems
    assert {one.kind for one in found} == (set() if can_check else {ARCHIVE_GAP}), found
    assert can_check or any(there in one.text for one in found)


@pytest.mark.slow
async def test_a_promoted_standby_that_crashed_archives_its_backlog_as_a_standby(
    trio: RealTrio,
) -> None:
    """The agent lives through both roles, and never stops the server itself."""
    archive, _ = await kill_with_backlog(trio, COPY, 1)
    n2, n3 = member(trio, "n2"), member(trio, "n3")
    await observe_until(n2, "it is observed as a standby", lambda: True)
    await promote(n2, 2)
    await n2.keep_slots(("n3",))
    await n3.clone(trio.upstream("n2"))
    await follow(trio, "n3", "n2")
    await n3.keep_slots(("n2",), downstreams=("n2",))
    (archive / "down").touch()
    name = await switch_wal(n2)
    await trio.acknowledged("n2", 1)
    await trio.has_all_of("n3", "n2")
    _, postmaster = n2.processes()
    assert postmaster is not None
    os.kill(postmaster, signal.SIGQUIT)
    await observe_until(n2, "it has ended", lambda: n2.processes()[1] is None)
    (archive / "down").unlink()
    await n3.seal(1, NOBODY)
    await n3.promote(3, "")  # Nobody observes it, so it takes over no backlog.
    await n3.keep_slots(("n2",))
    await follow(trio, "n2", "n3")
    await observe_until(n2, "the backlog is archived", (archive / name).exists)


@pytest.mark.slow
async def test_what_follows_a_switch_record_makes_no_gap(trio: RealTrio) -> None:
    archive, (name, _) = await kill_with_backlog(trio, "test ! -f {0}/%f && " + COPY, 2)
    n2 = member(trio, "n2")
    own = n2.config.data_dir / "pg_wal" / name
    content = own.read_bytes()
    (archive / name).write_bytes(content)
    own.write_bytes(content[:-8] + b"recycled")
    await promote(n2, 2)
    assert (await n2.observe()).problems == ()
    cut = content.rstrip(b"\0")[:-24].ljust(len(content), b"\0")
    (archive / "cut").write_bytes(cut)
    assert not lookup.is_same_wal(archive / "cut", archive / name)


@pytest.mark.slow
async def test_a_walsender_sees_a_segment_that_comes_from_the_archive(trio: RealTrio) -> None:
    """It keeps the file open in which its standby's WAL has ended."""
    _, (name, _) = await kill_with_backlog(trio, COPY, 2)
    config = member(trio, "n2").config
    segment, fetched = (config.data_dir / "pg_wal" / n for n in (name, "RECOVERYXLOG"))
    content = segment.read_bytes()
    fetched.write_bytes(content)
    segment.write_bytes(content[:64].ljust(len(content), b"\0"))
    system_id = controldata(config.bin_dir, config.data_dir).system_identifier
    with segment.open("rb") as walsenders:
        restore_command.install(
            config,
            fetched,
            name,
            restore_command.Lineage(
                system_id=system_id, timeline=1, history=b"", segment_size=SEGMENT_SIZE
            ),
        )
        assert walsenders.read() == content


@pytest.mark.slow
async def test_a_truncated_segment_is_a_gap_and_a_hanging_probe_keeps_no_wal(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    archive, (short, _) = await kill_with_backlog(trio, "test ! -f {0}/%f && " + COPY, 2)
    (archive / short).write_bytes(b"cp was killed")
    n2 = member(trio, "n2")
    last = segment_name(1, segment_number(short, SEGMENT_SIZE) + 2, SEGMENT_SIZE)
    (archive / f"{last}.partial").touch()

    async def times_out(*_: object) -> bool:
        raise Unavailable("postgres", "the command hangs")

    monkeypatch.setattr(old_timelines, "_needs_archiving", times_out)
    await n2.seal(1, NOBODY)
    await n2.promote(3, "")

    async def done() -> bool:
        problems = (await n2.observe()).problems
        gap = any(one.kind == ARCHIVE_GAP and short in one.text for one in problems)
        slots = await shown(n2, "SELECT slot_name FROM pg_replication_slots")
        return gap and not slots and not archive_status.ready_files(n2.config)

    await pg.eventually("the gap is reported, and no WAL is kept", done, every=0.05)


@pytest.mark.slow
async def test_a_stub_does_not_replace_a_history_file_that_cannot_be_read_for_a_moment(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    archive, _ = await kill_with_backlog(trio, COPY, 1)
    lost = b"1\t0/9000000\ta primary that no member has heard of\n"
    (archive / "00000002.history").write_bytes(lost)
    n2 = member(trio, "n2")
    monkeypatch.setattr(old_timelines, "HISTORY_PAUSES", Backoff(first=2.0, limit=2.0))
    with monkeypatch.context() as patch:
        patch.setattr(lookup, "derive_restore_command", lambda _: "false")
        await n2.seal(1, NOBODY)
        await n2.promote(4, "")

        async def reported() -> bool:
            return any("history files" in one.text for one in (await n2.observe()).problems)

        await pg.eventually("the failure is reported", reported, every=0.05)
    await observe_until(n2, "the stub is archived", (archive / "00000003.history").exists)
    assert (archive / "00000002.history").read_bytes() == lost


@pytest.mark.slow
async def test_a_standby_reports_an_unknown_upstream_archive_status(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(standby_slot, "STREAMED_TIMEOUT", 0.2)
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    for server in (n1, n2):
        command = COPY.format(directory(trio, f"archive-{server.config.name}"))
        configure(server, {"archive_mode": "on", "archive_command": command})
    await trio.make_primary("n1")
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    await n2.keep_slots(("n1",), primary=replace(trio.upstream("n1"), port=free_port()))

    async def warns() -> bool:
        await switch_wal(n1)
        return (await n2.observe()).problems == (passes.UNKNOWN,)

    await pg.eventually("the standby warns", warns, every=0.3)
    await n1.stop(immediate=True)
    await promote(n2, 2)
    assert [one.kind for one in (await n2.observe()).problems] == [ARCHIVE_GAP]


@pytest.mark.slow
async def test_a_gap_and_a_failing_archive_are_reported(
    trio: RealTrio, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(archiver_progress, "WAKE_PAUSES", Backoff(first=0.2, limit=0.2))
    archive, (gone, kept) = await kill_with_backlog(trio, COPY, 2)
    n2 = member(trio, "n2")
    (n2.config.data_dir / "pg_wal" / gone).unlink()
    await promote(n2, 2)
    assert (archive / kept).exists()
    (gap,) = (await n2.observe()).problems
    assert gap.kind == ARCHIVE_GAP and f"{gone} to {gone}" in gap.text

    async def reports(*expected: object) -> None:
        async def does() -> bool:
            return (await n2.observe()).problems == (*expected, gap)

        await pg.eventually(f"it reports {expected}", does)

    monkeypatch.setattr(archiver_progress, "FAILING_AFTER", 0.2)
    (archive / "down").touch()
    await switch_wal(n2)
    await reports(archiver_progress.with_log(archiver_progress.FAILING, n2.config))
    (archive / "down").unlink()
    await reports()
    monkeypatch.setattr(archiver_progress, "STALLED_AFTER", 0.5)
    configure(n2, {"archive_command": "no-such-command %p"})
    await n2.reconfigure(n2.config)
    await switch_wal(n2)
    await switch_wal(n2)
    await reports(archiver_progress.with_log(archiver_progress.STALLED, n2.config))


@pytest.mark.parametrize(
    ("push", "get"),
    [
        ("test ! -f /a/%f && cp %p /a/%f", "cp /a/%f %p"),
        ('/bin/cp "%p" "/a/%f"', 'cp "/a/%f" %p'),
        ("pgbackrest --stanza=main archive-push %p", "pgbackrest --stanza=main archive-get %f %p"),
        ('pgbackrest archive-push --stanza=m "%p"', "pgbackrest archive-get --stanza=m %f %p"),
        ("envdir /e wal-g wal-push $PGDATA/%p", "envdir /e wal-g wal-fetch %f %p"),
        ("wal-g wal-push %p && scp %p there:", ""),
        ("scp %p there:/a/%f", ""),
    ],
)
def test_the_restore_command_of_an_archive_command(push: str, get: str) -> None:
    assert lookup.derive_restore_command(push) == get


@pytest.mark.slow
async def test_a_file_that_only_the_asynchronous_push_fails_for_is_not_given_up(
    trio: RealTrio,
) -> None:
    """pgBackRest's archive_command times out while its process is busy with a long backlog."""
    waits = 'test -z "$PGBACKREST_ARCHIVE_ASYNC" -a -e {0}/%f.waits'
    archive, (name, _) = await kill_with_backlog(
        trio, f"! {waits} && cat %p > {{0}}/%f # archive-push", 2
    )
    (archive / f"{name}.waits").touch()
    n2 = member(trio, "n2")
    await promote(n2, 2)
    assert (archive / name).exists() and (await n2.observe()).problems == ()
