"""The PgBouncer watcher: pauses PgBouncer when the primary asks, and reports to all agents."""

import asyncio
import logging
import secrets
import ssl
import time
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

import uvloop

from pgregent.common.adapters.peers.channel import PeerChannel
from pgregent.common.ports.keyring import Key
from pgregent.common.ports.peers import PeerConnected, PeerEvent
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.core.codec import encode
from pgregent.core.routing.pause_timer import PauseTimer
from pgregent.core.routing.routes import Address, Routes
from pgregent.core.timing import READ_EVERY
from pgregent.core.types.record import PoolerReport
from pgregent.entry.pgbouncer_auth_file import AuthFile
from pgregent.entry.pgbouncer_lookup import UnsafeLookup
from pgregent.entry.pgbouncer_pause import NOT_RUNNING, ChangesFile, PgBouncerPause
from pgregent.entry.pgbouncer_resumer import Resumer
from pgregent.entry.pgbouncer_state import why_blocked
from pgregent.entry.route_feed import RouteFeed, stop_signal
from pgregent.entry.watchers.subscriber import UnreachableAgents, configure_log

log = logging.getLogger("pgregent")

_CONSOLE_TIMEOUT_S = 1.5
_POLL_S = 0.1
_DRAIN_POLL_S = 0.005
_SLOW_DRAIN_S = 0.25
"""Seconds after which a pause is polled less often, and the agents are told what it waits for."""


def run_watch(
    name: str, agents: Mapping[str, Address], key: Key, socket: Path, tls: ssl.SSLContext | None
) -> None:
    """Run until SIGTERM or SIGINT. `socket` is PgBouncer's. Raises Refused, Unavailable."""
    file = ChangesFile.lock(socket)
    configure_log()
    with closing(Resumer(socket, file)) as resumer:
        watcher = _Watcher(name, socket, PgBouncerPause(socket, file), resumer)
        uvloop.run(watcher.run(agents, key, tls))


class _Watcher:
    def __init__(self, name: str, socket: Path, pause: PgBouncerPause, resumer: Resumer) -> None:
        self._name = name
        self._socket = socket
        self._pause = pause
        self._resumer = resumer
        self._lookup = UnsafeLookup(socket)
        self._feed = RouteFeed(self._on_routes)
        self._timer = PauseTimer()
        self._changed = asyncio.Event()
        self._wanted = 0
        self._wanted_at = 0.0
        """The number of the request to be paused for (0: none), and since when."""
        self._auth_file: AuthFile | None = None
        """None until PgBouncer has answered. Until then, a missing socket may be a wrong path."""
        self._problem = ""
        self._checked = 0
        self._blocked = ""
        """See PoolerReport."""
        self._reported: object = None
        self._reported_at = 0.0

    async def run(
        self, agents: Mapping[str, Address], key: Key, tls: ssl.SSLContext | None
    ) -> None:
        channel = PeerChannel(f"pooler {self._name}", key, self._on_peer, subscriber=True, tls=tls)
        channel.set_peers(agents)
        unreachable = UnreachableAgents()
        stop = stop_signal()
        process = secrets.token_hex(4)
        await channel.start()
        try:
            while not stop.is_set():
                self._feed.refresh()
                self._changed.clear()
                self._resumer.keep_waiting()
                wanted = self._wanted
                obstacle = await self._steer(wanted)
                draining = bool(wanted and obstacle)
                early = draining and time.monotonic() - self._wanted_at < _SLOW_DRAIN_S
                drained = 0 if obstacle else wanted
                if not wanted:
                    await self._answer_check()
                said = "" if early else obstacle
                report = PoolerReport(
                    name=self._name,
                    drained=drained,
                    obstacle=said,
                    process=process,
                    checked=self._checked,
                    blocked=self._blocked,
                )
                self._report(channel, report)
                unreachable.log(channel.reasons())
                wait = _DRAIN_POLL_S if early else _POLL_S if wanted else READ_EVERY / 2
                await wait_at_most(self._changed, wait)
        finally:
            await self._steer(0)
            await channel.close()

    def _on_peer(self, event: PeerEvent) -> None:
        if isinstance(event, PeerConnected):
            self._reported = None
            self._changed.set()
        self._feed.on_peer(event)

    def _on_routes(self, routes: Routes) -> None:
        now = time.monotonic()
        wanted = self._timer.update(self._feed.primary(), now, serves=routes.primary is not None)
        if wanted == self._wanted:
            return
        if wanted:
            log.info("pausing PgBouncer: the primary requests it")
        elif self._timer.number:
            log.warning("resuming PgBouncer: the pause has reached its deadline")
        else:
            log.info("resuming PgBouncer: the primary accepts writes")
        self._wanted = wanted
        self._wanted_at = now
        self._changed.set()

    async def _steer(self, wanted: int) -> str:
        """Move PgBouncer toward the wanted state. Return what is in the way; empty if nothing."""
        obstacle = problem = ""
        try:
            async with asyncio.timeout(time_limit(_CONSOLE_TIMEOUT_S)):
                if self._auth_file is None:
                    self._auth_file = await AuthFile.of(self._socket)
                    log.info("watching PgBouncer at %s as pooler %s", self._socket, self._name)
                if wanted:
                    obstacle = await self._pause.advance()
                else:
                    await self._pause.resume()
                    await self._auth_file.reload_if_changed()
                    await self._lookup.replace()
        except OSError as error:
            problem = f"{self._console_problem(error)}; start PgBouncer, or stop this watcher"
            # A PgBouncer that has stopped has no transactions to wait for.
            obstacle = "" if self._auth_file and isinstance(error, NOT_RUNNING) else problem
        if problem and problem != self._problem:
            log.warning("%s", problem)
        self._problem = problem
        return obstacle

    async def _answer_check(self) -> None:
        """Look at PgBouncer only on request, because it logs each session of its console."""
        primary = self._feed.primary()
        number = primary.record.pooler_check if primary is not None else 0
        if number in (0, self._checked):
            return
        try:
            async with asyncio.timeout(time_limit(_CONSOLE_TIMEOUT_S)):
                self._blocked = await why_blocked(self._socket)
        except OSError as error:
            self._blocked = self._console_problem(error)
        self._checked = number

    def _console_problem(self, error: OSError) -> str:
        why = error.strerror or str(error) or "no answer"
        return f"could not use PgBouncer's admin console at {self._socket}: {why}"

    def _report(self, channel: PeerChannel, report: PoolerReport) -> None:
        """Send the report if it has changed or is due, or if another agent has been heard."""
        to = set(self._feed.records())
        now = time.monotonic()
        if (report, to) != self._reported or now - self._reported_at >= READ_EVERY:
            self._reported = (report, to)
            self._reported_at = now
            channel.report(encode(report), to)
