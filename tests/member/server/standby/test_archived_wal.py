"""Tests which segments a standby takes from the archive: while it runs, while it starts, and before
the promotion of a standby cluster."""

from collections.abc import Generator
from contextlib import contextmanager, suppress
from typing import Any

import pytest

from pgregent.common.periodic.work import ReportedElsewhere
from pgregent.common.utilities.timeline_history import STUB
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.problem_kinds import ARCHIVE_GAP, STANDBY_STUCK
from pgregent.core.types.register import Position
from pgregent.core.wal import skipped_timelines
from pgregent.member.server.archive.restore_command import NotArchived
from pgregent.member.server.saved import incidents
from pgregent.member.server.standby import (
    abandoned_timelines,
    catch_up_from_archive,
    divergence,
    upstream_archive,
)
from pgregent.member.server.standby.catch_up_from_archive import ArchiveRestorer
from pgregent.postgres.queries import promotion
from pgregent.postgres.wal.timelines import write_stubs
from tests.member.server.standby.scripted import FILES, SOURCE, Site, extend, names, streaming
from tests.operations.backups.restore.written_wal import SIZE

FAILING = "exit 103"


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("RETRY_S", "RECOVERY_POLLS_WITHIN", "STARTING_BATCH"):
        monkeypatch.setattr(catch_up_from_archive, name, 0)
    monkeypatch.setattr(skipped_timelines, "LONGEST_GAP", 2)
    monkeypatch.setattr(divergence, "AWAITED_CHECK_INTERVAL", 0.0)


class Running:
    """Runs a standby's restorer round by round."""

    def __init__(self, site: Site) -> None:
        self.wake_ups: list[None] = []
        standby = site.standby
        self.restorer = ArchiveRestorer(
            standby.config, FILES, standby, on_restored=lambda: self.wake_ups.append(None)
        )
        self._errors: list[type | None] = []

    @contextmanager
    def attempt(self) -> Generator[None]:
        if self._errors:
            raise EOFError
        self._errors.append(None)
        try:
            yield
        except (Refused, ReportedElsewhere) as error:
            self._errors = [type(error)]

    async def round(self) -> tuple[type | None, bool]:
        """Return the type of its error, and whether another round follows."""
        self._errors = []
        work: Any = self
        try:
            await self.restorer.run(SOURCE, work)
        except EOFError:
            return self._errors[0], True
        return self._errors[0], False


@pytest.mark.parametrize("unreplayed", [0, 8], ids=["whole-records", "continued-records"])
async def test_only_wal_that_the_primary_has_removed_is_restored(
    site: Site, unreplayed: int
) -> None:
    site.write(6, first_kept=4)
    standby, running = site.standby, Running(site)
    standby.unreplayed = unreplayed
    assert await running.round() == (None, False)
    assert standby.restored == names(1, 1, 2, 3) and len(running.wake_ups) == 3
    assert (standby.restored_lsn, standby.restored_segment) == (4 * SIZE, standby.restored[-1])
    assert sorted(running.restorer.restored) == standby.restored[-2 if unreplayed else -1 :]


async def test_a_segment_that_the_primary_has_not_begun_is_not_missing(site: Site) -> None:
    site.write(3, first_kept=3)
    site.primary.lsn = 3 * SIZE
    assert await Running(site).round() == (None, False)
    assert site.standby.restored == names(1, 1, 2)


async def test_a_segment_whose_last_record_continues_is_fetched_only_once(site: Site) -> None:
    site.write(4, first_kept=3)
    site.standby.unreplayed = 8
    first, second = site.wal.path(1), site.wal.path(2)
    hidden = second.rename(second.with_name("hidden"))
    running = Running(site)
    assert await running.round() == (ReportedElsewhere, True)
    first.unlink()
    hidden.rename(second)
    assert await running.round() == (None, False)
    assert site.standby.restored == names(1, 1, 2)


async def test_only_a_lasting_gap_in_the_archive_counts_towards_a_reclone(
    site: Site, caplog: pytest.LogCaptureFixture
) -> None:
    site.write(4, first_kept=3)
    standby, running = site.standby, Running(site)

    async def failed_for(command: str) -> float:
        standby.configure(restore_command=command)
        standby.now += 10
        await running.round()
        return running.restorer.failed_for

    assert [await failed_for("false") for _ in range(3)] == [0, 10, 20]
    assert len(caplog.records) == 1
    assert [await failed_for(FAILING) for _ in range(2)] == [0, 0]
    assert await failed_for("false") == 10
    site.primary.is_down = True
    assert await failed_for("false") == 0
    site.primary.is_down = False
    site.wal.path(2).unlink()
    assert [await failed_for(one) for one in ("false", "false", standby.copy)] == [0, 10, 0]
    assert await failed_for(standby.copy) == 10
    site.primary.first_kept = 0
    assert await failed_for(standby.copy) == 0


