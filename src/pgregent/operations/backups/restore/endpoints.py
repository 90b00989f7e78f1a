"""Serves the signed requests of `pgregent restore`.

If the command is killed and run again with the same options, it takes over its earlier job.
"""

from collections.abc import Awaitable, Callable
from functools import partial

from aiohttp import web

from pgregent.common.messages.request import Started
from pgregent.common.ports.keyring import Key
from pgregent.core.errors import Refused
from pgregent.core.events import Event
from pgregent.member.api.node import Node
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.member.server.local_server import LocalServer
from pgregent.operations.backups.restore.messages import (
    ArchiveOutcome,
    ArchiveWal,
    CancelPreparation,
    CheckMember,
    DiscardLeftovers,
    FetchMemberState,
    MemberState,
    PlanRestore,
    PreparedData,
    PrepareRestore,
    RestorePlan,
    RestoreStep,
    StartCutOver,
    UndoPlan,
)
from pgregent.operations.backups.restore.service import RestoreService
from pgregent.operations.jobs.messages import Done, JobState
from pgregent.operations.jobs.table import JobTable, Work

_WORKSPACE = "workspace"
"""The key of the jobs that write or remove the recovered data, which must not run together."""


class SignedRestore:
    """The route responds 409 or 503 with the reason if a request is rejected, or its job fails."""

    def __init__(
        self, node: Node, key: Key, server: LocalServer, post: Callable[[Event], None]
    ) -> None:
        self._key = key
        self._service = RestoreService(node, server, post)
        # A command sends the same request to archive the newest WAL several times.
        self._jobs = JobTable(
            cancelled="the restore was cancelled",
            keeps_outcomes=False,
            clock=lambda: node.state.now,
        )

    def routes(self) -> list[web.RouteDef]:
        route = signed_route(
            self._key,
            self._unless_outdated(FetchMemberState, self._state),
            self._unless_outdated(CancelPreparation, self._cancel),
            self._unless_outdated(DiscardLeftovers, self._discard),
            self._unless_outdated(ArchiveWal, self._archive),
            self._unless_outdated(CheckMember, self._check),
            self._unless_outdated(PlanRestore, self._plan),
            self._unless_outdated(PrepareRestore, self._prepare),
            self._unless_outdated(StartCutOver, self._service.cut_over),
        )
        return [route]

    def _unless_outdated[R: RestoreStep[object]](
        self, kind: type[R], answer: Callable[[R], Awaitable[object]]
    ) -> Served[R]:
        async def check_and_answer(request: R) -> object:
            last = self._service.last_restore
            if request.after != (last.id if last else 0):
                raise Refused(
                    "another restore has replaced the cluster in the meantime", "state_changed"
                )
            return await answer(request)

        return Served(kind, check_and_answer)

    async def _state(self, request: FetchMemberState) -> MemberState:
        return await self._service.describe(busy=self._jobs.is_busy(_WORKSPACE, asker=request.run))

    async def _cancel(self, request: CancelPreparation) -> Started:
        if not self._jobs.is_busy(_WORKSPACE, asker=request.run):
            self._jobs.cancel(_WORKSPACE)
            await self._jobs.wait_briefly(_WORKSPACE)
        return Started()

    async def _discard(self, request: DiscardLeftovers) -> JobState[Done]:
        return await self._run(_WORKSPACE, request, lambda _: self._service.discard(), "discard")

    async def _archive(self, request: ArchiveWal) -> JobState[ArchiveOutcome]:
        work = partial(self._service.archive, request)
        return await self._run(request.action, request, work, request.checkpoint)

    async def _check(self, request: CheckMember) -> JobState[Done]:
        return await self._run(
            request.action, request, lambda _: self._service.check_member(request), subject=request
        )

    async def _plan(self, request: PlanRestore) -> JobState[RestorePlan | UndoPlan]:
        subject = (request.backup_request(), request.original_is_gone)
        work = partial(self._service.plan, request)
        return await self._run(request.action, request, work, subject)

    async def _prepare(self, request: PrepareRestore) -> JobState[PreparedData]:
        subject = (request.backup_request(), request.original_is_gone)
        work = partial(self._service.prepare, request)
        return await self._run(_WORKSPACE, request, work, subject)

    async def _run[T](
        self, key: str, request: RestoreStep[JobState[T]], work: Work[T], subject: object
    ) -> JobState[T]:
        if self._jobs.is_busy(key, asker=request.run):
            raise Refused("another restore is in progress", "restore_in_progress")
        return await self._jobs.run(key, work, owner=request.run, subject=subject)
