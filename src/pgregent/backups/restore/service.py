"""Signed requests of `pgregent restore`.

Long work runs in a task that the command polls. It goes on if the command is killed, and the same
command then continues to wait for it. Nothing is replaced before the request `cut-over`.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from aiohttp import web

from pgregent.adapters.postgres.archive.flush import archive_all
from pgregent.adapters.postgres.conf import own_archive
from pgregent.adapters.postgres.datadir.recovery import set_passwords
from pgregent.adapters.postgres.datadir.swap import check_replaceable
from pgregent.adapters.postgres.own_thread import in_own_loop
from pgregent.adapters.postgres.server import LocalServer
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.api.body import Body, invalid_value, is_set
from pgregent.api.node import Node
from pgregent.api.signed.route import require_fields, untyped_route
from pgregent.backups.repositories.stanza_upgrade import upgrade_stanza
from pgregent.backups.restore import own_files, ownership, placement, workspace
from pgregent.backups.restore.cut_over import old_data_dir, undo_warnings
from pgregent.backups.restore.plan import plan
from pgregent.backups.restore.prepare import OUTPUT_FILE, prepare, prepare_undo
from pgregent.backups.restore.request import RestoreRequest
from pgregent.backups.restore.workspace import Prepared, prepared
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import CutOver, Event
from pgregent.core.operations.restore import cut_over_refusal, is_cut_over_due, restore_refusal
from pgregent.core.reasons import code_of
from pgregent.core.types.register import Restore
from pgregent.messages import signing
from pgregent.ports.keyring import Key
from pgregent.utilities.atomic_files import file_errors
from pgregent.utilities.wal_names import format_lsn

_POLL_S = 0.5
"""Seconds for which a request waits for the end of the work."""
WATCHED_FOR_S = 5.0
"""Seconds after its last poll for which a command counts as running."""

Answer = dict[str, Any]
Work = Coroutine[None, None, Answer]


@dataclass(slots=True)
class _Job:
    """`run` identifies the command that waits for it, and `asked` what that has asked for."""

    run: str
    asked: object
    task: asyncio.Task[Answer]
    polled_at: float


class SignedRestore:
    """The route responds 409 with the reason if a request is rejected, or its work fails."""

    def __init__(
        self, node: Node, key: Key, server: LocalServer, post: Callable[[Event], None]
    ) -> None:
        self._node = node
        self._key = key
        self._server = server
        self._post = post
        self._jobs: dict[str, _Job] = {}
        self._step = ""

    def routes(self) -> list[web.RouteDef]:
        fields = {"action": str, "run": str, "after": int, "stopped": list}
        return [untyped_route(self._key, signing.RESTORE, self._handle, **fields)]

    async def _handle(self, body: Body) -> web.Response | None:
        run = body["run"]
        stopped = tuple(str(name) for name in body["stopped"])
        undo = is_set(body, "undo")
        register = self._node.state.register
        is_gone = is_set(body, "original_is_gone")
        if body["after"] != (register.restore.id if register and register.restore else 0):
            raise Refused(
                "another restore has replaced the cluster in the meantime", "state_changed"
            )
        match body["action"]:
            case "status":
                return web.json_response(await self._status(run))
            case "cancel":
                await self._cancel(run)
            case "discard":
                return await self._poll("prepare", run, "discard", self._discard)
            case "archive":
                checkpoint = is_set(body, "checkpoint")
                work = partial(self._archive, checkpoint, is_set(body, "before"), is_gone)
                return await self._poll("archive", run, checkpoint, work)
            case "check":
                require_fields(body, system_id=str, size=int)
                work = partial(self._check_member, body, undo, is_gone)
                return await self._poll("check", run, body, work)
            case "plan" | "prepare" as action:
                require_fields(body, wanted=dict)
                asked = None if undo else RestoreRequest.from_json(body["wanted"])
                work = self._plan if action == "plan" else partial(self._prepare, is_gone=is_gone)
                return await self._poll(action, run, (asked, is_gone), lambda: work(asked, stopped))
            case "cut-over":
                require_fields(body, timeline=int)
                await self._cut_over(body["after"], body["timeline"], stopped, undo)
            case other:
                expected = "status, cancel, discard, archive, check, plan, prepare or cut-over"
                raise invalid_value("action", other, expected)
        return None

    @property
    def _last_restore(self) -> Restore | None:
        register = self._node.state.register
        return register.restore if register is not None else None

    @property
    def _system_id(self) -> str:
        register = self._node.state.register
        return register.system_id if register is not None else ""

    async def _status(self, run: str) -> Answer:
        job = self._jobs.get("prepare")
        old = ""
        busy = job is not None and job.run != run and self._is_watched(job)
        with suppress(Refused):
            old = str(await asyncio.to_thread(_old_data, self._server.config, self._last_restore))
        left = await asyncio.to_thread(workspace.leftovers, self._server.config)
        return {"busy": busy, "old_data": old, "has_leftovers": bool(left), "checks": True}

    def _is_watched(self, job: _Job) -> bool:
        return self._node.state.now - job.polled_at < WATCHED_FOR_S and not job.task.done()

    async def _cancel(self, run: str) -> None:
        """End the preparation of this command, or one that no command waits for."""
        job = self._jobs.get("prepare")
        if job is not None and (job.run == run or not self._is_watched(job)):
            job.task.cancel()
            await asyncio.wait({job.task}, timeout=_POLL_S)

    async def _poll(
        self, kind: str, run: str, asked: object, work: Callable[[], Work]
    ) -> web.Response:
        """Start the work, or continue to wait for it. Respond with its step, or with its result."""
        job = self._jobs.get(kind)
        now = self._node.state.now
        if job is not None and job.run != run and self._is_watched(job):
            raise Refused("another restore is in progress", "restore_in_progress")
        goes_on = job is not None and not job.task.done() and not job.task.cancelling()
        if job is None or job.asked != asked or not (job.run == run or goes_on):
            task = asyncio.create_task(self._replace(job, work))
            job = self._jobs[kind] = _Job(run, asked, task, now)
        job.run = run
        job.polled_at = now
        await asyncio.wait({job.task}, timeout=_POLL_S)
        if not job.task.done():
            return web.json_response({"step": self._step})
        if self._jobs.get(kind) is job:
            del self._jobs[kind]
        if job.task.cancelled():
            raise Refused("the restore was cancelled", "cancelled")
        return web.json_response({"result": job.task.result()})

    async def _replace(self, earlier: _Job | None, work: Callable[[], Work]) -> Answer:
        self._step = ""
        if earlier is not None and earlier.task.cancel():
            await asyncio.wait({earlier.task})
        with file_errors("could not access", name_file=True):
            return await work()

    def _show(self, step: str) -> None:
        self._step = step

    async def _discard(self) -> Answer:
        config = self._server.config
        state = self._node.state
        if state.operations.restore_work.request is None and not is_cut_over_due(state.durable):
            await in_own_loop(config.data_dir, lambda: asyncio.to_thread(workspace.discard, config))
        return {}

    async def _check_member(self, data: Body, undo: bool, is_gone: bool) -> Answer:
        """Raise Refused if this member has no room for the restored data, or would archive its WAL
        into another cluster's archive."""
        config = self._server.config
        present = self._system_id
        new = data["system_id"]

        async def work() -> None:
            if new and not is_gone:
                await ownership.check(config, present, new, data.get("archiver"), undo=undo)
            if data["size"]:
                placement.check_space_for_clone(config, data["size"])

        await in_own_loop(config.data_dir, work)
        return {}

    async def _archive(self, checkpoint: bool, is_before: bool, is_gone: bool) -> Answer:
        config = self._server.config
        last = self._last_restore
        system_id = self._system_id
        if last and not is_before and (is_gone or last.old_system_id != system_id):
            # If this fails, so does the archiving, which reports it.
            with suppress(Refused, Unavailable):
                update = partial(update_stanza, config, last, system_id, original_is_gone=is_gone)
                await in_own_loop(config.data_dir, update)
        work = partial(archive_all, config, self._show, checkpoint=checkpoint)
        failure = await in_own_loop(config.data_dir, work)
        return {"failure": failure, "code": code_of(failure)}

    async def _plan(self, asked: RestoreRequest | None, stopped: tuple[str, ...]) -> Answer:
        config = self._server.config
        last = self._last_restore
        self._check(stopped)

        async def work() -> Answer:
            if asked is not None:
                return asdict(await plan(config, asked, self._show))
            check_replaceable(config)
            old = _old_data(config, last)
            return {
                "old_data": str(old),
                "system_id": last.old_system_id if last else "",
                "size": placement.clone_size(old),
                "archiver": ownership.former_archiver(old, None, is_set_aside=True),
                "warnings": undo_warnings(old),
            }

        return await in_own_loop(config.data_dir, work)

    async def _prepare(
        self, asked: RestoreRequest | None, stopped: tuple[str, ...], *, is_gone: bool
    ) -> Answer:
        config = self._server.config
        last = self._last_restore
        above = self._check(stopped)

        async def work() -> Prepared:
            if asked is not None:
                return await _restored(config, asked, above, self._show)
            check_replaceable(config)
            return await prepare_undo(config, _old_data(config, last), above, self._show)

        new = replace(await in_own_loop(config.data_dir, work), original_is_gone=is_gone)
        # The configuration may have changed during hours of recovery, or since an earlier attempt.
        has_its_files = self._node.state.postgres.system_id == new.system_id
        finish = partial(_finish, self._server.config, new, asked is None, has_its_files)
        answer = await in_own_loop(config.data_dir, finish)
        # The command of an older release does not ask for this check.
        await self._check_member({**answer, "size": 0}, asked is None, is_gone)
        return answer

    def _check(self, stopped: tuple[str, ...]) -> int:
        """Return the cluster's highest timeline. Raises Refused."""
        state = self._node.state
        if why := restore_refusal(state, stopped):
            raise Refused(why)
        assert state.register is not None
        return state.register.newest_term

    async def _cut_over(
        self, after: int, timeline: int, stopped: tuple[str, ...], undo: bool
    ) -> None:
        new = await asyncio.to_thread(prepared, self._server.config)
        if new is None or new.timeline != timeline:
            raise Refused("the prepared data directory is missing: restore again", "not_prepared")
        event = CutOver(
            after=after, system_id=new.system_id, timeline=timeline, stopped=stopped, is_undo=undo
        )
        if why := cut_over_refusal(self._node.state, event):
            raise Refused(why)
        self._post(event)


