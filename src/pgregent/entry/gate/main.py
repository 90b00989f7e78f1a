"""Runs a gate. It has no key, and only reads the agents' routing reports."""

import asyncio
import logging
import re
import signal
import socket
import ssl
from collections.abc import Callable, Coroutine, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import uvloop
from aiohttp import web

from pgregent.common.adapters.listener.site import Site
from pgregent.common.adapters.tls_reload import RenewingContext, new_context
from pgregent.core.errors import Refused
from pgregent.core.routing.routes import Address
from pgregent.entry.gate import handover
from pgregent.entry.gate.cluster import FollowedCluster, Memory
from pgregent.entry.gate.health import GateHealth
from pgregent.entry.gate.proxy.server import Gate
from pgregent.entry.gate.proxy.sockets import listen
from pgregent.entry.gate.route_streams import RouteStreams
from pgregent.entry.gate.state_file import StateFile
from pgregent.entry.route_feed import NO_ROUTES, REFRESH_S, RouteFeed
from pgregent.entry.watchers.subscriber import configure_log

log = logging.getLogger("pgregent")

DRAIN_S = 8.0
"""Docker kills a container 10 s after SIGTERM."""
STATUS_BUDGET_BYTES = 8 << 20
_STATUS_IDLE_S = 10.0
_HAND_OVER_S = 2.0
_AWAIT_AGENT_S = 0.1
_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGUSR1)

Job = Callable[[], Coroutine[None, None, None]]


@dataclass(frozen=True, slots=True, kw_only=True)
class GateOptions:
    """The options of `pgregent gate`. Without `hold_timeout`, the agents' value applies."""

    agents: tuple[str, ...]
    listen: Address
    listen_read_only: Address | None
    listen_pooler: Address | None = None
    listen_status: Address | None = None
    pooler_port: int = 6432
    scope: str = ""
    """One or more names, with commas."""
    site: str = ""
    hold_timeout: float | None = None
    state_file: Path | None = None
    cacert: Path | None = None
    cert: Path | None = None
    key: Path | None = None
    drain_s: float = DRAIN_S
    """How long sessions may continue after SIGTERM."""
    awaits_agent: bool = False
    """True if the ports open only when an agent has answered."""

    @property
    def scopes(self) -> list[str]:
        return [name.strip() for name in self.scope.split(",") if name.strip()]


def run_gate(options: GateOptions, beside: Sequence[Job] = ()) -> None:
    """Run until a signal ends the gate. The jobs `beside` share its event loop. Raises Refused."""
    configure_log()
    tls = RenewingContext(partial(load_tls, options), (options.cacert, options.cert, options.key))
    inherited = handover.Inherited() if handover.is_trial() else handover.inherit()
    open_state = partial(StateFile, options.state_file, options.agents, options.scopes)
    try:
        state = open_state(inherited.state)
    except Refused:  # What another release has left must not cost the sessions.
        state = open_state()
    if not handover.is_trial():
        uvloop.run(_Process(options, tls, state, inherited).run(beside))


