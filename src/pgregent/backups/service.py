"""Signed requests of `pgregent backup` and of the schedule.

A job runs in a task that its caller polls. The caller first fetches a ticket, which starts one job
and then identifies it. So a replayed request takes no backup, which would expire an older one.
"""

import asyncio
import json
import logging
import secrets
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from functools import partial
from typing import Any

from aiohttp import web
from pydantic import TypeAdapter, ValidationError

from pgregent.adapters.postgres.archive.flush import archive_all
from pgregent.adapters.postgres.datadir.recovery import Progress
from pgregent.adapters.postgres.own_thread import in_own_loop
from pgregent.adapters.postgres.queries.status import observe
from pgregent.adapters.postgres.server import LocalServer
from pgregent.api.body import Body, invalid_value
from pgregent.api.forward import SignedClient
from pgregent.api.node import Node, is_silent, primary_record
from pgregent.api.signed.route import untyped_route
from pgregent.backups.messages import BackupTest, BackupTests
from pgregent.backups.repositories.mounts import add_directories, seen_directories
from pgregent.backups.repositories.stanza import TYPES, read_stanza, require_call
from pgregent.backups.results import add_tests, load_tests
from pgregent.backups.spans import restorable_spans
from pgregent.backups.take import take_backup
from pgregent.backups.verify import remove_copy, verify_backup
from pgregent.core.errors import Refused, Unavailable
from pgregent.messages.signing import BACKUP
from pgregent.ports.time_limits import time_limit
from pgregent.utilities.atomic_files import file_errors

log = logging.getLogger("pgregent")

_POLL_S = 0.5
_TICKETS_KEPT = 100
Answer = dict[str, Any]


@dataclass(slots=True, kw_only=True)
class _Job:
    action: str
    step: str = ""
    task: asyncio.Task[Answer] = field(init=False)

    def show(self, step: str) -> None:
        self.step = step


