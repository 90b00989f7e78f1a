"""Keeps a member of a rehearsal away from production's archive and publishers.

A rehearsal is a copy (see `backups/ownership`), whatever its archive_command is. Its members hold
their WAL, so that it can still become the replacement with a complete archive. Unlike restored
data, it cannot have its subscriptions disabled before it opens, because a standby's catalog is
read-only. So its servers run without their workers, and without pg_cron, which takes a restart
(see utilities/background_workers.py).
"""

import asyncio
import time
from collections.abc import Callable

from aiohttp import web

from pgregent.common.messages.operations import CheckIsolation, IsolationState
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.keyring import Key
from pgregent.common.utilities import state_files
from pgregent.common.utilities.atomic_files import remove_file
from pgregent.common.utilities.background_workers import (
    PRELOADED,
    SUBSCRIPTION_WORKERS,
    loads_workers,
    needs_restart,
)
from pgregent.core.events import Event, Restart
from pgregent.core.operations.restart import restart_refusal
from pgregent.core.types.observation import PgState, Problem
from pgregent.core.types.problem_kinds import ARCHIVE_GAP, REHEARSING, SLOT_LOST
from pgregent.core.types.register import REHEARSAL, Register
from pgregent.member.api.node import Node
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.member.server.archive import abandoned_files
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.saved import incidents
from pgregent.member.server.server_config import Rehearsal
from pgregent.operations.standby_cluster.decisions.rehearsal import (
    Participation,
    abandoned_timelines,
    is_over,
    isolated_promotion,
    participation_in,
)
from pgregent.postgres.conf import auto_conf
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import archive as archive_queries
from pgregent.postgres.queries import config as config_queries

FILE = "rehearsal.json"
_ALTERED_FILE = "alter-system.rehearsal.conf"
"""Keeps the lines of postgresql.auto.conf that would override the isolation."""
_LOOK_S = 0.5