class _Process:
    def __init__(
        self,
        options: GateOptions,
        tls: ssl.SSLContext,
        state: StateFile,
        inherited: handover.Inherited,
    ) -> None:
        self._options = options
        self._state = state
        self._inherited = inherited
        self._gate = Gate(hold_timeout=options.hold_timeout, pooler_port=options.pooler_port)
        # Only a process that continues the sessions has served its cluster all along.
        continues = inherited.routes is not None and state.memory.is_following
        chooses_again = bool(state.memory.clusters or options.state_file) and not continues
        last = NO_ROUTES if chooses_again else inherited.routes or NO_ROUTES
        memory = state.memory if continues else Memory(clusters=state.memory.clusters)
        self._feed = RouteFeed(self._gate.set_routes, options.site, last=last)
        self._cluster = FollowedCluster(options.agents, self._feed, memory, self._on_change)
        name = re.sub(r"[^\w.-]", "-", socket.gethostname(), flags=re.ASCII)[:70]
        self._health = GateHealth(
            self._gate, self._cluster, name=f"{name}:{options.listen[1]}", cacert=options.cacert
        )
        self._streams = RouteStreams(
            self._cluster, tls, scopes=options.scopes, status=self._health.for_agent
        )
        self._on_change(memory)

    def _on_change(self, memory: Memory) -> None:
        if memory.clusters:
            self._gate.suggest_hold_timeout(memory.clusters[0].report.hold_timeout)
        self._state.update(memory)

    async def run(self, beside: Sequence[Job]) -> None:
        signals = asyncio.Queue[int]()
        for number in _SIGNALS:
            asyncio.get_running_loop().add_signal_handler(number, signals.put_nowait, number)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _SIGNALS)  # `up` starts the gate with a mask.
        jobs = [self._streams.run(), self._state.keep_saved(), self._health.run(), self._refresh()]
        async with AsyncExitStack() as stack:
            stack.push_async_callback(self._gate.close)
            tasks = [asyncio.create_task(job) for job in (*jobs, *(job() for job in beside))]
            life = asyncio.create_task(self._serve(stack, signals))
            for task in (*tasks, life):
                stack.callback(task.cancel)
            # A job that fails ends the process: a gate without it would be broken in silence.
            while not life.done():
                done, _ = await asyncio.wait((*tasks, life), return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    task.result()
                tasks = [task for task in tasks if task not in done]

    async def _refresh(self) -> None:
        """Recompute the routes regularly, so that members that fall silent lose theirs."""
        while True:
            self._cluster.refresh()
            self._gate.set_number(self._streams.number)
            await asyncio.sleep(REFRESH_S)

    async def _serve(self, stack: AsyncExitStack, signals: asyncio.Queue[int]) -> None:
        options = self._options
        gate = self._gate
        if options.listen_status is not None:
            runner = web.AppRunner(
                self._health.application(),
                access_log=None,
                keepalive_timeout=_STATUS_IDLE_S,
                auto_decompress=False,
            )
            await runner.setup()
            stack.push_async_callback(runner.cleanup)
            listener = await listen(options.listen_status)
            await Site(runner, listener, budget=STATUS_BUDGET_BYTES).start()
        while options.awaits_agent and not (self._feed.recent_members() or gate.routes.primary):
            if not signals.empty():
                return
            await asyncio.sleep(_AWAIT_AGENT_S)
        await gate.start(
            options.listen,
            options.listen_read_only,
            pooled=options.listen_pooler,
            inherited=self._inherited.listeners,
        )
        await self._continue_sessions()
        if handover.has_store():
            handover.store_listeners(gate.listeners)
        while (number := await signals.get()) == signal.SIGUSR1:
            if not (obstacle := await handover.find_restart_obstacle()):
                break
            log.error("not restarting, because the new process would fail: %s", obstacle)
        await self._end(number, signals)

    async def _continue_sessions(self) -> None:
        if sessions := self._inherited.sessions:
            log.info("continuing %d sessions of the previous process", len(sessions))
        while sessions:
            await self._gate.adopt(sessions.pop())

    async def _end(self, number: int, signals: asyncio.Queue[int]) -> None:
        gate = self._gate
        if number == signal.SIGUSR1:
            log.info("restarting, with all sessions")
            sessions = await gate.hand_over(_HAND_OVER_S)
            # Until the next process has its handlers, a signal would kill it.
            signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
            while not signals.empty():  # These stay pending for the next process.
                signal.raise_signal(signals.get_nowait())
            handover.replace_process(gate.listeners, sessions, gate.routes, self._state.content())
        elif handover.has_store():
            sessions = await gate.hand_over(_HAND_OVER_S)
            handover.store_sessions(sessions, gate.routes, self._state.content())
        elif number == signal.SIGTERM:
            await gate.drain(self._options.drain_s)


def load_tls(options: GateOptions) -> ssl.SSLContext:
    context = new_context(system_cas=options.cacert is None)
    what = f"--cacert: could not load {options.cacert}"
    try:
        if options.cacert is not None:
            context.load_verify_locations(options.cacert)
        if options.cert is not None:
            what = f"--cert and --key: could not load {options.cert} with its key"
            context.load_cert_chain(options.cert, options.key, "")
    except OSError as error:
        cause = "invalid content" if isinstance(error, ssl.SSLError) else error.strerror
        raise Refused(
            f"{what}: {cause}; specify an unencrypted PEM file that this user can read",
            "invalid_pem",
        ) from None
    return context
