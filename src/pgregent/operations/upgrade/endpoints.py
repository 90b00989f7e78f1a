"""Signed requests of `pgregent upgrade`, and the transfer of the new catalogs to the standbys."""

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path

from aiohttp import web

from pgregent.common.messages.progress import Operation
from pgregent.common.messages.request import Started
from pgregent.common.ports.keyring import Key
from pgregent.core.errors import Refused
from pgregent.core.events import AbortUpgrade, Event, FinishUpgrade, RollBackUpgrade, StartUpgrade
from pgregent.core.reasons import not_possible
from pgregent.core.types.operation_kinds import ROLLBACK
from pgregent.core.upgrade.primary import upgrade_refusal
from pgregent.core.upgrade.rollback import rollback_refusal
from pgregent.member.api.node import Node
from pgregent.member.api.signed.route import Data, Served, signed_route
from pgregent.member.api.status import own_status, require_same_run
from pgregent.member.server.local_server import LocalServer
from pgregent.operations.jobs.table import JobTable
from pgregent.operations.upgrade.check.job import run_check
from pgregent.operations.upgrade.messages import (
    AbortMajorUpgrade,
    CancelCheck,
    CheckKeptMember,
    CheckState,
    CheckUpgrade,
    FetchCatalogs,
    FinishMajorUpgrade,
    RecordStaleIndexes,
    RollBackMajorUpgrade,
    StartMajorUpgrade,
    UseBinDir,
)
from pgregent.operations.upgrade.steps.upgrader import Upgrader
from pgregent.postgres.collations import computed, stale
from pgregent.postgres.programs.installation import check_new_bin_dir, postgres_version

_CHECK = "check"
"""The key of the job: a member runs one check at a time."""


class SignedUpgrade:
    """The routes respond 409 with the reason if a request is rejected."""

    def __init__(
        self,
        node: Node,
        key: Key,
        server: LocalServer,
        upgrader: Upgrader,
        post: Callable[[Event], None],
    ) -> None:
        self._node = node
        self._key = key
        self._server = server
        self._upgrader = upgrader
        self._post = post
        self._jobs = JobTable(cancelled="the check was cancelled", keeps_outcomes=True)

    def routes(self) -> list[web.RouteDef]:
        route = partial(signed_route, self._key)
        return [
            route(Served(CheckUpgrade, self._check)),
            route(
                Served(CancelCheck, self._cancel_check),
                Served(CheckKeptMember, self._check_kept),
                Served(StartMajorUpgrade, self._start),
                Served(AbortMajorUpgrade, self._abort),
                Served(FinishMajorUpgrade, self._finish),
                Served(RollBackMajorUpgrade, self._roll_back),
                Served(RecordStaleIndexes, self._record_stale_indexes),
            ),
            route(Served(FetchCatalogs, self._send_bundle)),
            route(Served(UseBinDir, self._use_bin_dir)),
        ]

    async def _check(self, request: CheckUpgrade) -> CheckState:
        state = self._node.state
        if self._jobs.owner_of(_CHECK) != request.run:
            require_same_run(state, request.started_at)
            if state.register is not None and state.register.pending_upgrade is not None:
                raise Refused("an upgrade is already in progress", "upgrade_in_progress")
            if self._jobs.is_running(_CHECK):
                raise Refused(
                    "an earlier check is still running; try again when it has ended",
                    "check_in_progress",
                )
        work = partial(run_check, state, self._server.config, Path(request.bin_dir))
        job = await self._jobs.run(_CHECK, work, owner=request.run)
        return CheckState(step=job.step, report=job.result)

    async def _cancel_check(self, request: CancelCheck) -> Started:
        if self._jobs.owner_of(_CHECK) == request.run:
            self._jobs.cancel(_CHECK)
        return Started()

    async def _check_kept(self, request: CheckKeptMember) -> Started:
        if why := upgrade_refusal(self._node.state, request.keep):
            raise Refused(why)
        return Started()

    async def _start(self, request: StartMajorUpgrade) -> Started:
        state = self._node.state
        if state.register is None or state.register.seq + 1 != request.id:
            raise Refused("the cluster has changed in the meantime; try again", "state_changed")
        if why := upgrade_refusal(state, request.keep):
            raise Refused(why)
        event = StartUpgrade(
            seq=request.id - 1,
            bin_dir=request.bin_dir,
            major=request.major,
            ends_sessions=request.terminate,
            kept=request.keep,
        )
        upgrade = Operation.of_upgrade(state.me.name, state.register.term, request.id)
        with self._node.operations.starting(upgrade) as started:
            self._post(event)
        return started

    async def _abort(self, request: AbortMajorUpgrade) -> Started:
        self._post(AbortUpgrade(request.id))
        return Started()

    async def _finish(self, request: FinishMajorUpgrade) -> Started:
        self._post(FinishUpgrade(request.id))
        return Started()

    async def _roll_back(self, request: RollBackMajorUpgrade) -> Started:
        if why := rollback_refusal(self._node.state):
            raise Refused(why)
        config = self._server.config
        version = await asyncio.to_thread(postgres_version, config.bin_dir)
        if version.major != config.major:
            raise Refused(
                f"{config.bin_dir} contains PostgreSQL {version}: set postgresql.bin_dir to "
                f"version {config.major} again, and restart this member's agent",
                "wrong_version",
            )
        event = RollBackUpgrade(id=request.id, bin_dir=str(config.bin_dir), major=version.major)
        node = self._node
        with node.operations.starting(Operation.of(ROLLBACK, own_status(node))) as started:
            self._post(event)
        return started

    async def _record_stale_indexes(self, request: RecordStaleIndexes) -> Started:
        if not self._node.state.is_primary:
            raise Refused("this member is not a primary that accepts writes")
        built_by = computed.version_of(request.built_by) if request.built_by else None
        async with self._server.config.local_session(request.database) as conn:
            await stale.record(conn, request.collations, built_by=built_by)
        return Started()

    async def _use_bin_dir(self, request: UseBinDir) -> Started:
        config = self._server.config
        bin_dir = Path(request.bin_dir)
        state = self._node.state
        require_same_run(state, request.started_at)
        if not state.running or (state.register and state.register.pending_upgrade):
            raise Refused(not_possible(state.why))
        version = await asyncio.to_thread(check_new_bin_dir, bin_dir, config.owner)
        if version.major != config.major:
            raise Refused(
                f"{bin_dir} contains PostgreSQL {version}, expected {config.major}", "wrong_version"
            )
        if bin_dir.resolve() != config.bin_dir:
            await self._server.use_bin_dir(bin_dir)
        return Started()

    async def _send_bundle(self, request: FetchCatalogs) -> Data | Started:
        """Respond with a signed chunk, or with 202 if pg_upgrade has not ended yet."""
        chunk = await self._upgrader.read_bundle(request.id, request.offset)
        return Started() if chunk is None else Data(body=chunk, context=request.signed_context)