class SignedBackup:
    """Methods raise Refused and Unavailable."""

    def __init__(self, node: Node, server: LocalServer, client: SignedClient) -> None:
        self._node = node
        self._server = server
        self._client = client
        self._jobs: dict[str, _Job | None] = {}
        self._saving = asyncio.Lock()
        self._copy = asyncio.Lock()
        self._work: Mapping[str, Callable[[Progress], Awaitable[Answer]]] = {
            "list": self._list,
            "archive": self._archive,
            "test": self._test,
            **{kind: partial(self.back_up, kind) for kind in TYPES},
        }

    def routes(self) -> list[web.RouteDef]:
        return [untyped_route(self._client.key, BACKUP, self._handle, action=str)]

    @property
    def system_id(self) -> str:
        return self._node.state.register.system_id if self._node.state.register else ""

    async def _handle(self, body: Body) -> web.Response | None:
        action = body["action"]
        ticket = str(body.get("ticket"))
        if action == "ticket":
            unused = [key for key, job in self._jobs.items() if job is None or job.task.done()]
            for key in unused[:-_TICKETS_KEPT]:
                del self._jobs[key]
            self._jobs[ticket := secrets.token_hex(8)] = None
            return web.json_response({"ticket": ticket})
        if action == "results":
            return web.json_response(asdict(await self._save(body)))
        if action == "directories":
            seen = await asyncio.to_thread(seen_directories, self._server.config)
            return web.json_response({"directories": seen})
        if action not in (*self._work, "cancel"):
            raise invalid_value("action", action, ", ".join(self._work))
        job = self._jobs.get(ticket)
        if ticket not in self._jobs or (job is None and action == "cancel"):
            raise Unavailable("backup", "the agent was restarted: repeat the command")
        if job is None:
            job = self._jobs[ticket] = _Job(action=action)
            job.task = asyncio.create_task(self._run(job))
        if action == "cancel" and not job.task.cancelling():
            job.task.cancel()
        await asyncio.wait({job.task}, timeout=_POLL_S)
        if job.task.cancelled():
            raise Refused("the job was cancelled, or its member was promoted", "cancelled")
        answer = {"result": job.task.result()} if job.task.done() else {"step": job.step}
        return web.json_response(answer)

    async def _run(self, job: _Job) -> Answer:
        with file_errors("could not access", name_file=True):
            return await self._work[job.action](job.show)

    def cancel_tests(self) -> None:
        for job in filter(None, self._jobs.values()):
            if job.action == "test" and not job.task.cancelling():
                job.task.cancel()

    async def run_on(self, api_url: str, action: str) -> Answer:
        """Run a job on another agent, and return its result."""
        ticket = await self._post(api_url, action="ticket")
        while "result" not in (answer := await self._post(api_url, action=action, **ticket)):
            pass
        return answer["result"]

    async def _post(self, api_url: str, **fields: object) -> Answer:
        if (reply := await self._client.post(api_url, BACKUP, fields)).status == 200:
            with suppress(ValueError):
                return json.loads(reply.body)
        raise Unavailable("peer", f"the agent at {api_url} returned {reply}")

    async def exchange_results(self) -> BackupTests:
        """Exchange the results of tests with all agents that answer, and return the newest."""
        known = await self._save({})
        for peer in self._node.peer_records:
            if not is_silent(self._node.state, peer):
                with suppress(Unavailable):
                    answer = await self._post(peer.api_url, action="results", **asdict(known))
                    known = await self._save(answer)
        return known

    async def fetch_directories(self) -> None:
        """Save where the others have seen the stanza: this host may never have had the mount."""
        found: list[str] = []
        for peer in self._node.peer_records:
            if not is_silent(self._node.state, peer):
                with suppress(Unavailable):
                    found += (await self._post(peer.api_url, action="directories"))["directories"]
        await asyncio.to_thread(add_directories, self._server.config, found)

    async def _save(self, document: Mapping[str, object]) -> BackupTests:
        try:
            new = TypeAdapter(BackupTests).validate_python(document)
        except ValidationError:
            raise Refused("the results of the backup tests are malformed") from None
        async with self._saving:
            return await asyncio.to_thread(add_tests, self._server.config, self.system_id, new)

    async def _list(self, progress: Progress) -> Answer:
        config = self._server.config
        own = self.system_id

        async def work() -> Answer:
            stanza = await read_stanza(config)
            has_backups = stanza.backups_of(stanza.system_id)
            spans = (
                await restorable_spans(config, stanza.system_id, progress) if has_backups else []
            )
            return {
                "stanza": stanza.name,
                "system_id": own,
                "backups": [asdict(backup) for backup in stanza.backups],
                "restorable": [asdict(span) for span in spans],
                "tests": asdict(load_tests(config, own)),
            }

        return await in_own_loop(config.data_dir, work)

    async def back_up(self, kind: str, progress: Progress) -> Answer:
        config = self._server.config
        if not self._node.serving:
            raise Refused(f"{config.name} is not a running primary", "not_primary")
        await self.fetch_directories()
        work = partial(take_backup, config, self.system_id, kind, progress)
        backup = await in_own_loop(config.data_dir, work)
        log.info("took the backup %s", backup.label)
        if backup.has_checksum_errors:
            log.warning(
                "pgBackRest found pages with invalid checksums in this database: "
                "`pgbackrest --stanza=NAME --set=%s info` names the files",
                backup.label,
            )
        return asdict(backup)

    async def _archive(self, progress: Progress) -> Answer:
        config = self._server.config
        if not self._node.serving:
            raise Refused(f"{config.name} is not a running primary", "not_primary")
        async with config.local_session() as conn:
            lsn = (await observe(conn, timeout=time_limit(5.0))).insert_lsn
        work = partial(archive_all, config, progress, checkpoint=False)
        return {"lsn": lsn, "failure": await in_own_loop(config.data_dir, work)}

    async def _test(self, progress: Progress) -> Answer:
        config = self._server.config
        own = self.system_id
        primary = primary_record(self._node.state)
        require_call(config)
        if self._copy.locked():
            raise Refused(f"another backup test is in progress on {config.name}")
        async with self._copy:
            progress("waiting for the primary to archive its newest WAL")
            archived = await (
                self.run_on(primary.api_url, "archive") if primary else self._archive(progress)
            )
            try:
                if archived["failure"]:
                    raise Refused(f"the archive lacks the newest WAL: {archived['failure']}")
                work = partial(verify_backup, config, own, archived["lsn"], progress)
                test = await in_own_loop(config.data_dir, work)
                log.info("the backup %s has passed its test", test.backup)
            except (Refused, Unavailable, OSError) as error:
                log.warning("the backup test failed: %s", error)
                test = BackupTest(
                    system_id=own, member=config.name, finished_at=time.time(), failure=str(error)
                )
        await self._save({"last": test})
        await self.exchange_results()
        return asdict(test)

    async def remove_leftovers(self) -> None:
        """Remove the copy of a test during which the previous agent ended."""
        config = self._server.config
        async with self._copy:
            await in_own_loop(config.data_dir, partial(remove_copy, config))
