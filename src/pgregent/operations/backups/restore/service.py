"""An agent's work in each step of a restore. Nothing is replaced before `cut_over`."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from pgregent.common.messages.progress import Operation
from pgregent.common.messages.request import Started
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import CutOver, Event
from pgregent.core.operations.restore import cut_over_refusal, is_cut_over_due, restore_refusal
from pgregent.core.reasons import code_of
from pgregent.core.types.operation_kinds import RESTORE
from pgregent.core.types.register import Restore
from pgregent.member.api.node import Node
from pgregent.member.api.status import own_status
from pgregent.member.server.archive.flush import archive_all
from pgregent.member.server.archive.stanza_upgrade import upgrade_stanza
from pgregent.member.server.datadir import inherited_archive, matching_programs
from pgregent.member.server.datadir.recovery import Progress, set_passwords
from pgregent.member.server.datadir.swap import check_replaceable
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions.archiver import archiver
from pgregent.operations.backups.restore import (
    carried_files,
    other_version,
    ownership,
    placement,
    workspace,
)
from pgregent.operations.backups.restore.cut_over import old_data_dir, undo_warnings
from pgregent.operations.backups.restore.messages import (
    ArchiveOutcome,
    ArchiveWal,
    CheckMember,
    MemberState,
    PlanRestore,
    PreparedData,
    PrepareRestore,
    RestorePlan,
    StartCutOver,
    UndoPlan,
)
from pgregent.operations.backups.restore.plan import plan
from pgregent.operations.backups.restore.prepare import OUTPUT_FILE, prepare, prepare_undo
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.backups.restore.workspace import Prepared, prepared
from pgregent.operations.jobs.messages import Done
from pgregent.postgres.instance import Directories
from pgregent.postgres.system.own_thread import in_own_loop


class RestoreService:
    """Its methods raise Refused and Unavailable. `post` sends an event to the core."""

    def __init__(self, node: Node, server: LocalServer, post: Callable[[Event], None]) -> None:
        self._node = node
        self._server = server
        self._post = post

    @property
    def last_restore(self) -> Restore | None:
        register = self._node.state.register
        return register.restore if register is not None else None

    @property
    def _system_id(self) -> str:
        register = self._node.state.register
        return register.system_id if register is not None else ""

    async def describe(self, *, busy: bool) -> MemberState:
        old = ""
        with suppress(Refused):
            old = str(await asyncio.to_thread(_old_data, self._server.config, self.last_restore))
        left = await asyncio.to_thread(workspace.leftovers, self._server.config)
        return MemberState(busy=busy, old_data=old, has_leftovers=bool(left))

    async def discard(self) -> Done:
        config = self._server.config
        state = self._node.state
        if state.operations.restore_work.request is None and not is_cut_over_due(state.durable):
            await in_own_loop(config.data_dir, lambda: asyncio.to_thread(workspace.discard, config))
        return Done()

    async def check_member(self, request: CheckMember) -> Done:
        """Raise Refused if this member has no room or no programs for the restored data, or would
        archive its WAL into another cluster's archive."""
        config = self._server.config
        present = self._system_id
        new = request.system_id

        async def work() -> None:
            if request.other_major:
                await other_version.check(config, request.other_major)
            if new and not request.original_is_gone:
                await ownership.check(config, present, new, request.archiver, undo=request.undo)
            if request.size:
                placement.check_space_for_clone(config, request.size)

        await in_own_loop(config.data_dir, work)
        return Done()

    async def archive(self, request: ArchiveWal, show: Progress) -> ArchiveOutcome:
        is_gone = request.original_is_gone
        config = self._server.config
        last = self.last_restore
        system_id = self._system_id
        if last and not request.before and (is_gone or last.old_system_id != system_id):
            # If this fails, so does the archiving, which reports it.
            with suppress(Refused, Unavailable):
                update = partial(update_stanza, config, last, system_id, original_is_gone=is_gone)
                await in_own_loop(config.data_dir, update)
        work = partial(archive_all, config, show, checkpoint=request.checkpoint)
        failure = await in_own_loop(config.data_dir, work)
        return ArchiveOutcome(failure=failure, code=code_of(failure))

    async def plan(self, request: PlanRestore, show: Progress) -> RestorePlan | UndoPlan:
        if not request.may_change_version:
            why = "this command is of a release before 0.6: upgrade pgregent where you run it"
            raise Refused(why, "old_release")
        asked = request.backup_request()
        config = self._server.config
        last = self.last_restore
        self._check(request.stopped)

        async def work() -> RestorePlan | UndoPlan:
            if asked is not None:
                return await plan(config, asked, show)
            check_replaceable(config)
            old = _old_data(config, last)
            matching = await matching_programs.config_for_data(config, old)
            return UndoPlan(
                other_major=_other_major(config, matching, old),
                old_data=str(old),
                system_id=last.old_system_id if last else "",
                size=placement.clone_size(old),
                archiver=ownership.former_archiver(old, None, is_set_aside=True),
                warnings=tuple(undo_warnings(old)),
            )

        return await in_own_loop(config.data_dir, work)

    async def prepare(self, request: PrepareRestore, show: Progress) -> PreparedData:
        asked = request.backup_request()
        is_gone = request.original_is_gone
        config = self._server.config
        last = self.last_restore
        above = self._check(request.stopped)

        async def work() -> Prepared:
            if asked is not None:
                return await _restored(config, asked, above, show)
            check_replaceable(config)
            return await prepare_undo(config, _old_data(config, last), above, show)

        async with self._server.backup_test.excluded():
            new = replace(await in_own_loop(config.data_dir, work), original_is_gone=is_gone)
        # The configuration may have changed during hours of recovery, or since an earlier attempt.
        has_its_files = self._node.state.postgres.system_id == new.system_id
        finish = partial(_finish, self._server.config, new, asked is None, has_its_files)
        return await in_own_loop(config.data_dir, finish)

    def _check(self, stopped: tuple[str, ...]) -> int:
        """Return the cluster's highest timeline. Raises Refused."""
        state = self._node.state
        if why := restore_refusal(state, stopped):
            raise Refused(why)
        assert state.register is not None
        return state.register.newest_term

    async def cut_over(self, request: StartCutOver) -> Started:
        new = await asyncio.to_thread(prepared, self._server.config)
        if new is None or new.timeline != request.timeline:
            raise Refused("the prepared data directory is missing: restore again", "not_prepared")
        event = CutOver(
            after=request.after,
            system_id=new.system_id,
            timeline=request.timeline,
            stopped=request.stopped,
            is_undo=request.undo,
        )
        if why := cut_over_refusal(self._node.state, event):
            raise Refused(why)
        restore = replace(Operation.of(RESTORE, own_status(self._node)), timeline=request.timeline)
        with self._node.operations.starting(restore) as started:
            self._post(event)
        return started