@pytest.mark.parametrize("state", ["in_recovery", "is_down"])
async def test_a_member_restores_nothing_until_its_primary_is_known(site: Site, state: str) -> None:
    """The archive may have WAL of the old primary that the new one lacks."""
    site.write(3, first_kept=2)
    setattr(site.primary, state, True)
    assert await Running(site).round() == (ReportedElsewhere, True)
    assert not site.standby.restored


async def test_a_standby_cluster_restores_what_its_leader_has_removed(site: Site) -> None:
    site.write(3, first_kept=2)
    site.primary.in_recovery = True
    site.standby.join_standby_cluster()
    assert await Running(site).round() == (None, False)
    assert site.standby.restored == names(1, 1)


@pytest.mark.parametrize("is_streaming", [True, False])
async def test_without_its_upstream_a_standby_cluster_reads_the_archive_unless_it_streams(
    site: Site, is_streaming: bool
) -> None:
    site.write(2)
    site.fail_over(2)
    site.write(4)
    site.primary.is_down = True
    site.standby.join_standby_cluster()
    site.standby.receiver = streaming() if is_streaming else None
    assert await Running(site).round() == (ReportedElsewhere, not is_streaming)
    assert site.standby.restored == ([] if is_streaming else names(1, 1) + names(2, 2, 3))
    assert site.standby.histories == ([] if is_streaming else [2])


@pytest.mark.parametrize("is_standby_cluster", [True, False])
async def test_restored_wal_does_not_hide_that_a_standby_cluster_has_diverged(
    site: Site, is_standby_cluster: bool
) -> None:
    """In other clusters, the core has ruled that out."""
    site.standby.take(extend(site.fail_over(2), 1))
    site.write(3, first_kept=2)
    if is_standby_cluster:
        site.standby.join_standby_cluster()
    await Running(site).round()
    assert site.standby.restored == ([] if is_standby_cluster else names(2, 1))


@pytest.mark.parametrize("has_files", [True, False])
async def test_a_standby_cluster_knows_its_timeline_from_its_files_or_else_its_server(
    site: Site, has_files: bool
) -> None:
    """The server's timeline is that of its last restartpoint."""
    site.fail_over(2)
    standby = site.standby
    standby.take(site.wal)
    standby.join_standby_cluster()
    if has_files:
        standby.timeline = 1
    else:
        for segment in standby.pg_wal.glob("0" * 7 + "?" * 17):
            segment.unlink()
    site.write(3, first_kept=2)
    await Running(site).round()
    assert standby.restored == names(2, 1)


async def test_a_nostream_standby_keeps_restoring_whatever_the_primary_has(site: Site) -> None:
    site.standby.configure(nostream=True)
    running = Running(site)
    site.fail_over(2)
    assert await running.round() == (None, True)
    assert site.standby.histories == [2] and not site.standby.restored
    site.write(3)
    assert await running.round() == (None, True)
    assert site.standby.restored == names(2, 1, 2)


@pytest.mark.parametrize(
    ("command", "written", "error"), [(FAILING, 1, None), (FAILING, 2, Refused), ("false", 2, None)]
)
async def test_a_nostream_standby_reports_a_command_that_fails_for_a_finished_segment(
    site: Site, command: str, written: int, error: type | None
) -> None:
    site.write(written)
    site.standby.configure(nostream=True, restore_command=command)
    assert await Running(site).round() == (error, True)


@pytest.mark.parametrize("promoting", [True, False])
async def test_slow_replay_is_awaited_and_only_a_promotion_ends_the_queries_that_block_it(
    site: Site, monkeypatch: pytest.MonkeyPatch, promoting: bool
) -> None:
    standby, ended = site.standby, list[float]()

    async def terminate(_: object) -> None:
        ended.append(standby.now)

    monkeypatch.setattr(promotion, "terminate_sessions_blocking_replay", terminate)
    monkeypatch.setattr(catch_up_from_archive, "TERMINATE_QUERIES_AFTER", 6.0)
    restorer = ArchiveRestorer(standby.config, FILES, standby, promoting=promoting)
    standby.busy = 6
    assert (await restorer.wait_for_replay()).replay_lsn == standby.lsn
    assert not standby.busy and not ended
    standby.is_stuck, since = True, standby.now + 4
    with pytest.raises(Unavailable, match="stuck"):
        await restorer.wait_for_replay()
    assert ended[:1] == [since + 8] * promoting


