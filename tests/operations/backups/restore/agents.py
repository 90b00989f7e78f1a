"""Runs `pgregent restore` against three real REST servers, without PostgreSQL or a DCS.

Each agent has its real endpoints, job table, workspace and checks of the cut-over. The test says
what the work on the data yields, and what happens whenever the command has to wait.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from aiohttp import web

from pgregent.cli import restore
from pgregent.common.messages.json_format import write_answer
from pgregent.common.messages.status import ProcessIds, Status
from pgregent.core.events import CutOver, Event
from pgregent.core.state import State
from pgregent.core.types.register import Restore
from pgregent.member.api import status
from pgregent.member.api.node import Node
from pgregent.member.api.operation_log import OperationLog
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.restore import endpoints
from pgregent.operations.backups.restore.messages import (
    ArchiveOutcome,
    ArchiveWal,
    CheckMember,
    PlanRestore,
    PreparedData,
    PrepareRestore,
    RestorePlan,
    RestoreStep,
    UndoPlan,
)
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.backups.restore.service import RestoreService
from pgregent.operations.client import follow
from pgregent.operations.client.target import Target
from pgregent.operations.jobs import table
from pgregent.operations.jobs.messages import Done
from tests.operations.backups.restore.files import member_in, prepared_in, restore_of
from tests.rigs.api import members
from tests.rigs.api.members import LOOPBACK, N1, N3, SYSTEM_ID
from tests.rigs.api.statuses import changed_status

PLAN = RestorePlan(
    request=RestoreRequest(),
    source="the archive",
    backup_time="2026-12-18 01:00:00+00",
    size=700,
    system_id=SYSTEM_ID,
    timeline=3,
    last_archived_commit="2026-12-18 16:00:00+00",
)
PREPARED = PreparedData(
    size=900,
    archiver="digest",
    system_id=SYSTEM_ID,
    timeline=14,
    end_lsn="0/3000000",
    last_commit=None,
    has_dynamic_config=False,
    warnings=(),
)


def node_of(state: State) -> Node:
    """Return a member whose peers are of a release that can restore."""
    for peer in state.peers.values():
        assert peer.record is not None
        peer.record = replace(peer.record, restored=0)
    return members.node(state)


class Agent(RestoreService):
    """`outcomes` has the result or the error of each action. `own` and `reported` override fields
    of the member's entry in its status, and of that status."""

    def __init__(self, cluster: Agents, state: State, config: ServerConfig) -> None:
        self.name = config.name
        self.config = config
        self.node = node_of(state)
        super().__init__(self.node, cast(Any, SimpleNamespace(config=config)), self._receive)
        self._cluster = cluster
        self.answers = True
        self.own: dict[str, Any] = {}
        self.reported: dict[str, Any] = {}
        self.outcomes: dict[str, Any] = {
            "plan": PLAN,
            "prepare": PREPARED,
            "archive": ArchiveOutcome(failure=""),
            "check": Done(),
        }
        self.held: dict[str, asyncio.Event] = {}
        """An action that is in here does not end until its event is set."""

    def status(self) -> Status:
        made = status.status(replace(self.node, operations=OperationLog()), ProcessIds)
        listed = [replace(one, **self.own) if one is made.own else one for one in made.members]
        changed = changed_status(made, members=listed, **self.reported)
        return replace(changed, operations=self.node.operations.update(changed))

    async def serve_status(self, request: web.Request) -> web.Response:
        return web.json_response(write_answer(self.status()), status=200 if self.answers else 503)

    async def _do(self, request: RestoreStep[Any]) -> Any:
        self._cluster.work.append((self.name, request))
        if request.action in self.held:
            try:
                await self.held[request.action].wait()
            except asyncio.CancelledError:
                self._cluster.cancelled.append((self.name, request.action))
                raise
        if isinstance(outcome := self.outcomes[request.action], Exception):
            raise outcome
        return outcome

    async def plan(self, request: PlanRestore, show: object) -> RestorePlan | UndoPlan:
        return await self._do(request)

    async def prepare(self, request: PrepareRestore, show: Callable[[str], None]) -> PreparedData:
        show("replaying WAL")
        done: PreparedData = await self._do(request)
        prepared_in(self.config, system_id=done.system_id, timeline=done.timeline)
        return done

    async def archive(self, request: ArchiveWal, show: object) -> ArchiveOutcome:
        return await self._do(request)

    async def check_member(self, request: CheckMember) -> Done:
        return await self._do(request)

    def _receive(self, event: Event) -> None:
        assert isinstance(event, CutOver)
        self._cluster.cut_overs.append((self.name, event))
        self.node.operations.note_step(self.node.state, event)
        if self._cluster.is_instant:
            self._cluster.record_cut_over()
            self._cluster.finish_cut_over(*self._cluster.agents)


