"""Subscribes to the routing reports of agents, while members come and go."""

import asyncio
import logging
import random
import ssl
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from urllib.parse import urlsplit

import aiohttp
from aiohttp.http import HttpProcessingError

from pgregent.common.adapters import http
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.api_urls import api_address
from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.core.codec import decode
from pgregent.core.errors import Refused
from pgregent.core.routing.route_reports import NUMBER_HEADER, PATH, RouteReport
from pgregent.entry.connections import dial
from pgregent.entry.gate.cluster import FollowedCluster
from pgregent.entry.gate.clusters import reports_of
from pgregent.entry.route_feed import REFRESH_S, STALE_AFTER

log = logging.getLogger("pgregent")

_RETRY_S = 1.0
_RETRY_REFUSED_S = 5.0
_LONGEST_PAUSE_S = 30.0
_PAUSE_PER_GATE_S = 0.04
"""A subscription with TLS costs an agent about 8 ms, so many gates must return one by one."""
_NOT_JOINED = "it has not joined a cluster yet"
_NOT_JOINED_S = 15.0
"""After this, the gate connects again: a Kubernetes Service may lead to another agent then."""
_NETWORK_ERRORS = (aiohttp.ClientError, HttpProcessingError, OSError, ValueError)
_BUSY = (
    "Patroni answers there, or it already serves as many gates as it can; in that case, let "
    "several applications share a gate"
)


