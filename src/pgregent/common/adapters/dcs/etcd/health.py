"""Asks each given or learned etcd server about its health, on connections of their own."""

import asyncio
import re
import ssl
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from pgregent.common.adapters.dcs.etcd import metrics
from pgregent.common.adapters.dcs.etcd.connection import ALARMS, MEMBERS, Link, SharedToken, voters
from pgregent.common.adapters.dcs.etcd.servers import Servers
from pgregent.common.adapters.dcs.health import examine
from pgregent.common.adapters.dcs.network import CALL_TIMEOUT_S, OutcomeUnknown, host_of
from pgregent.common.ports.health import DcsFacts, DcsServer
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.ports.unchecked import Unchecked
from pgregent.core.errors import Unavailable
from pgregent.core.reports.dcs_majority import Ensemble, Server

_SIZE = "etcd_mvcc_db_total_size_in_bytes"
_VERSION = re.compile(r'^etcd_server_version\{server_version="([^"]+)"', re.MULTILINE)


class _Answer(NamedTuple):
    """What an address has reported. `member` is the ID of the server there; empty if unknown."""

    url: str
    member: str
    facts: DcsFacts

    @property
    def serves(self) -> bool:
        return not any(server.error for server in self.facts.servers)


async def health(servers: Servers, token: SharedToken) -> DcsFacts:
    """Return what the members report. `token` spares etcd a login for each call."""
    answers = await _ask_all(servers, token, partial(_ask, tls=servers.options.tls))
    return DcsFacts(
        "etcd3",
        servers=tuple(
            replace(server, host=host_of(one.url))
            for one in answers
            for server in one.facts.servers
        ),
        ensemble=_count_voters(answers),
        alarms=tuple(sorted({alarm for one in answers for alarm in one.facts.alarms})),
        unchecked=tuple(gap for one in answers for gap in one.facts.unchecked),
    )


async def survey(servers: Servers, token: SharedToken) -> Ensemble:
    """Return which members serve. `token` spares etcd a login for each survey."""
    answers = await _ask_all(servers, token, _ask_about_cluster)
    found = tuple(Server(host_of(one.url), one.serves) for one in answers)
    return Ensemble(found, _count_voters(answers))


async def _ask_all(
    servers: Servers, token: SharedToken, ask: Callable[[Link], Awaitable[DcsFacts]]
) -> list[_Answer]:
    """Ask every address that the client would use, and leave out second ones of a server."""
    given = servers.options.urls
    learned = [address.url for address in servers.learned.addresses]
    # A learned address may also be given, and every link that is made has to be closed.
    links = {url: servers.link_to(url, token) for url in dict.fromkeys((*given, *learned))}
    facts = await asyncio.gather(*(examine("etcd3", link, ask) for link in links.values()))
    answers = {
        url: _Answer(url, link.identity.member if link.identity else "", one)
        for (url, link), one in zip(links.items(), facts, strict=True)
    }
    return _choose([answers[url] for url in given], [answers[url] for url in learned])


def _choose(given: list[_Answer], learned: list[_Answer]) -> list[_Answer]:
    """Choose the answers that stand for the servers. If the configuration lists as many addresses
    as there are servers, they are the operator's names for them, and learned ones only stand in for
    those that fail. Otherwise a given address may be `localhost` or a proxy's, and the learned ones
    tell better where the servers are."""
    total = _count_voters([*given, *learned])
    if len(given) < total:
        return [*_other_servers(given, than=learned), *learned]
    missing = max(0, total - sum(one.serves for one in given))
    further = [one for one in _other_servers(learned, than=given) if one.serves]
    return [*given, *further[:missing]]


def _other_servers(answers: list[_Answer], *, than: list[_Answer]) -> list[_Answer]:
    urls = {one.url for one in than}
    members = {one.member for one in than if one.serves and one.member}
    return [one for one in answers if one.url not in urls and one.member not in members]


def _count_voters(answers: list[_Answer]) -> int:
    return max(one.facts.ensemble for one in answers)


async def _ask(link: Link, tls: ssl.SSLContext | None) -> DcsFacts:
    cluster, server = await asyncio.gather(_ask_about_cluster(link), _read_size(link, tls))
    return replace(cluster, servers=server.servers, unchecked=cluster.unchecked + server.unchecked)


async def _ask_about_cluster(link: Link) -> DcsFacts:
    deadline = time.monotonic() + time_limit(CALL_TIMEOUT_S)
    try:
        members = await link.request(MEMBERS, {}, deadline)
        alarms = await link.request(ALARMS, {"action": "GET"}, deadline)
    except (Unavailable, OutcomeUnknown) as error:
        return DcsFacts(
            "etcd3", unchecked=(Unchecked(what="etcd's members and alarms", why=str(error)),)
        )
    return DcsFacts(
        "etcd3",
        ensemble=len(voters(members)),
        alarms=tuple(str(alarm.get("alarm")) for alarm in alarms.get("alarms", ())),
    )


async def _read_size(link: Link, tls: ssl.SSLContext | None) -> DcsFacts:
    try:
        text = await metrics.read(link.url, tls)
        size = metrics.value(text, _SIZE)
        quota = max(0, metrics.value(text, metrics.QUOTA))
    except metrics.ERRORS as error:
        gap = Unchecked(what=f"the quota of {link.name}", why=str(error) or "no answer")
        return DcsFacts("etcd3", (DcsServer(name=link.name),), unchecked=(gap,))
    version = found[1] if (found := _VERSION.search(text)) else ""
    return DcsFacts("etcd3", (DcsServer(name=link.name, size=size, quota=quota, version=version),))