@dataclass
class Agents:
    """At first, n1 is the primary on timeline 3, and n2 and n3 stream from it."""

    target: Target
    agents: dict[str, Agent] = field(default_factory=dict[str, Agent])
    work: list[tuple[str, Any]] = field(default_factory=list[tuple[str, Any]])
    """Each job that has begun, as its member and its request."""
    cancelled: list[tuple[str, str]] = field(default_factory=list[tuple[str, str]])
    cut_overs: list[tuple[str, CutOver]] = field(default_factory=list[tuple[str, CutOver]])
    is_instant: bool = True
    """Whether all members complete a cut-over at once."""
    pauses: list[Callable[[], object]] = field(default_factory=list[Callable[[], object]])
    """What happens in each pause between two polls. The command must make exactly these pauses."""

    def __getitem__(self, name: str) -> Agent:
        return self.agents[name]

    def jobs(self, action: str) -> list[tuple[str, Any]]:
        return [(name, request) for name, request in self.work if request.action == action]

    def set_last_restore(self, last: Restore, **register: Any) -> None:
        for agent in self.agents.values():
            members.with_register(agent.node.state, restore=last, **register)

    def record_cut_over(self) -> None:
        name, event = self.cut_overs[-1]
        member = self[name].node.state.me
        last = restore_of(id=event.after + 8, member=member, term=event.timeline, old_primary=N1)
        self.set_last_restore(last, seq=last.id, term=last.term, primary=member)

    def finish_cut_over(self, *names: str) -> None:
        primary, event = self.cut_overs[-1]
        for name in names:
            state = "running" if name == primary else "streaming"
            self[name].own = {
                "serving": name == primary,
                "state": state,
                "timeline": event.timeline,
            }

    def attempts(self, every: float) -> Iterator[None]:
        while True:
            yield
            assert self.pauses, "the command goes on waiting"
            self.pauses.pop(0)()

    async def restore(self, *options: str) -> object:
        """Run the command, and return its exit code. Raises Refused and Unavailable."""

        def run() -> object:
            try:
                restore.command.main([*options, "--force"], standalone_mode=False)
            except SystemExit as ended:
                return ended.code
            return 0

        code = await asyncio.to_thread(run)
        assert not self.pauses, "the command did not wait"
        return code


@asynccontextmanager
async def running_agents(folder: Path, patch: pytest.MonkeyPatch) -> AsyncIterator[Agents]:
    addresses: dict[str, tuple[str, int]] = {}
    made = Agents(Target(scope="demo", origin="file", agents=addresses, key=lambda: b"key"))
    patch.setattr("pgregent.cli.target.find_target", lambda *_: made.target)
    patch.setattr(follow, "attempts", made.attempts)
    patch.setattr(table, "POLL_S", 0.01)
    patch.setattr(endpoints, "RestoreService", lambda node, *_: made[node.state.me.name])
    async with AsyncExitStack() as stack:
        for state in (members.primary(), members.standby(), members.standby(N3)):
            name = state.me.name
            agent = made.agents[name] = Agent(made, state, member_in(folder / name, name=name))
            signed = endpoints.SignedRestore(agent.node, made.target.key(), cast(Any, None), print)
            application = web.Application()
            application.add_routes(
                [*signed.routes(), web.get("/pgregent/status", agent.serve_status)]
            )
            runner = web.AppRunner(application, access_log=None)
            await runner.setup()
            stack.push_async_callback(runner.cleanup)
            await web.TCPSite(runner, LOOPBACK, 0).start()
            addresses[name] = (LOOPBACK, runner.addresses[0][1])
        yield made
