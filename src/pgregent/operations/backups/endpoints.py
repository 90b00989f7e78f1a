"""Serves the signed requests of `pgregent backup`, and those that agents send about backups."""

import secrets
from functools import partial

from aiohttp import web

from pgregent.common.ports.keyring import Key
from pgregent.core.errors import Unavailable
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.operations.backups.messages import (
    TAKE_BACKUP,
    ArchiveForTest,
    BackupJob,
    BackupTests,
    CancelBackupJob,
    Directories,
    ExchangeTests,
    FetchDirectories,
    FetchTicket,
    ListBackups,
    TakeBackup,
    Ticket,
    VerifyBackup,
)
from pgregent.operations.backups.service import BackupService
from pgregent.operations.jobs.messages import JobState
from pgregent.operations.jobs.table import JobTable, Work
from pgregent.postgres.pgbackrest.decisions.stanzas import StoredBackup

_TICKETS_KEPT = 100


class SignedBackup:
    """The route responds 409 or 503 with the reason if a request is rejected, or its job fails."""

    def __init__(self, service: BackupService, key: Key) -> None:
        self.service = service
        self._key = key
        self._jobs = JobTable(
            cancelled="the job was cancelled, or its member was promoted", keeps_outcomes=True
        )
        self._tickets: dict[str, BackupJob[object] | None] = {}
        """The valid tickets, oldest first, each with the request that has used it."""

    def routes(self) -> list[web.RouteDef]:
        service = self.service
        route = signed_route(
            self._key,
            Served(FetchTicket, self._issue_ticket),
            Served(ListBackups, lambda request: self._run(request, service.list_backups)),
            *(Served(kind, self._back_up) for kind in TAKE_BACKUP.values()),
            Served(VerifyBackup, lambda request: self._run(request, service.test)),
            Served(ArchiveForTest, lambda request: self._run(request, service.archive)),
            Served(CancelBackupJob, self._cancel),
            Served(ExchangeTests, self._exchange_tests),
            Served(FetchDirectories, self._directories),
        )
        return [route]

    def cancel_tests(self) -> None:
        for ticket, request in self._tickets.items():
            if isinstance(request, VerifyBackup):
                self._jobs.cancel(ticket)

    async def _issue_ticket(self, _: FetchTicket) -> Ticket:
        idle = [ticket for ticket in self._tickets if not self._jobs.is_running(ticket)]
        for ticket in idle[:-_TICKETS_KEPT]:
            del self._tickets[ticket]
            self._jobs.forget(ticket)
        ticket = secrets.token_hex(8)
        self._tickets[ticket] = None
        return Ticket(ticket=ticket)

    async def _run[T](self, request: BackupJob[JobState[T]], work: Work[T]) -> JobState[T]:
        ticket = request.ticket
        if ticket not in self._tickets:
            raise _unknown_ticket()
        if self._tickets[ticket] is None:
            self._tickets[ticket] = request
        return await self._jobs.run(ticket, work, owner=ticket)

    async def _back_up(self, request: TakeBackup) -> JobState[StoredBackup]:
        return await self._run(request, partial(self.service.runs.take, request.action))

    async def _cancel(self, request: CancelBackupJob) -> JobState[object]:
        if self._tickets.get(request.ticket) is None:
            raise _unknown_ticket()
        self._jobs.cancel(request.ticket)
        return await self._jobs.poll(request.ticket)

    async def _exchange_tests(self, request: ExchangeTests) -> BackupTests:
        tests = BackupTests(last=request.last, last_success=request.last_success)
        return await self.service.save_tests(tests)

    async def _directories(self, _: FetchDirectories) -> Directories:
        return Directories(directories=tuple(await self.service.seen_directories()))


def _unknown_ticket() -> Unavailable:
    return Unavailable("backup", "the agent was restarted: repeat the command")
