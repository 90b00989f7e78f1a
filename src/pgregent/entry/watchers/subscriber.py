"""What the watchers share: a subscription to all agents, and their log."""

import asyncio
import logging
import ssl
import sys
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress

from pgregent.common.adapters.peers.channel import PeerChannel
from pgregent.common.ports.keyring import Key
from pgregent.core.routing.routes import Routes
from pgregent.entry.route_feed import RouteFeed, stop_signal

log = logging.getLogger("pgregent")


def configure_log() -> None:
    logging.basicConfig(
        level=logging.INFO,
        stream=sys.stderr,
        format="%(asctime)s.%(msecs)03d %(levelname)s %(message)s",
        datefmt="%Y-%m-%d %H:%M:%S",
    )


class UnreachableAgents:
    """Logs each reason why an agent is not connected once per outage: reasons can alternate."""

    def __init__(self) -> None:
        self._logged: dict[str, set[str]] = {}

    def log(self, reasons: Mapping[str, str]) -> None:
        for name, reason in reasons.items():
            if reason not in self._logged.setdefault(name, set()):
                self._logged[name].add(reason)
                log.warning("%s", reason)
        for name in self._logged.keys() - reasons.keys():
            del self._logged[name]
            log.info("connected to agent %s", name)


class Subscriber:
    """Passes the routes of the newest register to `on_routes`. No other subscriber may have this
    `name`, or they would disconnect each other."""

    def __init__(
        self,
        *,
        name: str,
        key: Key,
        tls: ssl.SSLContext | None,
        on_routes: Callable[[Routes], None],
        site: str = "",
    ) -> None:
        self.feed = RouteFeed(on_routes, site)
        self.channel = PeerChannel(name, key, self.feed.on_peer, subscriber=True, tls=tls)
        self._stop = stop_signal()
        self._logged = ""

    def log_change(self, text: str) -> None:
        if text != self._logged:
            log.info("%s", text)
            self._logged = text

    async def run(self, *jobs: Coroutine[None, None, None]) -> None:
        """Run until SIGTERM or SIGINT, or until one of the jobs fails; then raise its error."""
        await self.channel.start()
        tasks = [asyncio.create_task(job) for job in jobs]
        for task in tasks:
            task.add_done_callback(self._stop_after_failure)
        try:
            await self.feed.refresh_until(self._stop)
        finally:
            for task in tasks:
                task.cancel()
            await self.channel.close()
        for task in tasks:
            with suppress(asyncio.CancelledError):
                await task

    def _stop_after_failure(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and task.exception():
            self._stop.set()
