"""Keeps the WAL archive complete across failovers and switchovers, and reports when it is not."""

import asyncio
import logging
import math
from collections.abc import Callable
from dataclasses import replace

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.postgres import FOLLOWED, ArchiveIncomplete, Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.wal_names import segment_name
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.wal.divergence import diverged_at
from pgregent.member.server.archive import backlog, saved_state, spool, stopped_server
from pgregent.member.server.archive.archiver_progress import STALLED_AFTER
from pgregent.member.server.archive.exit_wait import ExitWait
from pgregent.member.server.archive.pass_loop import PassLoop
from pgregent.member.server.archive.passes import PASS_EVERY
from pgregent.member.server.archive.saved_state import ArchiveState
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.datadir import archive_status
from pgregent.postgres.instance import Instance
from pgregent.postgres.queries.archive import Status

AFTER_PROMOTION = 0.5
"""Seconds for which a new primary leaves its disk to the first commits, if a slot keeps its WAL."""
PASS_PAUSES = Backoff(first=PASS_EVERY, limit=10.0, steady=5)
"""After a pass that failed."""
PASS_LIMIT = 1800.0
"""Seconds after which a pass counts as hanging. It may run archive_command several times."""
_ANSWERING = (PgState.PRIMARY, PgState.STANDBY)

log = logging.getLogger("pgregent")


