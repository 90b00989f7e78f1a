"""Background tasks that support a member's server, and are cancelled when it stops."""

import asyncio
import logging
import math

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import ReportedElsewhere, WorkPlan
from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner, now
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import NEEDS_CLONE, Divergence, PgState, Postgres, Problem
from pgregent.core.types.register import Position
from pgregent.member.server.monitor import end_of_wal
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby import (
    abandoned_timelines,
    catch_up_from_archive,
    divergence,
    upstream_archive,
)
from pgregent.member.server.standby.catch_up_from_archive import ArchiveRestorer
from pgregent.postgres.instance import Directories

COMPARE_AFTER = 1.0
COMPARE_EVERY = 5.0
"""Seconds between comparisons with the upstream cluster: the first while the member is not
streaming or was never compared, the second otherwise, and after repeated failures."""
READING_S = 900.0
"""Seconds after which work that reads WAL counts as hanging."""

log = logging.getLogger("pgregent")


class BackgroundTasks:
    """Restores WAL that the upstream cannot send, compares a standby cluster's member with the
    upstream cluster, and finds the end of WAL of a server that does not accept connections."""

    def __init__(self, observer: Observer, runner: Runner, files: FileRunner) -> None:
        self._observer = observer
        self._files = files
        self._restoring = runner.add(
            WorkPlan(
                name="restoring WAL for a standby",
                time_limit=math.inf,
                backoff=Backoff(first=COMPARE_AFTER, limit=COMPARE_AFTER),
            )
        )
        self._wal_end_search = runner.add(
            WorkPlan(
                name="finding the end of WAL",
                time_limit=READING_S,
                backoff=end_of_wal.PAUSES,
                report_after=5.0,
            )
        )
        pauses = Backoff(first=COMPARE_AFTER, limit=COMPARE_EVERY, steady=5)
        self._comparing = runner.add(
            WorkPlan(
                name="comparing this standby with the upstream cluster",
                time_limit=READING_S,
                backoff=pauses,
                is_excused=lambda: not self._is_streaming,
            )
        )
        self._saving = runner.add(WorkPlan(name="saving the upstream cluster's restore_command"))
        self._saved_command: str | None = None
        """The restore_command that was last saved for use in a promotion."""
        self._feeder: ArchiveRestorer | None = None
        self._last_comparison = divergence.Comparison()
        self._is_streaming = False
        self._last_warning = ""
        self._can_follow = False
        """True if the last comparison found that this standby can follow its upstream."""
        self._awaited: int | None = None
        """The removed segment that a starting server is waiting for."""
        self._awaited_since = 0.0
        self.problems: tuple[Problem, ...] = ()
        self.divergence: Divergence | None = None
        self.no_primary = False
        """True if no host of the upstream cluster is currently a primary."""

    def is_in_upstream_history(self, config: ServerConfig, seen: Postgres) -> bool:
        """True if this standby's WAL is known to be a prefix of its upstream's."""
        return seen.streaming and (config.upstream_cluster is None or self._can_follow)

    async def read_archive(self, config: ServerConfig) -> int:
        """Restore all archived WAL to a sealed standby. Return the newest timeline there, or 0."""
        return await catch_up_from_archive.replay_whole_archive(config, self._files, self._observer)

    def start_due_tasks(
        self, config: ServerConfig, seen: Postgres, upstream: Upstream | None
    ) -> None:
        """Start the tasks that are due, given the observed state and the server's upstream."""
        self._save_restore_command(config, seen)
        if upstream is not None and seen.state is PgState.STANDBY:
            if upstream.host:
                self.problems = ()
                self._support_standby(config, upstream, seen)
            elif seen.position is not None:
                end = Position(seen.position.timeline, seen.replay_lsn)
                self._comparing.start(self._compare_with_archive, config, end)
        if seen.position is not None:
            self._wal_end_search.forget_failures()
        elif seen.state is PgState.STARTING:
            self.start_wal_end_search(config)
        # Without a walreceiver, the end of WAL is found although more is to come from the archive.
        if seen.state is PgState.STARTING and (seen.position is None or config.nostream):
            self.check_for_removed_wal(config, upstream)

    def _save_restore_command(self, config: ServerConfig, seen: Postgres) -> None:
        """Keep a standby cluster's restore_command on disk until this member has been promoted."""
        if config.upstream_cluster is None and seen.state is not PgState.PRIMARY:
            return
        command = config.restore_command if config.upstream_cluster is not None else ""

        async def write() -> None:
            await self._files(upstream_archive.save_command, config)
            self._saved_command = command

        if command != self._saved_command:
            self._saving.start(write)
        else:
            self._saving.forget_failures()

    def _support_standby(self, config: ServerConfig, upstream: Upstream, seen: Postgres) -> None:
        """Start the tasks for a standby that may not be able to stream from its upstream."""
        stalled = not seen.streaming or self._last_comparison.wal_removed
        self._is_streaming = seen.streaming
        if not (config.restore_command and stalled):
            self._restoring.withdraw()
        elif self._restoring.is_due():
            self._feeder = ArchiveRestorer(
                config, self._files, self._observer, on_restored=self._restoring.forget_failures
            )
            self._restoring.start(self._feeder.run, upstream, self._restoring)
        if config.upstream_cluster is not None:
            wait = COMPARE_EVERY if seen.streaming and self._can_follow else COMPARE_AFTER
            self._comparing.start(self._compare, config, upstream, wait)

    async def _compare(self, config: ServerConfig, upstream: Upstream, wait: float) -> None:
        """Check whether a member of a standby cluster can stream. Raises Refused, Unavailable."""
        followed = config.upstream_cluster
        await asyncio.sleep(0.0 if self._comparing.has_failed else wait)
        if followed is None or not followed.host:
            return
        upstream_cluster = Upstream(name="", host=followed.host, port=followed.port)
        try:
            found = await divergence.compare(
                config, self._observer, upstream_cluster, upstream, self._last_comparison
            )
        except (Refused, Unavailable) as error:
            # A wrong upstream must be in the log before it is a finding.
            self._warn(f"could not compare this standby with the upstream cluster: {error}")
            raise
        if found.diverged_at == 0 and found.end is not None:
            replayed = Position(found.end.timeline, found.replay_lsn)
            await self._files(abandoned_timelines.remove_histories, config.data_dir, replayed)
        self.no_primary = found.no_primary
        self._last_comparison = found
        if found.wal_removed:
            self._record_removed_wal(config, self._feeder.failed_for if self._feeder else 0.0)
        elif found.diverged_at is not None:
            self._record_divergence(found.diverged_at)

    async def _compare_with_archive(self, dirs: Directories, end: Position) -> None:
        self.problems = await asyncio.to_thread(upstream_archive.divergence_problems, dirs, end)
        await asyncio.sleep(COMPARE_EVERY)

    def _record_divergence(self, lsn: int, archive_failed_for: float = math.inf) -> None:
        """Record a comparison's result for the core. `lsn` is 0 if this standby can follow."""
        last = self.divergence
        times = last.comparisons + 1 if last is not None and last.lsn == lsn else 1
        if last is not None and last.archive_failed_for < archive_failed_for == math.inf:
            times = 1  # WAL that the archive may still deliver does not confirm a divergence.
        self.divergence = (
            Divergence(lsn=lsn, comparisons=times, archive_failed_for=archive_failed_for)
            if lsn
            else None
        )
        self._can_follow = not lsn

    def _record_removed_wal(self, config: ServerConfig, seconds: float) -> None:
        self._record_divergence(NEEDS_CLONE, seconds if config.restore_command else math.inf)

    def check_for_removed_wal(self, config: ServerConfig, upstream: Upstream | None) -> None:
        """If a starting standby waits for WAL that its upstream has removed, restore that WAL from
        the archive, or record that it is gone."""
        if upstream is not None and upstream.host:
            self._restoring.start(self._support_starting, config, upstream)

    async def _support_starting(self, config: ServerConfig, upstream: Upstream) -> None:
        """Give a starting standby the WAL that it awaits. A stuck start has its own finding."""
        await asyncio.sleep(COMPARE_AFTER)
        failure: Exception | None = None
        # The second step has to run even if the first has failed: the WAL may be lost.
        for step in (self._restore_awaited, self._restore_removed):
            try:
                await step(config, upstream)
            except (Refused, Unavailable) as error:
                failure = error
        if failure is not None:
            raise ReportedElsewhere(failure) from failure

    async def _restore_removed(self, config: ServerConfig, upstream: Upstream) -> None:
        """Restore a segment that the starting standby awaits and its upstream has removed, or
        record that it is lost. Raises Refused, Unavailable."""
        number = await divergence.awaited_removed_segment(config, self._observer, upstream)
        if number != self._awaited and self.divergence and self.divergence.lsn == NEEDS_CLONE:
            self.divergence = None
        if number is None:
            return  # The timer keeps running: a retry of waiting recovery can look like reading.
        if number != self._awaited:
            self._awaited = number
            self._awaited_since = now()
        self._record_removed_wal(config, now() - self._awaited_since)
        try:
            if config.restore_command:
                await catch_up_from_archive.restore_during_startup(
                    config, self._files, self._observer, upstream, number
                )
        except (Refused, Unavailable) as error:
            self._warn(f"{upstream.name} has removed WAL that this standby needs: {error}")
            raise

    async def _restore_awaited(self, config: ServerConfig, upstream: Upstream) -> None:
        """Restore the segment that a starting nostream standby awaits, even if its upstream still
        has it. It may not be archived yet. Raises Refused, Unavailable."""
        if not (config.nostream and config.restore_command):
            return
        if (number := await divergence.awaited_segment(config, self._observer)) is not None:
            await catch_up_from_archive.restore_during_startup(
                config, self._files, self._observer, upstream, number
            )

    def _warn(self, text: str) -> None:
        if text != self._last_warning:
            self._last_warning = text
            log.warning("%s", text)

    def start_wal_end_search(self, config: ServerConfig) -> None:
        """Start a task that finds the end of WAL and reports it to the observer."""
        self._wal_end_search.start(end_of_wal.record_end_of_wal, config, self._observer)

    def cancel_upstream_tasks(self) -> None:
        """Stop restoring and comparing WAL, because the upstream is changed or removed."""
        self.divergence = None
        self._can_follow = False
        self._last_comparison = divergence.Comparison()
        self._feeder = None
        self._awaited = None
        self.problems = ()
        self._comparing.cancel()
        self._restoring.cancel()

    def cancel_all(self) -> None:
        """Cancel all tasks, because the server or the agent stops."""
        self.cancel_upstream_tasks()
        self._wal_end_search.cancel()
