"""Follows the routing reports of a cluster's agents, while members come and go."""

import asyncio
import logging
import random
import ssl
import time
from collections.abc import Callable, Sequence
from dataclasses import replace

import aiohttp
from aiohttp.http import HttpProcessingError

from pgregent.adapters import http
from pgregent.adapters.entry.route_feed import REFRESH_S, STALE_AFTER, RouteFeed
from pgregent.core.codec import api_address, decode
from pgregent.core.errors import Refused
from pgregent.core.routing.route_reports import (
    PATH,
    RouteReport,
    choose_cluster,
    is_of_cluster,
    newest_report,
)
from pgregent.ports.time_limits import time_limit

log = logging.getLogger("pgregent")

_RETRY_S = 1.0
_RETRY_REFUSED_S = 5.0
_NETWORK_ERRORS = (aiohttp.ClientError, HttpProcessingError, OSError, ValueError)
_STATUS_CAUSES = {
    404: "its release of pgregent has no stream for gates; upgrade it. Until then, this member "
    "gets clients only as the primary, and only if another agent is upgraded",
    503: "Patroni answers there, or it already serves as many gates as it can; in that case, let "
    "several applications share a gate",
}


class RouteStreams:
    """Subscribes to the agents at the URLs `given` and to all members that they name, and passes
    their records to `feed`. `known` is the cluster's newest report, and `on_known` gets each new
    one. Agents of any other cluster are ignored, and those of another `scope` if one is given."""

    def __init__(
        self,
        given: Sequence[str],
        tls: ssl.SSLContext,
        feed: RouteFeed,
        known: RouteReport | None,
        on_known: Callable[[RouteReport], None],
        *,
        scope: str = "",
    ) -> None:
        self._given = frozenset(given)
        self._tls = tls
        self._feed = feed
        self._known = known
        self._on_known = on_known
        self._scope = scope
        self._reports: dict[str, RouteReport] = {}
        self._problems: dict[str, set[str]] = {}
        if known is not None:
            feed.note_register(known.register, time.monotonic())

    async def run(self) -> None:
        """Keep one subscription to each agent, until cancelled."""
        silence = time_limit(STALE_AFTER)
        timeout = aiohttp.ClientTimeout(connect=silence, sock_read=silence)
        connector = http.connector(self._tls, force_close=True)
        tasks: dict[str, asyncio.Task[None]] = {}
        async with (
            aiohttp.ClientSession(connector=connector, timeout=timeout) as session,
            asyncio.TaskGroup() as group,
        ):
            while True:
                wanted = self._wanted()
                for url in tasks.keys() - wanted:
                    tasks.pop(url).cancel()
                    self._problems.pop(url, None)
                for url in wanted - tasks.keys():
                    tasks[url] = group.create_task(self._follow(session, url))
                await asyncio.sleep(REFRESH_S)

    def _wanted(self) -> frozenset[str]:
        """The given addresses always stay: a name may lead to a new member one day."""
        reached = {r.member.incarnation.name for u, r in self._reports.items() if u in self._given}
        names = self._known.api_urls.keys() - reached if self._known is not None else ()
        return self._given | {url for name in names if (url := self._url_of(name))}

    def _url_of(self, name: str) -> str | None:
        listed = self._known.api_urls.get(name, "") if self._known is not None else ""
        if (address := api_address(listed)) is None:
            return None
        has_tls = any(url.startswith("https:") for url in (listed, *self._given))
        return f"{'https' if has_tls else 'http'}://{address[0]}:{address[1]}"

    async def _follow(self, session: aiohttp.ClientSession, url: str) -> None:
        while True:
            pause = _RETRY_S
            try:
                await self._read(session, url)
            except Refused as refused:
                self._log_problem(url, str(refused))
                pause = _RETRY_REFUSED_S
            except _NETWORK_ERRORS as error:
                self._log_problem(url, _cause(error))
            finally:
                self._reports.pop(url, None)
            # The gates must not all return to a restarted agent at the same moment.
            await asyncio.sleep(random.uniform(pause / 4, pause))

    async def _read(self, session: aiohttp.ClientSession, url: str) -> None:
        async with session.get(url + PATH, allow_redirects=False) as response:
            if (status := response.status) != 200:
                raise _refusal(status)
            async for line in response.content:
                if line.strip():
                    self._reports[url] = _decode(line, self._scope)
                if url in self._reports:
                    self._receive(url)
                else:
                    self._log_problem(url, "it has not joined a cluster yet")
        raise aiohttp.ServerDisconnectedError

    def _receive(self, url: str) -> None:
        """Use this agent's report, which is new or still holds. Raises Refused."""
        is_first = self._known is None
        if (known := self._known or self._choose_cluster(url)) is None:
            return
        ours = {u: r for u, r in sorted(self._reports.items()) if is_of_cluster(r, known)}
        if url not in ours:
            raise Refused(
                f"it belongs to another cluster (scope {self._reports[url].scope}) than the one "
                f"that this gate follows (scope {known.scope}). If the cluster was recreated or "
                "adopted again, stop the gate, delete its --state-file if it has one, and start it"
            )
        if self._problems.pop(url, None):
            log.info("connected to the agent at %s", url)
        if (newest := newest_report(ours.values(), known)) != self._known:
            self._known = newest
            self._on_known(newest)
        reached = {report.member.incarnation.name for report in ours.values()}
        for report in ours.values() if is_first else (ours[url],):
            records = [report.member]
            primary = report.primary
            if primary and primary.incarnation.name not in reached:
                records.append(primary)
            for record in records:
                self._feed.receive(replace(record, register=report.register), time.monotonic())
        self._feed.refresh()

    def _choose_cluster(self, url: str) -> RouteReport | None:
        failed = self._problems.keys() - self._reports.keys()
        asked = len(self._given - failed)
        chosen = choose_cluster(self._reports.values(), asked)
        if chosen is None and len(self._reports) == asked:
            self._log_problem(url, "the given agents belong to different clusters; correct --agent")
        return chosen

    def _log_problem(self, url: str, cause: str) -> None:
        """Log each cause once per outage."""
        if cause not in self._problems.setdefault(url, set()):
            self._problems[url].add(cause)
            log.warning("cannot use the agent at %s: %s", url, cause)