async def start(site: Site) -> list[str]:
    standby = site.standby
    with suppress(NotArchived):
        await catch_up_from_archive.restore_during_startup(
            standby.config, FILES, standby, SOURCE, standby.awaited_segment
        )
    return standby.restored


async def test_a_starting_standby_gets_all_removed_wal_in_batches(site: Site) -> None:
    site.write(2)
    site.fail_over(2)
    site.write(9, first_kept=7)
    site.standby.control.min_recovery_end_lsn = 3 * SIZE
    assert await start(site) == names(1, 1) + names(2, 2, 3, 4, 5, 6)
    assert site.standby.histories == [2] and site.standby.restored_lsn == 7 * SIZE


async def test_a_standby_that_has_opened_gets_no_further_batch(site: Site) -> None:
    site.write(5, first_kept=5)
    site.standby.starting = False
    assert not await start(site)


async def test_no_further_batch_piles_up_while_recovery_is_behind(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def awaited(*_: object) -> int:
        site.standby.now += 10
        return 1

    site.write(5, first_kept=5)
    monkeypatch.setattr(catch_up_from_archive.end_of_wal, "awaited_segment", awaited)
    assert await start(site) == names(1, 1, 2)


@pytest.mark.parametrize(
    ("nostream", "in_recovery", "is_standby_cluster", "first_kept", "last"),
    [
        pytest.param(False, True, False, 5, 2, id="timeline-may-change"),
        pytest.param(True, False, False, 0, 4, id="nostream"),
        pytest.param(True, True, False, 2, 1, id="nostream-before-the-promotion"),
        pytest.param(True, True, True, 0, 2, id="nostream-in-a-standby-cluster"),
    ],
)
async def test_a_starting_standby_takes_only_wal_that_its_upstream_will_keep(
    site: Site,
    *,
    nostream: bool,
    in_recovery: bool,
    is_standby_cluster: bool,
    first_kept: int,
    last: int,
) -> None:
    site.write(5, first_kept=first_kept)
    site.primary.in_recovery = in_recovery
    site.standby.configure(nostream=nostream)
    if is_standby_cluster:
        site.standby.join_standby_cluster()
    assert await start(site) == names(1, *range(1, last + 1))


@pytest.mark.parametrize(
    ("fork_in", "replayed_past", "expected"),
    [
        (2, 0, names(1, 1) + names(2, 2, 3, 4)),
        (2, 8, names(1, 1, 2)),
        (1, 0, names(1, 1, 2)),
    ],
    ids=["before-the-fork", "past-the-fork", "in-its-segment"],
)
@pytest.mark.parametrize("nostream", [True, False])
async def test_a_starting_standby_cluster_takes_a_new_timeline_only_before_its_fork(
    site: Site, fork_in: int, replayed_past: int, expected: list[str], nostream: bool
) -> None:
    site.write(fork_in)
    site.standby.control.min_recovery_end_lsn = site.wal.end + replayed_past
    extend(site.fail_over(2), 6).archive()
    site.write(5, first_kept=5)
    site.standby.join_standby_cluster()
    site.standby.configure(nostream=nostream)
    assert await start(site) == expected


async def test_a_nostream_standby_cluster_takes_no_more_of_an_abandoned_timeline(
    site: Site,
) -> None:
    extend(site.fail_over(2), 6).archive()
    site.standby.join_standby_cluster()
    site.standby.configure(nostream=True)
    assert not await start(site)


async def test_a_batch_does_not_end_just_before_the_fork(site: Site) -> None:
    """The next one could not tell whether replay is before the fork."""
    site.write(3)
    site.fail_over(2)
    site.write(6, first_kept=6)
    site.primary.in_recovery = True
    site.standby.join_standby_cluster()
    assert await start(site) == names(1, 1, 2) + names(2, 3)


async def promote(site: Site, command: str) -> tuple[int, list[str]]:
    """Return the newest timeline in the archive, and the kinds of incidents."""
    standby = site.standby
    standby.join_standby_cluster()
    standby.configure(restore_command=command)
    upstream_archive.save_command(standby.config)
    standby.configure(upstream_cluster=None, restore_command="")
    newest = await catch_up_from_archive.replay_whole_archive(standby.config, FILES, standby)
    return newest, [one.kind for one in incidents.current(standby.config.state_dir)]


@pytest.mark.parametrize(("timeline", "is_found"), [(4, True), (5, False)])
async def test_only_a_promotion_searches_past_a_few_missing_history_files(
    site: Site, timeline: int, is_found: bool
) -> None:
    site.write(2)
    site.fail_over(timeline)
    site.write(4)
    standby = site.standby
    with pytest.raises(NotArchived):
        await Running(site).restorer.restore_to_end()
    assert standby.restored == names(1, 1)
    assert await promote(site, standby.copy) == (timeline * is_found, [])
    assert standby.restored == names(1, 1) + names(timeline, 2, 3) * is_found
    assert not list(standby.pg_wal.glob("RECOVERY*"))


async def test_a_promotion_waits_until_recovery_has_replayed_the_last_segment(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Recovery also looks idle between two of its looks at pg_wal."""
    site.write(2)
    standby, ends = site.standby, [2 * SIZE - left for left in (0, 8, 16, 24)]

    async def is_waiting(_: object) -> bool:
        if standby.restored and ends:
            standby.lsn = ends.pop()
        return True

    monkeypatch.setattr(catch_up_from_archive.status_queries, "is_waiting_for_wal", is_waiting)
    await promote(site, standby.copy)
    assert standby.lsn == 2 * SIZE


@pytest.mark.parametrize(("failures", "reported"), [(2, []), (3, [ARCHIVE_GAP])])
async def test_a_promotion_tries_a_failing_archive_three_times(
    site: Site, failures: int, reported: list[str]
) -> None:
    site.write(2)
    count = site.wal.root / "attempts"
    fails = f"echo >>{count}; [ $(wc -l <{count}) -gt {failures} ] || {FAILING}"
    command = f"case %f in *.history) exit 1;; esac; {fails}; {site.standby.copy}"
    assert await promote(site, command) == (0, reported)
    assert site.standby.restored == ([] if reported else names(1, 1))


async def test_a_command_that_hangs_holds_up_only_a_promotion_briefly(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(catch_up_from_archive, "LAST_COMMAND_S", 0.0)
    site.write(2, first_kept=2)
    assert await Running(site).round() == (None, False)
    monkeypatch.setattr(catch_up_from_archive, "LAST_COMMAND_S", 0.01)
    assert await promote(site, "sleep 1000") == (0, [ARCHIVE_GAP])


async def test_without_an_archive_a_promotion_reports_no_gap(site: Site) -> None:
    assert await promote(site, "") == (0, [])


def test_the_command_is_kept_only_until_the_promotion_is_over(site: Site) -> None:
    standby = site.standby
    own = standby.config
    standby.join_standby_cluster()
    assert upstream_archive.command(standby.config) == standby.copy
    upstream_archive.save_command(standby.config)
    assert upstream_archive.command(own) == standby.copy
    for _ in range(2):
        upstream_archive.save_command(own)
        assert upstream_archive.command(own) == ""


async def test_the_newest_timeline_that_can_be_followed_is_chosen(site: Site) -> None:
    """Timeline 2 is only in pg_wal, 3 and 4 continue it, 5 is a placeholder, and 6 forks early."""
    standby, early = site.standby, site.wal.fork(6)
    site.write(1)
    end = Position(1, site.wal.end)
    site.wal = extend(site.wal.fork(2), 1)
    standby.take(site.wal)
    for timeline in (3, 4):
        site.fail_over(timeline)
    site.wal.path(0).with_name("00000005.history").write_bytes(STUB)
    early.archive()
    archived = upstream_archive.ArchivedTimelines(standby.config, 90.0)
    assert (await archived.lineage(1, end)).timeline == 4 and archived.newest == 6


@pytest.mark.parametrize(("past_the_fork", "kinds"), [(0, []), (8, [STANDBY_STUCK])])
def test_only_a_timeline_that_forks_before_the_replayed_wal_is_reported_and_given_up(
    site: Site, past_the_fork: int, kinds: list[str]
) -> None:
    standby, fork = site.standby, site.wal.end
    site.write(1)
    later = site.wal.fork(2)
    site.wal.end = fork
    standby.take(later)
    standby.take(site.wal.fork(4))
    write_stubs(standby.config.data_dir, 4)
    end = Position(1, fork + past_the_fork)
    problems = upstream_archive.divergence_problems(standby.config, end)
    assert [problem.kind for problem in problems] == kinds
    abandoned_timelines.remove_histories(standby.config.data_dir, end)
    assert standby.histories == ([2] if kinds else [2, 3, 4])


def test_a_members_own_timeline_is_neither_reported_nor_given_up(site: Site) -> None:
    standby = site.standby
    standby.take(site.wal.fork(2))
    for timeline in (2, 3):
        end = Position(timeline, site.wal.end + 8)
        assert not upstream_archive.divergence_problems(standby.config, end)
        abandoned_timelines.remove_histories(standby.config.data_dir, end)
        assert standby.histories == [2]
