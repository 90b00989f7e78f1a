"""The gate on an application's host. It has no key, and only reads the agents' routing reports."""

import asyncio
import logging
import os
import ssl
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import uvloop

from pgregent.adapters.entry.gate import Gate
from pgregent.adapters.entry.route_feed import RouteFeed, stop_signal
from pgregent.adapters.tls_reload import RenewingContext, new_context
from pgregent.core.codec import decode, encode
from pgregent.core.errors import Refused
from pgregent.core.routing.route_reports import RouteReport
from pgregent.core.routing.routes import Address
from pgregent.utilities.atomic_files import write_file
from pgregent.watchers.route_streams import RouteStreams
from pgregent.watchers.subscriber import configure_log

log = logging.getLogger("pgregent")

_SAVE_EVERY_S = 1.0


@dataclass(frozen=True, slots=True, kw_only=True)
class GateOptions:
    """The options of `pgregent gate`. Without `hold_timeout`, the agents' value applies."""

    agents: tuple[str, ...]
    listen: Address
    listen_read_only: Address | None
    scope: str
    site: str
    hold_timeout: float | None
    state_file: Path | None
    cacert: Path | None
    cert: Path | None
    key: Path | None


def run_gate(options: GateOptions) -> None:
    """Run until SIGTERM or SIGINT. Raises Refused."""
    configure_log()
    tls = RenewingContext(partial(load_tls, options), (options.cacert, options.cert, options.key))
    uvloop.run(_run(options, tls, _StateFile(options.state_file)))


async def _run(options: GateOptions, tls: ssl.SSLContext, state: "_StateFile") -> None:
    gate = Gate(hold_timeout=options.hold_timeout)
    stop = stop_signal()

    def on_known(report: RouteReport) -> None:
        gate.suggest_hold_timeout(report.hold_timeout)
        state.update(report)

    if state.report is not None:
        gate.suggest_hold_timeout(state.report.hold_timeout)
    feed = RouteFeed(gate.set_routes, options.site)
    streams = RouteStreams(options.agents, tls, feed, state.report, on_known, scope=options.scope)
    await gate.start(options.listen, options.listen_read_only)
    try:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(job) for job in (streams.run(), state.keep_saved())]
            await feed.refresh_until(stop)
            for task in tasks:
                task.cancel()
    finally:
        await gate.close()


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


class _StateFile:
    """Keeps the newest report, from which the next start takes the cluster and its members."""

    def __init__(self, path: Path | None) -> None:
        """Raises Refused, also for a file with other content, which must not be overwritten."""
        self._path = path
        self._changed = asyncio.Event()
        self.report: RouteReport | None = None
        if path is None:
            return
        is_writable = path.parent.is_dir() and os.access(path.parent, os.W_OK)
        if not is_writable or (path.exists() and not path.is_file()):
            raise Refused(
                f"--state-file: cannot write {path}; specify a regular file in a directory that "
                "exists, and that this user can write to"
            )
        if path.exists() and (content := path.read_bytes()):
            self.report = decode(RouteReport, content, f"--state-file: {path}")

    def update(self, report: RouteReport) -> None:
        self.report = report
        self._changed.set()

    async def keep_saved(self) -> None:
        """Write each change in a thread: a slow or full disk must not delay the sessions."""
        failure = ""
        while self._path is not None:
            await self._changed.wait()
            self._changed.clear()
            try:
                await asyncio.to_thread(write_file, self._path, encode(self.report))
                failure = ""
            except Refused as refused:
                if str(refused) != failure:
                    log.warning("--state-file: %s", failure := str(refused))
                self._changed.set()
            await asyncio.sleep(_SAVE_EVERY_S)