class Archiving:
    """Runs the archive maintenance for one member's server."""

    def __init__(
        self,
        observer: Observer,
        runner: Runner,
        files: FileRunner,
        awaits_former_archiver: Callable[[], bool],
    ) -> None:
        self._observer = observer
        self._awaits_former_archiver = awaits_former_archiver
        self._files = files
        self._loop: PassLoop | None = None
        self._checking = runner.add(
            WorkPlan(
                name="checking the WAL archive",
                time_limit=PASS_LIMIT,
                backoff=PASS_PAUSES,
                report_after=STALLED_AFTER,
            )
        )
        self._backlog = runner.add(
            WorkPlan(
                name="archiving the WAL from its time as the primary",
                time_limit=math.inf,
                backoff=backlog.PAUSES,
                report_after=STALLED_AFTER,
            )
        )
        self._own_command = backlog.OwnCommand()
        self._state = PgState.UNKNOWN
        self._system_id = ""
        """Those of the server that has last answered. The identifier ends with its data."""
        self._last_run = stopped_server.LastRun()

    @property
    def may_have_unarchived_wal(self) -> bool:
        """False if no server has run on this data under this agent, or none that archives."""
        status = self._last_run.status
        return bool(self._system_id) and (status is None or status.mode != "off")

    @property
    def problems(self) -> tuple[Problem, ...]:
        return () if self._loop is None else self._loop.passes.problems

    def before_start(self, config: ServerConfig, upstream: Upstream | None) -> None:
        """Prepare the files of a stopped server that is about to start. Blocks."""
        self._last_run = stopped_server.LastRun()
        spool.clear(config.data_dir, config.owner)
        notes = saved_state.read(config.state_dir)
        if not notes.watermark:
            return
        try:
            if (config.data_dir / "backup_label").exists():
                # The watermark refers to the WAL from before a clone or rewind.
                saved_state.write(config.state_dir, replace(notes, watermark=0))
            elif _is_other_cluster(upstream) and config.rehearsal is None:
                _archive_shutdown_checkpoint(config, notes)
        except (Refused, Unavailable, OSError) as error:
            log.warning("could not prepare archiving: %s", error)

    def start_due_work(
        self, config: ServerConfig, seen: Postgres, upstream: Upstream | None, in_lineage: bool
    ) -> None:
        """Start the work that is due; called after each observation. `upstream` is the primary or,
        in a standby cluster, the server that this one streams from. `in_lineage`: this standby's
        WAL is known to be a prefix of the upstream's."""
        if config.rehearsal is not None:
            self.forget_data()
        if self._observer.postmaster is None or config.rehearsal is not None:
            self.stop()
            return
        if seen.state not in _ANSWERING:
            return
        is_promoted = (self._state, seen.state) == (PgState.STANDBY, PgState.PRIMARY)
        delay = restart_delay(self._last_run.status) if is_promoted else None
        if delay is not None:
            self.stop()
        if self._loop is None:
            self._loop = PassLoop(
                self._observer, self._files, config, self._last_run, self._awaits_former_archiver
            )
            self._checking.start(self._loop.run, delay or 0.0, self._checking)
        self._loop.config = config
        self._loop.upstream = upstream
        self._state = seen.state
        self._system_id = seen.system_id or self._system_id
        # The other cluster may need these files before it can be promoted and followed.
        may_swap_roles = _is_other_cluster(upstream) and bool(config.restore_command)
        if diverged_at(seen):
            self._last_run.may_archive_backlog = False
            self._backlog.cancel()
        elif seen.state is PgState.STANDBY and (in_lineage or may_swap_roles):
            self._last_run.may_archive_backlog = True
            if self._backlog.is_due(math.inf):  # Once for each start, or end of a divergence.
                connection = self._observer.connection
                self._backlog.start(
                    backlog.archive, config, connection, self._backlog, self._own_command
                )

    def stop(self) -> None:
        """Cancel all work, because the server stops or starts, or the agent shuts down."""
        self._checking.cancel()
        self._backlog.cancel()
        self._loop = None

    async def finish_command(self, config: ServerConfig) -> None:
        """After `stop`, wait for an archive_command that the agent itself has begun."""
        await self._own_command.finish(config)

    def forget_data(self) -> None:
        """Archive nothing at the exit, because the data is being replaced or rewound, or is that
        of a rehearsal."""
        self._system_id = ""

    def exit_wait(self, report: Callable[[str], None]) -> ExitWait:
        """Return how to wait for the archive before the agent exits."""
        status = self._last_run.status
        return ExitWait(report, library_archives=status is not None and not status.command)

    async def complete(self, config: ServerConfig, wait: ExitWait, has_successor: bool) -> None:
        """Archive what the stopped server has left. Raises ArchiveIncomplete."""
        try:
            control = await asyncio.to_thread(config.control_data)
            # A major upgrade that can still be undone must leave no trace in the archive.
            if str(control.system_identifier) == self._system_id:
                await stopped_server.complete_archive(
                    config, control, self._files, self._last_run, wait, has_successor=has_successor
                )
        except ArchiveIncomplete:
            raise
        except (Refused, Unavailable, OSError) as error:
            text = f"could not check that the WAL archive is complete: {error}"
            raise ArchiveIncomplete(text) from error


def restart_delay(last: Status | None) -> float | None:
    """Return the seconds after which the passes begin again on a server that was just promoted,
    because a standby's pass may be waiting for its dead upstream. `last` is what a pass has last
    seen. None means that the passes go on."""
    if last is None:
        return 0.0
    # New passes would mark a primary's files .ready again. Without archiving, they cost a login.
    if last.timeline or last.mode == "off":
        return None
    return AFTER_PROMOTION if last.slot_lsn else 0.0


def _is_other_cluster(upstream: Upstream | None) -> bool:
    return upstream is not None and upstream.name == FOLLOWED


def _archive_shutdown_checkpoint(instance: Instance, notes: ArchiveState) -> None:
    """Mark the last segment of a demoted cluster's primary .ready. PostgreSQL never archives it, so
    a cluster that reads only the archive would fork before the end of this server's WAL."""
    control = instance.control_data()
    # A cold backup of another cluster is also "shut down", but its timeline continues.
    if control.state == "shut down" and control.system_identifier == notes.system_id:
        size = control.wal_segment_size
        name = segment_name(control.timeline, control.checkpoint_lsn // size, size)
        archive_status.mark_ready(instance, name)