def _old_data(config: ServerConfig, restore: Restore | None) -> Path:
    """Return this member's data directory from before `restore`. Blocks. Raises Refused."""
    if restore is None:
        raise Refused("there is no restore to undo", "nothing_to_undo")
    if not (old := old_data_dir(config, restore)).is_dir():
        raise Refused(
            f"{old} does not exist: choose a member that has it with --member", "no_old_data"
        )
    return old


async def update_stanza(
    config: ServerConfig, restore: Restore, system_id: str, *, original_is_gone: bool
) -> None:
    """Give pgBackRest's stanza the restored system identifier, unless it is another cluster's."""
    command = ownership.archiver(await ownership.own_settings(config))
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


async def _finish(config: ServerConfig, new: Prepared, undo: bool, has_its_files: bool) -> Answer:
    """Give `new` the member's present passwords and settings, and describe it without secrets.
    `has_its_files`: the member's data directory is of the same cluster."""
    await set_passwords(config, new.path, config.state_dir / OUTPUT_FILE)
    lines = None
    if has_its_files and not undo:
        await own_files.carry_over(config, new.path, int(new.system_id))
    elif not undo:
        own = await ownership.own_settings(config)
        if ownership.archiver(own) or not new.original_is_gone:
            lines = own_archive.own_lines(config, own)
    workspace.save(config, replace(new, own_archive_lines=lines))
    return {
        "size": placement.clone_size(new.path),
        "archiver": ownership.former_archiver(new.path, new.dynamic_config, is_set_aside=undo),
        "system_id": new.system_id,
        "timeline": new.timeline,
        "end_lsn": format_lsn(new.end_lsn),
        "last_commit": new.last_commit,
        "has_dynamic_config": new.dynamic_config is not None,
        "warnings": new.warnings,
    }