class RouteStreams:
    """Subscribes to the given agents of `cluster`, and to all members that they name. Agents of
    other `scopes` are ignored, if any are given. `status` returns the parameters with which the
    gate describes itself to the agent at a URL."""

    def __init__(
        self,
        cluster: FollowedCluster,
        tls: ssl.SSLContext,
        *,
        scopes: Collection[str] = (),
        status: Callable[[str], Mapping[str, str]] = lambda _: {},
    ) -> None:
        self._cluster = cluster
        self._tls = tls
        self._scopes = scopes
        self._status = status
        self._problems: dict[str, set[str]] = {}
        self._numbers: dict[str, int] = {}
        self._has_news = asyncio.Event()
        """Set by a new report, which may name further agents."""

    @property
    def number(self) -> int:
        """This gate's place among the gates, as counted by the agent with the first name."""
        named = ((r.member.incarnation.name, url) for url, r in self._cluster.own_reports.items())
        return self._numbers.get(min(named, default=("", ""))[1], 0)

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
                self._has_news.clear()
                wanted = self._wanted()
                for url in tasks.keys() - wanted:
                    tasks.pop(url).cancel()
                    self._problems.pop(url, None)
                    self._numbers.pop(url, None)
                for url in wanted - tasks.keys():
                    tasks[url] = group.create_task(self._follow(session, url))
                await wait_at_most(self._has_news, REFRESH_S)

    def _wanted(self) -> frozenset[str]:
        """Return the agents' URLs to follow. Given ones stay: a name may lead to a new member."""
        given = self._cluster.given
        urls: list[str | None] = []
        for cluster in self._cluster.memory.clusters:
            own = reports_of(cluster, self._cluster.reports)
            reached = {one.member.incarnation.name for url, one in own.items() if url in given}
            listed = cluster.report.api_urls.items()
            urls += (self._url_of(url) for name, url in listed if name not in reached)
        return given.union(filter(None, urls))

    def _url_of(self, listed: str) -> str | None:
        if api_address(listed) is None:
            return None
        has_tls = any(url.startswith("https:") for url in (listed, *self._cluster.given))
        return f"{'https' if has_tls else 'http'}://{urlsplit(listed).netloc}"

    async def _follow(self, session: aiohttp.ClientSession, url: str) -> None:
        overloads = 0
        while True:
            timed_out = False
            try:
                self._log_problem(url, await self._read(session, url))
                pause = _RETRY_S
                overloads = 0
            except Refused as refused:
                self._log_problem(url, str(refused))
                pause = _RETRY_REFUSED_S
                overloads += 1
            except _NETWORK_ERRORS as error:
                self._log_problem(url, _cause(error))
                pause = _RETRY_S
                timed_out = isinstance(error, TimeoutError)
                overloads = overloads + 1 if timed_out else 0
            finally:
                if url in self._cluster.reports:
                    overloads = 0
                self._cluster.lose(url)
            # Only an attempt that reaches the agent costs it time.
            if timed_out and overloads and not await _is_listening(url):
                overloads = 0
            await asyncio.sleep(self._pause(pause * 2 ** min(max(0, overloads - 1), 5)))

    def _pause(self, usual: float) -> float:
        """Return a random pause, so that the gates do not all return to an agent at once."""
        for_others = _PAUSE_PER_GATE_S * max(self._numbers.values(), default=0)
        longest = min(_LONGEST_PAUSE_S, max(usual, for_others))
        return random.uniform(longest / 4, longest)

    async def _read(self, session: aiohttp.ClientSession, url: str) -> str:
        """Use the agent's reports, and return why they have ended."""
        told = self._status(url)
        response = await self._subscribe(session, url, told)
        tell_at = 0.0
        began = time.monotonic()
        try:
            while line := await response.content.readline():
                self._receive(url, line)
                if url not in self._cluster.reports and time.monotonic() > began + _NOT_JOINED_S:
                    return _NOT_JOINED
                if (status := self._status(url)) == told:
                    tell_at = time.monotonic() + self._pause(_RETRY_S)
                elif time.monotonic() >= tell_at:
                    # The old stream may be the last that works, as with an outdated CA.
                    tell_at = time.monotonic() + _LONGEST_PAUSE_S
                    with suppress(Refused, *_NETWORK_ERRORS):
                        newer = await self._subscribe(session, url, status)
                        response.close()
                        response = newer
                        told = status
        finally:
            response.close()
        return "it closed the connection"

    async def _subscribe(
        self, session: aiohttp.ClientSession, url: str, status: Mapping[str, str]
    ) -> aiohttp.ClientResponse:
        response = await session.get(url + PATH, params=status, allow_redirects=False)
        if response.status != 200:
            response.close()
            raise _refusal(response.status)
        if (number := response.headers.get(NUMBER_HEADER, "")).isdecimal():
            self._numbers[url] = int(number)
        return response

    def _receive(self, url: str, line: bytes) -> None:
        """Pass a line on to the cluster. Raises Refused if it is no report of a wanted scope."""
        cluster = self._cluster
        if line.strip():
            report = decode(RouteReport, line, "its response")
            cluster.check_address(report)
            cluster.receive(url, _require_scope(report, self._scopes))
            self._has_news.set()
            if self._problems.pop(url, None):
                log.info("connected to the agent at %s", url)
        elif url in cluster.reports:
            cluster.renew(url)
        else:
            self._log_problem(url, _NOT_JOINED)
            cluster.lose(url)

    def _log_problem(self, url: str, cause: str) -> None:
        """Log each cause once per outage."""
        if cause not in self._problems.setdefault(url, set()):
            self._problems[url].add(cause)
            log.warning("cannot use the agent at %s: %s", url, cause)


async def read_report(url: str, tls: ssl.SSLContext, scopes: Collection[str]) -> RouteReport:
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
        raise Refused(_NOT_JOINED)
    return _require_scope(decode(RouteReport, line, "its response"), scopes)


async def _is_listening(url: str) -> bool:
    with suppress(OSError):
        if (address := api_address(url)) is not None:
            (await dial(address, time_limit(_RETRY_S))).close()
            return True
    return False


def _require_scope(report: RouteReport, scopes: Collection[str]) -> RouteReport:
    if scopes and report.scope not in scopes:
        wanted = " or ".join(scopes)
        raise Refused(f"its cluster is {report.scope}, not {wanted}; correct --agent or --scope")
    return report


def _refusal(status: int) -> Refused:
    return Refused(_BUSY if status == 503 else f"it answered with HTTP status {status}")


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
