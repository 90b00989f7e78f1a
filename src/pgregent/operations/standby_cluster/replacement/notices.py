"""Sends, receives and saves the notice that a cluster was replaced."""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from ssl import SSLContext

from aiohttp import web

from pgregent.common.client.client import Client
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.keyring import Key
from pgregent.common.utilities import state_files
from pgregent.common.utilities.api_urls import api_address
from pgregent.common.utilities.atomic_files import remove_file
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.replacement import (
    after_notice,
    announcement,
    describe,
    has_followed,
    in_force,
)
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import REPLACED
from pgregent.core.types.replacement import Replacement
from pgregent.member.api.node import Node
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.member.config.dynamic import Dcs
from pgregent.member.server.standby.upstream_host import each_host
from pgregent.operations.standby_cluster.replacement.messages import (
    AskForNotice,
    IntroduceStandbyCluster,
    NoteReplacement,
    OwnNotice,
    ReplacementNoted,
)
from pgregent.operations.standby_cluster.replacement.second_sites import SecondSites

FILE = "replacement.json"
LOOK_S = 2.0
"""Seconds between the attempts to reach an agent. A site that returns without having asked
may accept writes for that long."""
REPEAT_S = 10.0
"""After a success. The other agent may restart, or hear an outdated notice from a third one."""
REFUSED_PAUSE_S = 300.0
"""After a refusal, as by Patroni, or by an agent with another key."""
_ANSWER_S = 2.0

Address = tuple[str, int]
Message = NoteReplacement | IntroduceStandbyCluster


class ReplacementNotices:
    """Keeps `Node.replacement`. Create it before PostgreSQL may start."""

    def __init__(
        self,
        node: Node,
        state_dir: Path,
        key: Key,
        tls: SSLContext | None,
        dynamic: Callable[[], Dcs],
    ) -> None:
        self._node = node
        self._file = state_dir / FILE
        self._key = key
        self._tls = tls
        self._dynamic = dynamic
        self._saving = asyncio.Lock()
        self._saved = node.replacement = state_files.load(self._file, Replacement)
        self.second_sites = SecondSites(node.state.second_site, state_dir, key, tls)
        self._due_at: dict[tuple[Address, Message], float] = {}
        """When each message is next sent to an agent, on the monotonic clock."""

    @property
    def problems(self) -> tuple[Problem, ...]:
        state = self._node.state
        if (notice := in_force(self._node.replacement, state.register)) is None:
            return ()
        return (Problem(kind=REPLACED, text=describe(notice)),)

    def own_notice(self) -> Replacement | None:
        """Return what this cluster has to say to its present or former upstream."""
        if (register := self._node.state.register) is None:
            return None
        return announcement(register, self._node.records.values(), self._slot_for_upstream())

    def _slot_for_upstream(self) -> str:
        """Return the slot that this cluster has used as a standby cluster, if it has one of that
        name itself."""
        register = self._node.state.register
        used = register.promotion.upstream_slot if register and register.promotion else ""
        return used if used in self._dynamic().applicable_slots else ""

    async def note(self, request: NoteReplacement) -> ReplacementNoted:
        if self._node.state.register is None:
            raise Unavailable("agent", "it has not joined its cluster yet")
        self._learn(request.notice)
        await self._save()
        return ReplacementNoted()

    def _learn(self, notice: Replacement) -> None:
        node = self._node
        if (register := node.state.register) is not None:
            node.replacement = after_notice(node.replacement, notice, register)

    async def answer(self, _: AskForNotice) -> OwnNotice:
        return OwnNotice(notice=self.own_notice() if self._leads else None)

    @property
    def _leads(self) -> bool:
        return self._node.serving or self._node.is_standby_leader

    def start(self, runner: Runner) -> None:
        plan = WorkPlan(name="passing on which cluster has replaced another", interval=LOOK_S)
        runner.repeat(plan, self.take_turn)

    async def take_turn(self) -> None:
        """Save what the archive has told, and send each notice to those who lack it."""
        node = self._node
        state = node.state
        if state.second_site.is_being_asked:
            await self.second_sites.ask(self._learn)
        known = node.replacement
        if known and state.register and has_followed(known, state.register, state.postgres):
            node.replacement = None
        await self._save()
        self._due_at = {one: self._due_at.get(one, 0.0) for one in self._deliveries()}
        due = [one for one, at in self._due_at.items() if at <= time.monotonic()]
        await asyncio.gather(*(self._send(*one) for one in due))

    async def _save(self) -> None:
        async with self._saving:
            if (known := self._node.replacement) == self._saved:
                return
            if known is None:
                await asyncio.to_thread(remove_file, self._file)
            else:
                await asyncio.to_thread(state_files.save, self._file, known)
            self._saved = known

    def _deliveries(self) -> list[tuple[Address, Message]]:
        node = self._node
        found: list[tuple[Address, Message]] = []
        if (known := node.replacement) is not None:
            peers = filter(None, (api_address(one.api_url) for one in node.peer_records))
            found += ((address, NoteReplacement(notice=known)) for address in peers)
        if self._leads and (hosts := self._upstream_hosts()):
            own = set(node.agents.values())
            agents = {(host, port) for host in hosts for _, port in own} - own
            if (notice := self.own_notice()) is not None:
                found += ((address, NoteReplacement(notice=notice)) for address in agents)
            if node.is_standby_leader:
                urls = tuple(sorted(one.api_url for one in node.records.values() if one.api_url))
                found += ((address, IntroduceStandbyCluster(api_urls=urls)) for address in agents)
        return found

    def _upstream_hosts(self) -> list[str]:
        """Their agents are expected at this cluster's REST ports, with its TLS and its key."""
        register = self._node.state.register
        if register is not None and register.is_standby_cluster:
            hosts = self._dynamic().standby_cluster.host or ""
        else:
            hosts = register.promotion.upstream_host if register and register.promotion else ""
        return [host for host, _ in each_host(hosts, "") if host]

    async def _send(self, address: Address, message: Message) -> None:
        with suppress(Unavailable):
            try:
                await Client(self._key, self._tls).ask(address[0], address, message, _ANSWER_S)
                pause = REPEAT_S
            except Refused:
                pause = REFUSED_PAUSE_S
            self._due_at[address, message] = time.monotonic() + pause


def routes(key: Key, notices: ReplacementNotices) -> list[web.RouteDef]:
    return [
        signed_route(key, Served(NoteReplacement, notices.note)),
        signed_route(
            key,
            Served(IntroduceStandbyCluster, notices.second_sites.note),
            Served(AskForNotice, notices.answer),
        ),
    ]
