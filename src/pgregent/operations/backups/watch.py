"""Keeps `Node.backups` up to date, so that no scrape has to wait for the repository."""

import asyncio
import contextlib
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.replacement import in_force
from pgregent.core.types.backup_status import (
    BackupStatus,
    BackupWork,
    FailedBackup,
    RepositoryStatus,
    RepositoryView,
)
from pgregent.member.api.node import Node
from pgregent.member.server.archive.own_history import own_history
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.results import load_tests
from pgregent.postgres.instance import Instance
from pgregent.postgres.pgbackrest.decisions.stanzas import TYPES, Stanza
from pgregent.postgres.pgbackrest.decisions.usable import Assessment, OwnHistory
from pgregent.postgres.pgbackrest.mounts import remember_directory, require_new
from pgregent.postgres.pgbackrest.stanza import read_stanza, uses_pgbackrest
from pgregent.postgres.pgbackrest.survey import TIMEOUT_S, Surveyor
from pgregent.postgres.queries.archive import last_archived_time
from pgregent.postgres.system.own_thread import in_own_loop

FIRST_AFTER_S = 10.0
ARCHIVER_EVERY_S = 60.0
REPOSITORY_EVERY_S = 300.0
IDLE_EVERY_S = 850.0
"""While nothing is archived, only every third regular reading lists files, to save CPU time."""
WAIT_S = 4.0
"""Seconds after which the repository's previous answer is used."""
_SOONER_IN_TROUBLE = 6
"""How much more often the repository is read while something is wrong, to notice the repair."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Situation:
    """A reading is out of date when one of these changes."""

    system_id: str
    archive_command: str
    is_primary: bool
    may_create_stanza: bool
    started_at: float | None
    backup_ended_at: float


class BackupWatch:
    """A playground, whose DCS is a file, is not expected to have backups."""

    def __init__(self, server: LocalServer, node: Node, *, is_playground: bool) -> None:
        self._server = server
        self._node = node
        self._is_playground = is_playground
        self._surveyor = Surveyor()
        self._reading: asyncio.Task[None] | None = None
        self._began = float("-inf")
        self._situation: _Situation | None = None
        self._found = BackupStatus()

    def start(self, runner: Runner) -> None:
        plan = WorkPlan(name="reading the backups", interval=ARCHIVER_EVERY_S, delay=FIRST_AFTER_S)
        runner.repeat(plan, lambda: self.refresh(REPOSITORY_EVERY_S))

    async def refresh(self, max_age: float = 0.0) -> BackupStatus:
        """Read the repository too, unless that was done in the last `max_age` seconds."""
        (archives, archived), found = await asyncio.gather(
            self._ask_archiver(), self._ask_repository(max_age)
        )
        needs_backups = not (self._is_playground or self._node.state.settings.is_standby_cluster)
        if archives is False and needs_backups and not found.uses_pgbackrest:
            found = replace(found, last_backup=0.0)
        work = self._node.backups.work
        if not self._node.state.is_primary:
            found = replace(found, repositories=())
            work = BackupWork()
        self._node.backups = replace(found, at=time.time(), last_archived=archived, work=work)
        return self._node.backups

    async def _ask_archiver(self) -> tuple[bool | None, float | None]:
        if self._node.serving or self._node.is_standby_leader:
            with contextlib.suppress(OSError, Refused, Unavailable):
                async with asyncio.timeout(time_limit(WAIT_S)):
                    return await last_archived_time(self._server.config)
        return None, None

    def _present_situation(self) -> _Situation:
        state = self._node.state
        return _Situation(
            system_id=state.register.system_id if state.register else "",
            archive_command=self._server.config.parameters.get("archive_command", ""),
            is_primary=self._node.serving and self._server.config.rehearsal is None,
            may_create_stanza=not state.settings.is_standby_cluster,
            started_at=state.process.started_at,
            backup_ended_at=self._node.backups.work.ended_at,
        )

    async def _ask_repository(self, max_age: float) -> BackupStatus:
        config = self._server.config
        register = self._node.state.register
        if not uses_pgbackrest(config) or register is None:
            return BackupStatus()
        if in_force(self._node.replacement, register):
            return BackupStatus()  # The backups are the successor's, which reports on them.
        situation = self._present_situation()
        if _is_in_trouble(self._found):
            max_age /= _SOONER_IN_TROUBLE
        is_due = situation != self._situation or time.monotonic() - self._began >= max_age
        if self._reading is None or (self._reading.done() and is_due):
            self._began = time.monotonic()
            idle_age = IDLE_EVERY_S if max_age >= REPOSITORY_EVERY_S else 0.0
            self._reading = asyncio.create_task(self._read(config, situation, idle_age))
        # A reading that hangs in a lost mount cannot be cancelled, and no second one is started.
        _, hangs = await asyncio.wait({self._reading}, timeout=time_limit(WAIT_S))
        if not hangs:
            self._reading.result()  # A bug must not leave the last result standing.
        elif time.monotonic() - max(self._began, self._surveyor.progress_at) > TIMEOUT_S:
            self._found = _unreadable(self._found, "it does not answer")
        return replace(self._found, uses_pgbackrest=True)

    async def _read(self, config: ServerConfig, situation: _Situation, idle_age: float) -> None:
        is_new = situation != self._situation or not self._found.last_backup
        self._situation = situation
        try:
            found, assessments = await in_own_loop(
                config.data_dir, lambda: self._status(config, situation, idle_age, is_new=is_new)
            )
        except (OSError, Refused, Unavailable) as error:
            self._found = _unreadable(self._found, str(error))
            return
        # After a failover during the reading, the successor's timeline would seem foreign.
        if situation.is_primary and self._node.serving and assessments:
            found = replace(found, repositories=tuple(map(_repository_status, assessments)))
            work = self._node.backups.work
            failures = tuple(one for one in work.failures if not _is_over(one, assessments))
            keys = tuple(key for key in work.without_retention if key in found.configured)
            work = replace(work, failures=failures, without_retention=keys)
            self._node.backups = replace(self._node.backups, work=work)
        elif situation.is_primary and not found.error:
            self._situation = None  # Try again soon.
        self._found = found

    async def _status(
        self, config: ServerConfig, situation: _Situation, idle_age: float, *, is_new: bool
    ) -> tuple[BackupStatus, list[Assessment]]:
        """Read the state of the backups, in a thread. Raises OSError, Refused, Unavailable."""
        system_id = situation.system_id
        tests = load_tests(config, system_id)
        last, success = (t.finished_at if t else 0.0 for t in (tests.last, tests.last_success))
        found = BackupStatus(last_test=last, last_successful_test=success)
        began = time.time()
        try:
            stanza = await read_stanza(config, TIMEOUT_S)
        except (Refused, Unavailable) as error:
            return replace(found, error=str(error)), []
        if is_new and stanza.system_id:
            await remember_directory(config, stanza)
        configured = tuple(one.key for one in stanza.repositories)
        views = _views(stanza, system_id, began)
        found = replace(found, configured=configured, views=views, warnings=stanza.warnings)
        if situation.may_create_stanza and await _is_yet_to_be_created(config, stanza):
            # The views show whether the primary has a backup that this member does not see.
            empty = (RepositoryView(key=k, listed_at=began, newest_backup=0.0) for k in configured)
            found = replace(found, last_backup=0.0, views=tuple(empty))
            return found, [Assessment(key=key) for key in configured]
        if (own := await _known_history(config, situation)) is None:
            times = (backup.finished_at for backup in stanza.backups_of(system_id))
            faults = ((one.key, stanza.fault_of(one)) for one in stanza.repositories)
            error = "; ".join(f"repo{key}: {fault}" for key, fault in faults if fault)
            last_backup = max(times, default=0.0 if system_id and not error else None)
            return replace(found, last_backup=last_backup, error=error), []
        # Only the primary reports on older backups.
        self._surveyor.only_newest = not situation.is_primary
        assessments = await self._surveyor.survey(config, stanza, own, max_age=idle_age)
        errors = (f"repo{one.key}: {one.error}" for one in assessments if one.error)
        times = (_last_backup(one) for one in assessments if not one.error)
        found = replace(found, last_backup=min(times, default=None), error="; ".join(errors))
        return found, assessments


async def _is_yet_to_be_created(instance: Instance, stanza: Stanza) -> bool:
    """Whether the stanza is missing only because the first backup has not created it yet."""
    if stanza.system_id:
        return False
    try:
        await require_new(instance, stanza)
    except Refused:
        return False
    return True


async def _known_history(config: ServerConfig, situation: _Situation) -> OwnHistory | None:
    """Return None if the server is stopping, or its data is being replaced. A standby cluster also
    lacks its system identifier before its first clone, and so cannot tell which backups it has."""
    if situation.system_id:
        with contextlib.suppress(Refused, Unavailable):
            return await own_history(config, situation.system_id, is_primary=situation.is_primary)
    return None


def _unreadable(found: BackupStatus, error: str) -> BackupStatus:
    return replace(found, last_backup=None, error=error, repositories=(), views=())


def _views(stanza: Stanza, system_id: str, listed_at: float) -> tuple[RepositoryView, ...]:
    def newest(key: int) -> float:
        ends = (one.finished_at for one in stanza.backups_of(system_id) if one.repository == key)
        return max(ends, default=0.0)

    return tuple(
        RepositoryView(key=one.key, listed_at=listed_at, newest_backup=newest(one.key))
        for one in stanza.repositories
        if one.clusters
    )


def _last_backup(found: Assessment) -> float:
    return found.usable.finished_at if found.usable else 0.0


def _repository_status(found: Assessment) -> RepositoryStatus:
    is_damaged = bool(found.own) and found.own[-1].has_checksum_errors
    return RepositoryStatus(
        key=found.key,
        last_backup=None if found.error else _last_backup(found),
        gap=found.gap,
        damaged=found.own[-1].label if is_damaged else "",
        incomplete=tuple(found.incomplete),
        foreign_timeline=found.foreign_timeline,
        placeholders=(*found.placeholders[:1], *found.placeholders[-1:]),
        path=found.path if found.placeholders else "",
        wrong_history=found.wrong_history,
    )


def _is_in_trouble(found: BackupStatus) -> bool:
    harms = (
        one.damaged or one.incomplete or one.foreign_timeline or one.placeholders
        for one in found.repositories
    )
    return any(harms) or bool(found.warnings) or bool(found.error) or not found.last_backup


def _is_over(failure: FailedBackup, assessments: Sequence[Assessment]) -> bool:
    """True if the repository is gone, or somebody has taken the backup since."""
    serving = TYPES[: TYPES.index(failure.type) + 1]
    return all(
        any(b.type in serving and b.finished_at > failure.at for b in found.own)
        for found in assessments
        if found.key == failure.repository
    )
