"""Backs the primary up into each repository, and notes in `Node.backups` what has failed."""

import asyncio
import logging
import math
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from dataclasses import replace
from functools import partial
from typing import Any

from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.backup_status import FailedBackup
from pgregent.member.api.node import Node
from pgregent.member.server.archive.own_history import own_history
from pgregent.member.server.datadir.recovery import Progress
from pgregent.member.server.local_server import LocalServer
from pgregent.operations.backups import take
from pgregent.operations.backups.decisions import backup_plan
from pgregent.postgres.pgbackrest.decisions.stanzas import TYPES, StoredBackup, due_types
from pgregent.postgres.pgbackrest.decisions.usable import Assessment
from pgregent.postgres.pgbackrest.survey import Surveyor
from pgregent.postgres.system.own_thread import in_own_loop

log = logging.getLogger("pgregent")


_ROLE_EVERY_S = 0.5
_LEASE_WAIT_S = 30.0


class BackupRuns:
    """Methods raise Refused, Unavailable, OSError. `before_writing` raises these too, if the
    cluster must not write to its repositories. `owner_record` returns the annotation for a full
    backup in a repository, if it needs one."""

    def __init__(
        self,
        node: Node,
        server: LocalServer,
        before_writing: Callable[[], Awaitable[None]],
        owner_record: Callable[[int], str],
    ) -> None:
        self._owner_record = owner_record
        self._node = node
        self._server = server
        self._before_writing = before_writing
        self._for_choice = Surveyor(before_changes=True, only_newest=True)
        """The type of the next backup depends only on the newest ones."""
        self._running = asyncio.Lock()
        self._is_backing_up = False
        self._replaced_at: defaultdict[int, list[float]] = defaultdict(list)
        """For each repository, when this agent took backups because none was usable."""

    async def take(self, kind: str, progress: Progress) -> StoredBackup:
        """Back up into every repository. Return the last backup, or else a damaged one."""
        # The schedule also holds the lock while it only looks at what is due.
        while self._running.locked():
            if self._is_backing_up:
                name = self._server.config.name
                raise Unavailable("backup", f"another one is running on {name}")
            await asyncio.sleep(_ROLE_EVERY_S)
        async with self._running:
            taken: list[StoredBackup] = []
            errors: list[str] = []
            for found in await self._survey(progress):
                try:
                    taken.append(await self._attempt(found, kind, progress))
                except Unavailable as error:
                    errors.append(error.reason)
            if errors:
                done = (f"repo{one.repository} has the backup {one.label}" for one in taken)
                raise Unavailable("pgBackRest", "; ".join((*errors, *done)))
            return next((one for one in taken if one.has_checksum_errors), taken[-1])

    async def take_due(self, due_times: Mapping[str, float]) -> float:
        """Take what each repository lacks. Return the Unix time at which to look again."""
        async with self._running:
            errors: list[str] = []
            again_at = math.inf
            for found in await self._survey(lambda _: None):
                replaced_at = self._replaced_at[found.key]
                types = backup_plan.types_to_try(found, due_times, time.time(), replaced_at)
                is_scheduled = bool(due_types(found.own, due_times))
                for kind in types:
                    try:
                        await self._attempt(found, kind, lambda _: None)
                        if not is_scheduled:
                            replaced_at.append(time.time())
                        break
                    except Unavailable as error:
                        errors.append(error.reason)
                if not is_scheduled:
                    due_at = backup_plan.replacement_time(found, due_times, replaced_at)
                    again_at = min(again_at, due_at)
            if errors:
                raise Unavailable("pgBackRest", "; ".join(errors))
            return again_at

    @property
    def _system_id(self) -> str:
        return self._node.state.register.system_id if self._node.state.register else ""

    async def _survey(self, progress: Progress) -> list[Assessment]:
        """Assess the repositories, the first one last: a restore takes the newest backup."""
        await self._require_right_to_write()
        config = self._server.config
        system_id = self._system_id

        async def work() -> list[Assessment]:
            stanza = await take.prepare_stanza(config, system_id, progress)
            own = await own_history(config, system_id, is_primary=True)
            return await self._for_choice.survey(config, stanza, own)

        return (await self._while_primary(work))[::-1]

    async def _attempt(self, found: Assessment, kind: str, progress: Progress) -> StoredBackup:
        """Back up to one repository. Raises only Unavailable while this member is the primary."""
        if found.error:
            # Not noted: the repository may have the backup already.
            raise Unavailable("pgBackRest", f"repo{found.key}: {found.error}")
        self._is_backing_up = True
        try:
            backup = await self._back_up(found, kind, progress)
        except (Refused, Unavailable, OSError) as error:
            if not self._node.state.is_primary:
                raise Refused(_demoted(self._server), "not_primary") from error
            why = error.reason if isinstance(error, Unavailable) else str(error)
            failure = FailedBackup(repository=found.key, type=kind, at=time.time(), error=why)
            self._note(found.key, (kind,), failure)
            raise Unavailable("pgBackRest", f"repo{found.key}: {why}") from error
        finally:
            self._is_backing_up = False
        self._note(found.key, TYPES[TYPES.index(backup.type) :])
        return backup

    async def _back_up(self, found: Assessment, kind: str, progress: Progress) -> StoredBackup:
        await self._require_right_to_write()
        config = self._server.config
        work = partial(
            take.take_backup,
            config,
            self._system_id,
            found,
            kind,
            progress,
            owner=self._owner_record(found.key),
        )
        backup, retention = await self._while_primary(work)
        log.info("took the backup %s in repo%d", backup.label, found.key)
        self._note_retention(found.key, has_retention="full" in retention)
        progress("checking the files of the backups")
        await self._require_serving()
        assess = partial(take.assess_for_expiry, config, self._system_id, found.key, retention)
        now = await self._while_primary(assess)
        # This also records the owner in a new full backup.
        await self._require_right_to_write()
        if backup_plan.may_expire(now, backup.label):
            progress(f"expiring old backups in repo{found.key}")
            await self._while_primary(partial(take.expire, config, now, retention))
        else:
            log.warning("nothing expires after the backup %s: see `pgregent doctor`", backup.label)
        return backup

    def _note(self, key: int, replaced: tuple[str, ...], *new: FailedBackup) -> None:
        work = self._node.backups.work
        kept = [f for f in work.failures if f.repository != key or f.type not in replaced]
        work = replace(work, ended_at=time.time(), failures=(*kept, *new))
        self._node.backups = replace(self._node.backups, work=work)

    def _note_retention(self, key: int, *, has_retention: bool) -> None:
        work = self._node.backups.work
        others = tuple(other for other in work.without_retention if other != key)
        work = replace(work, without_retention=others if has_retention else (*others, key))
        self._node.backups = replace(self._node.backups, work=work)

    async def _require_right_to_write(self) -> None:
        await self._require_serving()
        await self._before_writing()
        await self._require_serving()

    async def _require_serving(self) -> None:
        """Wait for a lease that has lapsed in a short network fault."""
        until = time.monotonic() + _LEASE_WAIT_S
        while not self._node.serving:
            if not self._node.state.is_primary or time.monotonic() > until:
                raise Refused(f"{self._server.config.name} is not a running primary", "not_primary")
            await asyncio.sleep(_ROLE_EVERY_S)

    async def _while_primary[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Run `work` in its own thread, and kill its programs when another member takes over. A
        lease that lapses for a moment must not end a backup that takes a day."""
        task = asyncio.create_task(in_own_loop(self._server.config.data_dir, work))
        try:
            while not (await asyncio.wait({task}, timeout=_ROLE_EVERY_S))[0]:
                if not self._node.state.is_primary:
                    raise Refused(_demoted(self._server), "not_primary")
            return task.result()
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)


def _demoted(server: LocalServer) -> str:
    return f"the backup was cancelled, because {server.config.name} is no longer the primary"
