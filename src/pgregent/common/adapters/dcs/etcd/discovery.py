"""Learns the addresses of etcd's other servers from its list of members.

etcd advertises whatever it was told to. From here, such an address may lead nowhere, as behind a
proxy or NAT, or to another server, as `localhost` does. So an address is learned only after its own
member has served at it, and kept for as long as that member advertises it.

All requests use connections of their own, because a failure ends a connection.
"""

import asyncio
import ipaddress
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple
from urllib.parse import urlsplit

from pgregent.common.adapters.dcs.etcd.connection import MEMBERS, Link, Message, SharedToken, voters
from pgregent.common.adapters.dcs.etcd.servers import Address, Learned, Servers
from pgregent.common.adapters.dcs.network import OutcomeUnknown, connect_timeout, host_of
from pgregent.common.utilities.failure_log import warn_once
from pgregent.core.errors import Unavailable

_ADVICE = "list all servers in etcd3.hosts, or set etcd3.use_proxies"


class _Listing(NamedTuple):
    """A cluster's ID and its voting members; None if it has not told them."""

    cluster: str
    members: list[Message] | None


class Discovery:
    """Keeps `servers.learned` up to date."""

    def __init__(self, servers: Servers, token: SharedToken) -> None:
        self._servers = servers
        self._options = servers.options
        self._token = token

    async def learn(self, url_in_use: str) -> bool:
        """Ask once. Return False if something may be left to learn."""
        given = self._options.urls
        # The given addresses decide which cluster is meant, also while a learned one is in use.
        listing = await self._ask_first(
            [url_in_use] if url_in_use in given else [*given, url_in_use]
        )
        if listing is None:
            return False
        if listing.cluster != self._servers.learned.cluster:
            self._servers.learned = Learned(given=given, cluster=listing.cluster)
        if listing.members is None:
            return False
        members = listing.members if self._has_more_addresses(listing.members) else []
        is_needed = len(members) > len(given)
        found = await asyncio.gather(*(self._find_address(one, is_needed) for one in members))
        addresses = tuple(sorted(filter(None, found), key=lambda address: address.url))
        self._servers.learned = Learned(given=given, cluster=listing.cluster, addresses=addresses)
        return all(found)

    async def _ask_first(self, urls: Sequence[str]) -> _Listing | None:
        """Return the answer of the first of these servers that serves."""
        for url in urls:
            link = self._servers.link_to(url, self._token)
            try:
                await link.connect()
                deadline = time.monotonic() + connect_timeout()
                identity = link.identity or await link.identify(deadline)
                return _Listing(identity.cluster, await _read_members(link, deadline))
            except Unavailable, OutcomeUnknown:
                continue  # The client reports a DCS that is unreachable.
            finally:
                await link.close()
        return None

    def _has_more_addresses(self, members: Sequence[Message]) -> bool:
        """Whether a server has a URL that is not given, or has none since it never started."""
        given = set(self._options.urls)
        advertised = (_advertised_urls(member) for member in members)
        return len(members) > 1 and not all(urls and given.issuperset(urls) for urls in advertised)

    async def _find_address(self, member: Message, is_needed: bool) -> Address | None:
        """Return a server's first URL that works. If it `is_needed`, log why there is none."""
        addresses = [Address(url=url, member=member["ID"]) for url in _advertised_urls(member)]
        for address in addresses:
            if address in self._servers.learned.addresses:
                return address
        for address in addresses:
            if not (problem := await self._find_problem(address)):
                return address
            if is_needed:
                name = member.get("name")
                warn_once(f"not using {address.url} for etcd's member {name}: {problem}; {_ADVICE}")
        return None

    async def _find_problem(self, address: Address) -> str:
        """Return why the address cannot be used; empty if it can."""
        if urlsplit(address.url).scheme != self._options.scheme:
            return f"the configured protocol is {self._options.scheme}"
        link = Link(address.url, self._options, self._token, cluster=self._servers.learned.cluster)
        try:
            await link.connect()
        except Unavailable:
            return link.reason
        finally:
            await link.close()
        is_own = link.identity is not None and link.identity.member == address.member
        return "" if is_own else "another member answers there"


async def _read_members(link: Link, deadline: float) -> list[Message] | None:
    try:
        return voters(await link.request(MEMBERS, {}, deadline))
    except (Unavailable, OutcomeUnknown) as error:
        warn_once(f"could not learn etcd's other servers: {error}; {_ADVICE}")
        return None


def _advertised_urls(member: Message) -> list[str]:
    """Return the URLs that have a host and a port. Those that name no particular host come last."""
    urls: list[str] = []
    for url in map(str, member.get("clientURLs", ())):
        with suppress(ValueError):
            parts = urlsplit(url)
            if parts.hostname and parts.port and parts.username is None:
                urls.append(f"{parts.scheme}://{parts.netloc}")
    return sorted(urls, key=_names_no_host)


def _names_no_host(url: str) -> bool:
    try:
        address = ipaddress.ip_address(host_of(url))
    except ValueError:
        return host_of(url) == "localhost"
    return address.is_loopback or address.is_unspecified
