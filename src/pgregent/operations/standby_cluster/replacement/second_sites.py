"""Remembers a cluster's standby clusters, and asks them for their notices when an agent starts."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from ssl import SSLContext

from pgregent.common.client.client import Client
from pgregent.common.ports.keyring import Key
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities import state_files
from pgregent.common.utilities.api_urls import api_address
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.state.agent import SecondSite
from pgregent.core.types.replacement import Replacement
from pgregent.operations.standby_cluster.replacement.messages import (
    AskForNotice,
    IntroduceStandbyCluster,
    ReplacementNoted,
)

FILE = "second-sites.json"
"""In the state directory. It has a list of its agents' URLs for each standby cluster."""
SITES_MAX = 8
_ASK_S = 1.5
"""A standby cluster that does not answer delays the start of a primary by this long."""


class SecondSites:
    """Create this before PostgreSQL may start: the core then waits until `ask` has ended."""

    def __init__(self, known: SecondSite, state_dir: Path, key: Key, tls: SSLContext | None):
        self._known = known
        self._file = state_dir / FILE
        self._key = key
        self._tls = tls
        self._saving = asyncio.Lock()
        self._sites = state_files.load(self._file, list[list[str]]) or []
        known.is_being_asked = bool(self._sites)

    async def note(self, request: IntroduceStandbyCluster) -> ReplacementNoted:
        self._known.was_seen_as_standby = True
        urls = sorted(request.api_urls)
        async with self._saving:
            if urls not in self._sites:
                others = [site for site in self._sites if set(site).isdisjoint(urls)]
                sites = [*others, urls][-SITES_MAX:]
                await asyncio.to_thread(state_files.save, self._file, sites)
                self._sites = sites
        return ReplacementNoted()

    async def ask(self, on_notice: Callable[[Replacement], None]) -> None:
        addresses = filter(None, (api_address(url) for site in self._sites for url in site))
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(time_limit(_ASK_S)):  # This includes looking names up.
                    await asyncio.gather(*(self._ask_agent(one, on_notice) for one in addresses))
        finally:
            self._known.is_being_asked = False

    async def _ask_agent(
        self, address: tuple[str, int], on_notice: Callable[[Replacement], None]
    ) -> None:
        client = Client(self._key, self._tls)
        with suppress(Refused, Unavailable):
            answer = await client.ask(address[0], address, AskForNotice(), _ASK_S)
            if answer.notice is not None:
                on_notice(answer.notice)