class Isolation:
    """Create it before the agent's loop runs, and call `before_start` before each start. `post`
    sends an event to the core."""

    def __init__(self, node: Node, server: LocalServer, post: Callable[[Event], None]) -> None:
        self._node = node
        self._server = server
        self._post = post
        self._one_at_a_time = asyncio.Lock()
        self._file = server.config.state_dir / FILE
        self._altered_file = server.config.state_dir / _ALTERED_FILE
        self._known = state_files.load(self._file, Participation)
        self._reloaded: tuple[Rehearsal | None, float | None] | None = None
        """What the server has last been given, and when it was started."""
        server.use_rehearsal(self._wanted(self._participation()))

    @property
    def problems(self) -> tuple[Problem, ...]:
        state = self._node.state
        register = state.register
        if register is None:
            return ()
        if register.promotion is not None and register.promotion.kind == REHEARSAL:
            if register.primary != state.me:
                return ()
            text = "this cluster is a rehearsal, so it no longer protects its upstream's data"
            if register.is_standby_cluster:
                text = "a rehearsal was prepared, but this cluster has not been promoted"
        elif self._known is not None:
            text = "this member has not yet returned from a rehearsal, and archives nothing"
        else:
            return ()
        return (Problem(kind=REHEARSING, text=text),)

    def start(self, runner: Runner) -> None:
        plan = WorkPlan(name="keeping a rehearsal away from production", interval=_LOOK_S)
        runner.repeat(plan, self._look)

    async def before_start(self) -> None:
        """Raises Refused."""
        async with self._one_at_a_time:
            if (known := await self._remember()) is not None:
                await self._configure(self._wanted(known))

    def _participation(self) -> Participation | None:
        state = self._node.state
        timeline = self._timeline or state.postgres.disk_timeline
        return participation_in(state.register, self._known, timeline, time.time())

    @property
    def _timeline(self) -> int:
        """That of the server if it accepts connections, or else 0."""
        postgres = self._node.state.postgres
        answers = postgres.state in (PgState.PRIMARY, PgState.STANDBY)
        return postgres.position.timeline if answers and postgres.position else 0

    def _wanted(self, known: Participation | None) -> Rehearsal | None:
        if known is None:
            return None
        register = self._node.state.register
        promotion = isolated_promotion(register)
        is_demoted = register is not None and register.is_standby_cluster
        return Rehearsal(
            stops_subscriptions=promotion is not None and promotion.has_subscriptions,
            discards_wal=known.is_disposable and is_demoted,
            omits_libraries=promotion is not None,
            altered_file=self._altered_file,
        )

    async def _remember(self) -> Participation | None:
        if (known := self._participation()) != self._known:
            await asyncio.to_thread(state_files.save, self._file, known)
            self._known = known
        return known

    async def _look(self) -> None:
        async with self._one_at_a_time:
            state = self._node.state
            if (known := await self._remember()) is None or not self._timeline:
                return
            register = state.register
            if register and is_over(register, known, self._timeline, self._of_leader(register)):
                await self._end(register, known)
            elif (wanted := self._wanted(known)) is not None:
                await self._reload(wanted)
                if wanted.omits_libraries:
                    why = "restarting to stop the workers of subscriptions and jobs"
                    await self._restart_if_due(why, stops_subscriptions=wanted.stops_subscriptions)

    def _of_leader(self, register: Register) -> int:
        """Return the timeline of the primary or standby leader; 0 if it is unknown."""
        state = self._node.state
        if register.primary.name == state.me.name:
            return self._timeline
        record = state.recent_record_or_dcs(register.primary.name)
        return record.position.timeline if record and record.position else 0

    async def _end(self, register: Register, known: Participation) -> None:
        config = self._server.config
        if config.rehearsal is not None and (abandoned := abandoned_timelines(register, known)):
            await asyncio.to_thread(abandoned_files.remove, config, abandoned, self._timeline)
            await self._server.subscription_gaps.forget()
            if register.is_standby_cluster and known.is_disposable:
                async with config.local_session() as conn:
                    mode = (await archive_queries.status(conn)).mode
                await asyncio.to_thread(abandoned_files.forget_backlog, config, abandoned, mode)
                kinds = (SLOT_LOST, ARCHIVE_GAP)
                await asyncio.to_thread(incidents.remove, config.state_dir, kinds, known.began_at)
        await self._reload(None)
        why = "restarting to start the workers of subscriptions and jobs"
        if not await self._restart_if_due(why, stops_subscriptions=known.stops_subscriptions):
            await asyncio.to_thread(remove_file, self._file)
            self._known = self._reloaded = None

    async def _configure(self, wanted: Rehearsal | None) -> None:
        """Choose what the next start or reload gives the server."""
        config = self._server.config
        data_dir = config.data_dir
        names = [*wanted.parameters(config.major)] if wanted else []
        if wanted and wanted.omits_libraries:
            names.append(PRELOADED)
        await asyncio.to_thread(
            auto_conf.keep_aside, data_dir, config.owner, self._altered_file, names
        )
        self._server.use_rehearsal(wanted)

    async def _reload(self, wanted: Rehearsal | None) -> None:
        situation = wanted, self._node.state.process.started_at
        if situation != self._reloaded or wanted != self._server.config.rehearsal:
            await self._configure(wanted)
            await self._server.reload()
            self._reloaded = situation

    async def _restart_if_due(self, why: str, *, stops_subscriptions: bool) -> bool:
        """Return True until the server runs with the configured workers."""
        state = self._node.state
        pending = await self._server.pending_restart()
        is_due = needs_restart(pending, stops_subscriptions=stops_subscriptions)
        if is_due and not state.settings.paused and not restart_refusal(state):
            self._post(Restart(why))
        return is_due

    async def check(self, _: CheckIsolation) -> IsolationState:
        """Ask the server itself, because the promotion relies on the answer."""
        state = self._node.state
        config = self._server.config
        if isolated_promotion(state.register) is None or config.rehearsal is None:
            return IsolationState(why_not="its agent has not learned of the rehearsal yet")
        if state.stopped and state.running_effect is None:
            return IsolationState()
        if not self._timeline:
            return IsolationState(why_not=str(state.why))
        wanted = self._wanted(self._participation()) or config.rehearsal
        async with config.local_session() as conn:
            differing = await config_queries.differing(conn, wanted.parameters(config.major))
            if loads_workers(await sql.value(conn, t"SELECT current_setting({PRELOADED})")):
                differing.append(PRELOADED)
            mode = (await archive_queries.status(conn)).mode
        why_not = f"the rehearsal's {', '.join(differing)} is not in effect" if differing else ""
        if {PRELOADED, SUBSCRIPTION_WORKERS}.intersection(differing) and state.settings.paused:
            why_not = "it has to restart, but the cluster is paused: run `pgregent resume`"
        return IsolationState(why_not=why_not, standbys_archive=mode == "always")


def routes(key: Key, isolation: Isolation) -> list[web.RouteDef]:
    return [signed_route(key, Served(CheckIsolation, isolation.check))]