def _old_data(dirs: Directories, restore: Restore | None) -> Path:
    """Return this member's data directory from before `restore`. Blocks. Raises Refused."""
    if restore is None:
        raise Refused("there is no restore to undo", "nothing_to_undo")
    if not (old := old_data_dir(dirs, restore)).is_dir():
        raise Refused(
            f"{old} does not exist: choose a member that has it with --member", "no_old_data"
        )
    return old


def _other_major(config: ServerConfig, matching: ServerConfig, place: Path) -> int:
    return 0 if matching is config else matching_programs.major_of(place) or 0


async def update_stanza(
    config: ServerConfig, restore: Restore, system_id: str, *, original_is_gone: bool
) -> None:
    """Give pgBackRest's stanza the restored system identifier, unless it is another cluster's."""
    command = archiver(await ownership.own_settings(config))
    if original_is_gone or await ownership.owns_stanza(config, command, restore, system_id):
        await upgrade_stanza(config, command)


async def _restored(
    config: ServerConfig, asked: RestoreRequest, above: int, show: Callable[[str], None]
) -> Prepared:
    """Restore and recover a backup, unless an earlier attempt has left the same result."""
    planned = await plan(config, asked, show)
    earlier = prepared(config)
    is_fixed = planned.backup and planned.target
    key = repr((asked, planned.backup, planned.timeline, planned.target)) if is_fixed else ""
    newest = max(above, planned.newest_timeline)
    if key and earlier and earlier.made_for == key and earlier.timeline > newest:
        show(f"using {earlier.path}, which an earlier attempt has recovered")
        return earlier
    workspace.discard(config)
    work = prepare(config, planned, above, show)
    new = await placement.watching_space(work, partial(workspace.leftovers, config))
    return replace(new, made_for=key)


async def _finish(
    config: ServerConfig, new: Prepared, undo: bool, has_its_files: bool
) -> PreparedData:
    """Give `new` the member's present passwords and settings, and describe it without secrets.
    `has_its_files`: the member's data directory is of the same cluster."""
    matching = await matching_programs.config_for_data(config, new.path)
    await set_passwords(matching, new.path, config.state_dir / OUTPUT_FILE)
    lines = None
    if has_its_files and not undo:
        await carried_files.carry_over(config, new.path)
    elif not undo:
        own = await ownership.own_settings(config)
        if archiver(own) or not new.original_is_gone:
            lines = await inherited_archive.overriding_lines(matching, own)
    workspace.save(config, replace(new, own_archive_lines=lines))
    return PreparedData(
        size=placement.clone_size(new.path),
        archiver=ownership.former_archiver(new.path, new.dynamic_config, is_set_aside=undo),
        system_id=new.system_id,
        timeline=new.timeline,
        end_lsn=format_lsn(new.end_lsn),
        last_commit=new.last_commit,
        has_dynamic_config=new.dynamic_config is not None,
        warnings=new.warnings,
        other_major=_other_major(config, matching, new.path),
    )