async def read_report(url: str, tls: ssl.SSLContext, scope: str) -> RouteReport:
    """Ask an agent once. Raises Refused with the cause."""
    timeout = aiohttp.ClientTimeout(time_limit(STALE_AFTER))
    try:
        async with (
            aiohttp.ClientSession(connector=http.connector(tls), timeout=timeout) as session,
            session.get(url + PATH, allow_redirects=False) as response,
        ):
            if response.status != 200:
                raise _refusal(response.status)
            line = await response.content.readline()
    except _NETWORK_ERRORS as error:
        raise Refused(_cause(error)) from None
    if not line.strip():
        raise Refused("it has not joined a cluster yet")
    return _decode(line, scope)


def _decode(line: bytes, scope: str) -> RouteReport:
    report = decode(RouteReport, line, "its response")
    if scope not in ("", report.scope):
        raise Refused(f"its cluster is {report.scope}, not {scope}; correct --agent or --scope")
    return report


def _refusal(status: int) -> Refused:
    return Refused(_STATUS_CAUSES.get(status, f"it answered with HTTP status {status}"))


def _cause(error: Exception) -> str:
    match error:
        case aiohttp.ClientConnectorCertificateError():
            return f"{error.certificate_error}; check --cacert and the agent's address"
        case TimeoutError():
            return "it does not respond"
        case aiohttp.ClientConnectorError():
            return error.os_error.strerror or str(error)
        case aiohttp.ClientPayloadError():
            return "it closed the connection"
        case _:
            return f"{error}; if this lasts, check whether the agent needs https or --cert"
