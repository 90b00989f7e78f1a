"""Background tasks that support a member's server, and are cancelled when it stops."""

import asyncio
import contextlib
import logging
import math

from pgregent.adapters.postgres.atomic_files import Files
from pgregent.adapters.postgres.monitor import end_of_wal
from pgregent.adapters.postgres.monitor.observer import Observer, now
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.standby import catch_up_from_archive, divergence, upstream_archive
from pgregent.adapters.postgres.tasks import cancel, has_ended
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types import NEEDS_CLONE, Divergence, PgState, Position, Postgres, Problem
from pgregent.ports.postgres import Upstream

COMPARE_AFTER = 1.0
COMPARE_EVERY = 5.0
"""Seconds between comparisons with the upstream cluster: the first while the member is not
streaming or was never compared, the second otherwise."""

log = logging.getLogger("pgregent")


class SideWork:
    """Restores WAL that the upstream cannot send, compares a standby cluster's member with the
    upstream cluster, and finds the end of WAL of a server that does not accept connections."""

    def __init__(self, observer: Observer, files: Files) -> None:
        self._observer = observer
        self._files = files
        self._feeding: asyncio.Task[None] | None = None
        self._finding: asyncio.Task[None] | None = None
        self._comparing: asyncio.Task[None] | None = None
        self._remembering: asyncio.Task[None] | None = None
        self._remembered: str | None = None
        """The restore_command that was last saved for use in a promotion."""
        self._feeder: catch_up_from_archive.Feeder | None = None
        self._last = divergence.Finding()
        self._told = ""
        self._can_follow = False
        """True if the last comparison found that this standby can follow its upstream."""
        self._awaited: int | None = None
        """The removed segment that a starting server is waiting for."""
        self._awaited_since = 0.0
        self.problems: tuple[Problem, ...] = ()
        self.divergence: Divergence | None = None
        self.no_primary = False
        """True if no host of the upstream cluster is currently a primary."""

    def in_lineage(self, config: ServerConfig, seen: Postgres) -> bool:
        """True if this standby's WAL is known to be a prefix of its upstream's."""
        return seen.streaming and (config.followed is None or self._can_follow)

    async def read_archive(self, config: ServerConfig) -> int:
        """Restore all archived WAL to a sealed standby. Return the newest timeline there, or 0."""
        return await catch_up_from_archive.read_to_end(config, self._files, self._observer)

    def begin(self, config: ServerConfig, seen: Postgres, source: Upstream | None) -> None:
        """Start the tasks that are due, given the observed state and the server's upstream."""
        self._remember_command(config, seen)
        if source is not None and seen.state is PgState.STANDBY:
            if source.host:
                self.problems = ()
                self._support_standby(config, source, seen)
            elif seen.position is not None and has_ended(self._comparing):
                end = Position(seen.position.timeline, seen.replay_lsn)
                self._comparing = asyncio.create_task(self._compare_with_archive(config, end))
        if seen.state is PgState.STARTING and seen.position is None:
            self.find_end(config)
            self.check_for_removed_wal(config, source)

    def _remember_command(self, config: ServerConfig, seen: Postgres) -> None:
        """Keep a standby cluster's restore_command on disk until this member has been promoted."""
        if config.followed is None and seen.state is not PgState.PRIMARY:
            return
        command = config.restore_command if config.followed is not None else ""

        async def write() -> None:
            with contextlib.suppress(Refused):
                await self._files(upstream_archive.remember_command, config)
                self._remembered = command

        if command != self._remembered and has_ended(self._remembering):
            self._remembering = asyncio.create_task(write())

    def _support_standby(self, config: ServerConfig, source: Upstream, seen: Postgres) -> None:
        """Start the tasks for a standby that may not be able to stream from its upstream."""
        stalled = not seen.streaming or self._last.removed
        if config.restore_command and stalled and has_ended(self._feeding):
            self._feeder = catch_up_from_archive.Feeder(config, self._files, self._observer)
            self._feeding = asyncio.create_task(self._feeder.run(source))
        if config.followed is not None and has_ended(self._comparing):
            wait = COMPARE_EVERY if seen.streaming and self._can_follow else COMPARE_AFTER
            self._comparing = asyncio.create_task(self._compare(config, source, wait))

    async def _compare(self, config: ServerConfig, source: Upstream, wait: float) -> None:
        """Check whether a member of a standby cluster can stream."""
        followed = config.followed
        await asyncio.sleep(wait)
        if followed is None or not followed.host:
            return
        there = Upstream("", followed.host, followed.port)
        try:
            found = await divergence.compare(config, self._observer, there, source, self._last)
        except (Refused, Unavailable) as error:
            self._warn(f"could not compare this standby with the upstream cluster: {error}")
            return
        self._last, self.no_primary = found, found.no_primary
        if found.removed:
            self._note_removed_wal(config, self._feeder.failed_for if self._feeder else 0.0)
        elif found.left_at is not None:
            self._note(found.left_at)

    async def _compare_with_archive(self, config: ServerConfig, end: Position) -> None:
        with contextlib.suppress(Refused):
            self.problems = await asyncio.to_thread(upstream_archive.divergence, config, end)
        await asyncio.sleep(COMPARE_EVERY)

    def _note(self, lsn: int, archive_failed_for: float = math.inf) -> None:
        """Record a comparison's result for the core. `lsn` is 0 if this standby can follow."""
        last = self.divergence
        times = last.comparisons + 1 if last is not None and last.lsn == lsn else 1
        self.divergence = Divergence(lsn, times, archive_failed_for) if lsn else None
        self._can_follow = not lsn

    def _note_removed_wal(self, config: ServerConfig, seconds: float) -> None:
        self._note(NEEDS_CLONE, seconds if config.restore_command else math.inf)

    def check_for_removed_wal(self, config: ServerConfig, source: Upstream | None) -> None:
        """If a starting member of a standby cluster waits for WAL that its upstream has removed,
        restore that WAL from the archive, or record that it is gone."""
        if config.followed is None or source is None or not source.host:
            return
        if has_ended(self._feeding):
            self._feeding = asyncio.create_task(self._support_starting(config, source))

    async def _support_starting(self, config: ServerConfig, source: Upstream) -> None:
        await asyncio.sleep(COMPARE_AFTER)
        try:
            number = await divergence.awaited_removed_segment(config, self._observer, source)
        except (Refused, Unavailable):
            return
        if number != self._awaited:
            self._awaited, self._awaited_since = number, now()
            if self.divergence is not None and self.divergence.lsn == NEEDS_CLONE:
                self.divergence = None
        if number is None:
            return
        self._note_removed_wal(config, now() - self._awaited_since)
        try:
            if config.restore_command:
                await catch_up_from_archive.feed_starting(
                    config, self._files, self._observer, source, number
                )
        except (Refused, Unavailable) as error:
            self._warn(f"{source.name} has removed WAL that this standby needs: {error}")

    def _warn(self, text: str) -> None:
        if text != self._told:
            self._told = text
            log.warning("%s", text)

    def find_end(self, config: ServerConfig) -> None:
        """Start a task that finds the end of WAL and reports it to the observer."""
        if has_ended(self._finding):
            self._finding = asyncio.create_task(end_of_wal.note_end(config, self._observer))

    def end_feeding(self) -> None:
        """Stop restoring and comparing WAL, because the upstream is changed or removed."""
        self.divergence, self._can_follow = None, False
        self._feeder, self._last = None, divergence.Finding()
        self._awaited, self.problems = None, ()
        cancel(self._comparing, self._feeding)
        self._comparing = self._feeding = None

    def end(self) -> None:
        """Cancel all tasks, because the server or the agent stops."""
        self.end_feeding()
        cancel(self._finding)
        self._finding = None
