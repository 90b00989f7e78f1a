"""Asks each configured etcd member about its health, on connections of their own."""

import asyncio
import ssl
import time
from dataclasses import replace
from functools import partial
from urllib.parse import urlsplit

from pgregent.adapters.dcs.etcd import metrics
from pgregent.adapters.dcs.etcd.connection import ALARMS, Link, SharedToken
from pgregent.adapters.dcs.etcd.options import EtcdOptions
from pgregent.adapters.dcs.health import examine
from pgregent.adapters.dcs.network import CALL_TIMEOUT_S, OutcomeUnknown
from pgregent.core.errors import Unavailable
from pgregent.core.reports.dcs_majority import Ensemble, Server
from pgregent.ports.health import DcsFacts, DcsServer
from pgregent.ports.time_limits import time_limit
from pgregent.ports.unchecked import Unchecked

_SIZE = "etcd_mvcc_db_total_size_in_bytes"


async def health(options: EtcdOptions, token: SharedToken | None = None) -> DcsFacts:
    """Return what the members report. `token` spares etcd a login for each call."""
    links = (Link(url, options, token) for url in options.urls)
    ask = partial(_ask, tls=options.tls)
    answers = await asyncio.gather(*(examine("etcd3", link, ask) for link in links))
    return DcsFacts(
        "etcd3",
        servers=tuple(
            replace(server, host=urlsplit(url).hostname or "")
            for url, one in zip(options.urls, answers, strict=True)
            for server in one.servers
        ),
        ensemble=max(one.ensemble for one in answers),
        alarms=tuple(sorted({alarm for one in answers for alarm in one.alarms})),
        unchecked=tuple(gap for one in answers for gap in one.unchecked),
    )


async def survey(options: EtcdOptions, token: SharedToken) -> Ensemble:
    """Return which members serve. `token` spares etcd a login for each survey."""
    links = (Link(url, options, token) for url in options.urls)
    answers = await asyncio.gather(*(examine("etcd3", link, _ask_about_cluster) for link in links))
    servers = tuple(
        Server(urlsplit(url).hostname or "", not any(server.error for server in one.servers))
        for url, one in zip(options.urls, answers, strict=True)
    )
    return Ensemble(servers, max(one.ensemble for one in answers))


async def _ask(link: Link, tls: ssl.SSLContext | None) -> DcsFacts:
    cluster, server = await asyncio.gather(_ask_about_cluster(link), _read_size(link, tls))
    return replace(cluster, servers=server.servers, unchecked=cluster.unchecked + server.unchecked)


async def _ask_about_cluster(link: Link) -> DcsFacts:
    deadline = time.monotonic() + time_limit(CALL_TIMEOUT_S)
    try:
        members = await link.request("cluster/member/list", {}, deadline)
        alarms = await link.request(ALARMS, {"action": "GET"}, deadline)
    except (Unavailable, OutcomeUnknown) as error:
        return DcsFacts(
            "etcd3", unchecked=(Unchecked(what="etcd's members and alarms", why=str(error)),)
        )
    return DcsFacts(
        "etcd3",
        ensemble=sum(not member.get("isLearner") for member in members.get("members", ())),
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
    return DcsFacts("etcd3", (DcsServer(name=link.name, size=size, quota=quota),))
